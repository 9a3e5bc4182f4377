/** The memory of the newest frames, and of those read from disk, is used again (decision 21): what somebody has read must not change under them. */
import { describe, expect, onTestFinished, test } from 'vitest'
import { present } from '../../../src/lib/assert.ts'
import { Loan } from '../../../src/lib/buffer-pool.ts'
import { deferred } from '../../../src/lib/deferred.ts'
import type { CommitLog } from '../../../src/store/commitlog/commit-log.ts'
import { FaultyFileSystem } from '../../support/faulty-file-system.ts'
import { closeNode, draftOf, framesAfter, openNode, readAll } from './log-support.ts'

/** Many times what the tail cache and its spare blocks hold. */
const MANY = 300

async function newLog(disk = new FaultyFileSystem()): Promise<CommitLog> {
  // Chunks begin at entry points, 64 KiB apart, and a quarter of their cache is spare.
  const node = await openNode(disk, { options: { segmentBytes: 1e6, readCacheBytes: 512 * 1024 } })
  onTestFinished(() => closeNode(node))
  return node.log
}

function append(log: CommitLog, term = 1): number {
  const index = log.end.index + 1
  log.append({ index, term }, draftOf(index))
  return index
}

async function goOn(log: CommitLog): Promise<void> {
  for (let n = 0; n < MANY; n++) {
    append(log)
    await log.stable()
  }
}

type Read = (log: CommitLog, loan?: Loan) => Promise<Buffer | undefined> | Buffer | undefined

const ways: readonly (readonly [string, Read])[] = [
  ['by its index', async (log, loan) => (await log.read(1, 1, 1, loan))?.bytes[0]],
  ['by its offset', (log, loan) => log.frameInMemory(0, loan) ?? log.frameAt(0, loan)],
  ['from wherever it is', (log, loan) => log.frameAt(0, loan)],
]

describe.for(ways)('a frame that was read %s', ([, read]) => {
  test.for([undefined, new Loan()])('stays as it is while the log goes on, with the loan %o', async (loan) => {
    const log = await newLog()
    append(log)
    const frame = present(await read(log, loan), 'a frame')
    const copy = Buffer.from(frame)
    await goOn(log)
    expect(frame).toEqual(copy)
  })

  test('gives its memory to later ones once its loan has ended', async () => {
    const log = await newLog()
    append(log)
    const loan = new Loan()
    const frame = present(await read(log, loan), 'a frame')
    const copy = Buffer.from(frame)
    loan.end()
    await goOn(log)
    expect(frame).not.toEqual(copy)
  })
})

/** Four times what the cache of chunks holds. */
async function longLog(): Promise<CommitLog> {
  const log = await newLog()
  for (let index = 1; index <= 100; index++) log.append({ index, term: 1 }, draftOf(index, 20_000))
  await log.flush()
  return log
}

/** As a consumer that is far behind. */
async function readThrough(log: CommitLog): Promise<void> {
  for (let index = 2; index <= log.end.index; index++) {
    const loan = new Loan()
    await log.read(index, index, 1, loan)
    loan.end()
  }
}

/** What happens before the first frame is read. Its result is waited for after that. */
const others: readonly (readonly [string, (log: CommitLog, loan: Loan) => Promise<{ read?: unknown }>])[] = [
  ['as the first', () => Promise.resolve({})],
  ['with another', (log, loan) => Promise.resolve({ read: log.frameAt(0, loan) })],
  ['behind another', async (log, loan) => ({ read: await log.frameAt(0, loan) })],
]

describe.for(ways)('a frame on disk that was read %s', ([, read]) => {
  describe.for(others)('%s', ([, other]) => {
    async function isKept(loan: Loan | undefined, meanwhile: () => void = () => undefined): Promise<boolean> {
      const log = await longLog()
      const othersLoan = new Loan()
      const others = await other(log, othersLoan)
      const frame = present(await read(log, loan), 'a frame')
      const copy = Buffer.from(frame)
      await others.read
      othersLoan.end()
      meanwhile()
      await readThrough(log)
      return frame.equals(copy)
    }

    test('stays as it is while it is lent, and for good without a loan', async () => {
      expect([await isKept(new Loan()), await isKept(undefined)]).toEqual([true, true])
    })

    test('gives its memory to others once its loan has ended', async () => {
      const loan = new Loan()
      expect(await isKept(loan, () => loan.end())).toBe(false)
    })
  })
})

test('readers of more chunks at once than the cache holds each get what is on disk', async () => {
  const log = await longLog()
  const frames = await readAll(log)
  const readers = Array.from({ length: 40 }, async (_, reader) => {
    for (let at = 0; at < frames.length; at++) {
      const index = 1 + ((at + 5 * (reader >> 1)) % frames.length)
      const loan = new Loan()
      const { bytes } = present(await log.read(index, index, 1, loan), 'an entry')
      if (reader % 3 === 0) await log.read(1, 1, 1, new Loan())
      expect(Buffer.concat(bytes).equals(present(frames[index - 1], 'its frame'))).toBe(true)
      loan.end()
    }
  })
  await Promise.all(readers)
})

test('a follower keeps nothing of the bytes in which frames came', async () => {
  const log = await newLog()
  const frames = framesAfter(log.end, 1, [draftOf(1), draftOf(2)])
  const came = Buffer.concat(frames)
  log.appendFrames({ first: 1, last: 2, bytes: [came] }, [{ term: 1, first: 1, last: 2 }])
  came.fill(0)
  await log.flush()
  expect(await readAll(log)).toEqual(frames)
})

test('frames that are cut off reach the disk as they were, though others have taken their place', async () => {
  const disk = new FaultyFileSystem()
  const log = await newLog(disk)
  const lent = new Loan()
  const cut = Array.from({ length: 40 }, () =>
    present(log.frameInMemory((append(log), log.end.offset - 1), lent), 'it'),
  )
  lent.end()
  const asMade = Buffer.concat(cut)
  const slow = deferred<void>()
  disk.before = () => slow.promise
  const written = log.stable()
  log.truncateAfter(0)
  for (let n = 0; n < MANY; n++) append(log, 2)
  const asWritten = Buffer.concat(cut)
  slow.resolve()
  await written
  expect(asWritten.equals(asMade)).toBe(true)
})
