/** What a disk read loads, and changes to the log while it is in flight. */
import { expect, test } from 'vitest'
import { present } from '../../../src/lib/assert.ts'
import { BufferLoan } from '../../../src/lib/buffer-pool.ts'
import { frameIndex, frameTerm } from '../../../src/message/entry-frame.ts'
import type { CommitLog } from '../../../src/store/commitlog/commit-log.ts'
import { type CommitLogOptions, DEFAULT_COMMIT_LOG_OPTIONS } from '../../../src/store/recovery/open-log.ts'
import { codeOf } from '../../support/error-code.ts'
import { FaultyFileSystem } from '../../../testkit/disk/faulty-file-system.ts'
import { closeNode, draftOf, openNode } from './log-support.ts'

const FIRST_SEGMENT = 'data/commitlog/00000000000000000000'

function append(log: CommitLog, count: number, term: number, bodyBytes?: number): void {
  for (let remaining = count; remaining > 0; remaining--) {
    const index = log.end.index + 1
    log.append({ index, term }, draftOf(index, bodyBytes))
  }
}

/** A log of term 1 with empty caches and no open read descriptors. */
async function coldLog(options: Partial<CommitLogOptions> = {}, bodyBytes?: number) {
  const disk = new FaultyFileSystem()
  const before = await openNode(disk, { options })
  append(before.log, 100, 1, bodyBytes)
  await before.log.stable()
  await closeNode(before)
  return { disk, ...(await openNode(disk, { options })) }
}

/** Blocks the next `operation` on a matching file (by default a segment) until it is released. */
function blockNext(disk: FaultyFileSystem, blockedOperation: string, file = /\d{20}$/) {
  const started = Promise.withResolvers<void>()
  const released = Promise.withResolvers<void>()
  disk.before = (operation, path) => {
    if (operation !== blockedOperation || !file.test(path)) return undefined
    disk.before = undefined
    started.resolve()
    return released.promise
  }
  return { started: started.promise, release: () => released.resolve() }
}

async function entry(log: CommitLog, index: number, loan?: BufferLoan): Promise<Buffer> {
  return present((await log.read(index, index, 1, loan))?.bytes[0], 'an entry')
}

test('does not cache stale bytes read beyond a pending truncation', async () => {
  const { disk, log } = await coldLog()
  const read = blockNext(disk, 'pread')
  const reading = entry(log, 1)
  await read.started
  log.truncateAfter(2)
  append(log, 1, 2)
  read.release()
  expect(frameTerm(await reading, 0)).toBe(1)
  append(log, 50, 2)
  await log.stable()
  expect(frameTerm(await entry(log, 3), 0)).toBe(2)
})

test.each(['open', 'pread'])('returns undefined for an entry deleted while its reader waits for %s', async (step) => {
  const { disk, log } = await coldLog()
  const blocked = blockNext(disk, step)
  const reading = log.read(1, 1, 1)
  await blocked.started
  await log.dropBefore(log.end.offset / 2)
  blocked.release()
  expect(await reading).toBeUndefined()
})

test('fails on an externally removed segment instead of treating it as deleted by retention', async () => {
  const { disk, log } = await coldLog()
  disk.remove(FIRST_SEGMENT)
  expect(await codeOf(() => entry(log, 1))).toBe('ENOENT')
})

test('reports corruption once when two readers find it concurrently', async () => {
  const { disk, log, corruptions } = await coldLog()
  disk.flip(FIRST_SEGMENT, 100, 1)
  const codes = await Promise.all([codeOf(() => entry(log, 1)), codeOf(() => entry(log, 1))])
  expect(codes).toEqual(['STORE_CORRUPT', 'STORE_CORRUPT'])
  expect(corruptions).toMatchObject([{ first: 1, last: 1 }])
})

test('loans a frame that another reader cached while this one waited for the index', async () => {
  const { disk, log } = await coldLog({ segmentBytes: 500_000, readCacheBytes: 512 * 1024 }, 20_000)
  const readAndRelease = async (first: number, last: number): Promise<void> => {
    for (let index = first; index <= last; index++) {
      const loan = new BufferLoan()
      await entry(log, index, loan)
      loan.end()
    }
  }
  const index = blockNext(disk, 'open', /\.index$/)
  const reading = entry(log, 1, new BufferLoan())
  await index.started
  await readAndRelease(1, 1)
  index.release()
  const frame = await reading
  const copy = Buffer.from(frame)
  await readAndRelease(2, 100)
  expect(frame.equals(copy)).toBe(true)
})

test('reads small entries without the large ones between them', async () => {
  const disk = new FaultyFileSystem()
  const options = { ...DEFAULT_COMMIT_LOG_OPTIONS, scrubBytesPerSecond: 0, tailCacheBytes: 3000 }
  const before = await openNode(disk, { options })
  const large = new Set<number>()
  for (const smallEntries of [1, 0, 5, 100, 300, 2]) {
    append(before.log, smallEntries, 1, 1_000)
    append(before.log, 1, 1, 1_000_000)
    large.add(before.log.end.index)
  }
  append(before.log, 10, 1, 1_000)
  await before.log.stable()
  await closeNode(before)
  const { log } = await openNode(disk, { options })
  for (let index = 1; index <= log.end.index; index++) {
    const frame = await entry(log, index)
    expect([frameIndex(frame, 0), frame.buffer.byteLength > 500_000]).toEqual([index, large.has(index)])
  }
})
