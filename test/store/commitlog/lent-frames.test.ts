/** Cached frames use pooled buffers. A frame must not change while a reader holds a loan on it. */
import { describe, expect, onTestFinished, test } from 'vitest'
import { present } from '../../../src/lib/assert.ts'
import { BufferLoan } from '../../../src/lib/buffer-pool.ts'
import type { CommitLog } from '../../../src/store/commitlog/commit-log.ts'
import { FaultyFileSystem } from '../../../testkit/disk/faulty-file-system.ts'
import { closeNode, draftOf, framesAfter, openNode, readAll } from './log-support.ts'

/** Far more entries than the tail cache and its spare blocks hold. */
const MANY = 300

async function newLog(disk = new FaultyFileSystem()): Promise<CommitLog> {
  // Chunks start at index points 64 KiB apart, and the pool keeps a quarter of the cache size as spare blocks.
  const node = await openNode(disk, { options: { segmentBytes: 1e6, readCacheBytes: 512 * 1024 } })
  onTestFinished(() => closeNode(node))
  return node.log
}

function append(log: CommitLog, term = 1): number {
  const index = log.end.index + 1
  log.append({ index, term }, draftOf(index))
  return index
}

async function appendMany(log: CommitLog): Promise<void> {
  for (let n = 0; n < MANY; n++) {
    append(log)
    await log.stable()
  }
}

type Read = (log: CommitLog, loan?: BufferLoan) => Promise<Buffer | undefined> | Buffer | undefined

const readMethods: readonly (readonly [string, Read])[] = [
  ['by index', async (log, loan) => (await log.read(1, 1, 1, loan))?.bytes[0]],
  ['by offset, from memory if possible', (log, loan) => log.frameInMemory(0, loan) ?? log.frameAt(0, loan)],
  ['with frameAt', (log, loan) => log.frameAt(0, loan)],
]

describe.for(readMethods)('a cached frame read %s', ([, read]) => {
  test.for([undefined, new BufferLoan()])('stays unchanged while the log grows, with loan %o', async (loan) => {
    const log = await newLog()
    append(log)
    const frame = present(await read(log, loan), 'a frame')
    const copy = Buffer.from(frame)
    await appendMany(log)
    expect(frame).toEqual(copy)
  })

  test('is recycled after its loan is released', async () => {
    const log = await newLog()
    append(log)
    const loan = new BufferLoan()
    const frame = present(await read(log, loan), 'a frame')
    const copy = Buffer.from(frame)
    loan.end()
    await appendMany(log)
    expect(frame).not.toEqual(copy)
  })
})

/** A log four times the size of the chunk cache. */
async function longLog(): Promise<CommitLog> {
  const log = await newLog()
  for (let index = 1; index <= 100; index++) log.append({ index, term: 1 }, draftOf(index, 20_000))
  await log.flush()
  return log
}

/** Reads the whole log like a lagging consumer. */
async function readThrough(log: CommitLog): Promise<void> {
  for (let index = 2; index <= log.end.index; index++) {
    const loan = new BufferLoan()
    await log.read(index, index, 1, loan)
    loan.end()
  }
}

/** Another reader that starts before the frame is read and is awaited afterward. */
const others: readonly (readonly [string, (log: CommitLog, loan: BufferLoan) => Promise<{ read?: unknown }>])[] = [
  ['alone', () => Promise.resolve({})],
  ['concurrently with another reader', (log, loan) => Promise.resolve({ read: log.frameAt(0, loan) })],
  ['after another reader', async (log, loan) => ({ read: await log.frameAt(0, loan) })],
]

describe.for(readMethods)('a cold frame read %s', ([, read]) => {
  describe.for(others)('%s', ([, other]) => {
    async function staysUnchanged(
      loan: BufferLoan | undefined,
      meanwhile: () => void = () => undefined,
    ): Promise<boolean> {
      const log = await longLog()
      const otherLoan = new BufferLoan()
      const others = await other(log, otherLoan)
      const frame = present(await read(log, loan), 'a frame')
      const copy = Buffer.from(frame)
      await others.read
      otherLoan.end()
      meanwhile()
      await readThrough(log)
      return frame.equals(copy)
    }

    test('stays unchanged while lent, and indefinitely without a loan', async () => {
      expect([await staysUnchanged(new BufferLoan()), await staysUnchanged(undefined)]).toEqual([true, true])
    })

    test('is recycled after its loan is released', async () => {
      const loan = new BufferLoan()
      expect(await staysUnchanged(loan, () => loan.end())).toBe(false)
    })
  })
})

test('concurrent readers get correct data when their chunks exceed the cache', async () => {
  const log = await longLog()
  const frames = await readAll(log)
  const readers = Array.from({ length: 40 }, async (_, reader) => {
    for (let at = 0; at < frames.length; at++) {
      const index = 1 + ((at + 5 * (reader >> 1)) % frames.length)
      const loan = new BufferLoan()
      const { bytes } = present(await log.read(index, index, 1, loan), 'an entry')
      if (reader % 3 === 0) await log.read(1, 1, 1, new BufferLoan())
      expect(Buffer.concat(bytes).equals(present(frames[index - 1], 'its frame'))).toBe(true)
      loan.end()
    }
  })
  await Promise.all(readers)
})

test('a follower does not retain the buffer in which frames arrived', async () => {
  const log = await newLog()
  const frames = framesAfter(log.end, 1, [draftOf(1), draftOf(2)])
  const received = Buffer.concat(frames)
  log.appendFrames({ first: 1, last: 2, bytes: [received] }, [{ term: 1, first: 1, last: 2 }])
  received.fill(0)
  await log.flush()
  expect(await readAll(log)).toEqual(frames)
})

test('truncated frames are not recycled while their write is queued', async () => {
  const disk = new FaultyFileSystem()
  const log = await newLog(disk)
  const frameLoan = new BufferLoan()
  const truncated = Array.from({ length: 40 }, () =>
    present(log.frameInMemory((append(log), log.end.offset - 1), frameLoan), 'it'),
  )
  frameLoan.end()
  const original = Buffer.concat(truncated)
  const slow = Promise.withResolvers<void>()
  disk.before = () => slow.promise
  const written = log.stable()
  log.truncateAfter(0)
  for (let n = 0; n < MANY; n++) append(log, 2)
  const asWritten = Buffer.concat(truncated)
  slow.resolve()
  await written
  expect(asWritten.equals(original)).toBe(true)
})
