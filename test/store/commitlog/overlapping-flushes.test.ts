/** On a slow disk, the flushes of sync mode overlap. */
import { fc, test } from '@fast-check/vitest'
import { describe, expect } from 'vitest'
import { LATEST_LEVEL, MINIMUM_LEVEL } from '../../../src/domain/feature-levels.ts'
import { sleep } from '../../../src/lib/clock.ts'
import { seededRandom } from '../../../src/lib/prng.ts'
import { MAX_FLUSHES } from '../../../src/store/journal/journal.ts'
import { encodeRecord } from '../../../src/store/journal/journal-format.ts'
import { segmentName } from '../../../src/store/segment/segment.ts'
import { GroupCommit } from '../../../src/store/commitlog/group-commit.ts'
import { LOG_ORIGIN } from '../../../src/store/common/log-position.ts'
import type { TailCorruption } from '../../../src/store/recovery/tail-corruption.ts'
import { FaultyFileSystem } from '../../../testkit/disk/faulty-file-system.ts'
import { ManualClock } from '../../support/manual-clock.ts'
import { closeNode, draftOf, framesAfter, openNode, readAll } from './log-support.ts'

const done = (): Promise<void> => Promise.resolve()
const settled = (): Promise<void> => new Promise((resolve) => setImmediate(resolve))

describe('the depth', () => {
  /** When a flush that starts now ends, given the ends of the earlier ones. */
  type Disk = (nowMs: number, endsMs: readonly number[]) => number

  /**
   * Appends every `stepMs`. A busy event loop sees only every `turnMs` which calls have ended. Returns the mean wait of
   * the last appends, and the flushes that overlapped.
   */
  async function run(disk: Disk, stepMs = 0.5, turnMs = 0) {
    const clock = new ManualClock()
    const endsMs: number[] = []
    let overlapping = 0
    let probes = 0
    const seenAt = (endMs: number): Promise<void> =>
      sleep(clock, (turnMs === 0 ? endMs : (Math.floor(endMs / turnMs) + 1) * turnMs) - clock.monotonicMs())
    const flush = (): Promise<void> => {
      const endMs = disk(clock.monotonicMs(), endsMs)
      endsMs.push(endMs)
      return seenAt(endMs)
    }
    const writeOverlapping = async () => {
      overlapping++
      return { durable: flush() }
    }
    const target = {
      write: done,
      roll: done,
      truncate: done,
      writeDurable: flush,
      sync: flush,
      probe() {
        probes++
        return seenAt(clock.monotonicMs())
      },
      canOverlap: () => true,
      writeOverlapping,
    }
    const options = { mode: 'sync', maxUnflushedBytes: 1, maxUnflushedMs: 1, retryMs: 1 } as const
    const hooks = { onFlushed() {}, onWritten() {}, onDiskFull() {}, onFailed() {} }
    const commit = new GroupCommit({ target, clock, options, ...hooks }, LOG_ORIGIN)
    const waitsMs: number[] = []
    for (let index = 1; index <= 2_000 / Math.max(stepMs, 0.25); index++) {
      const startMs = clock.monotonicMs()
      commit.write(Buffer.alloc(1), { ...LOG_ORIGIN, index, offset: index })
      void commit.stable()?.then(() => waitsMs.push(clock.monotonicMs() - startMs))
      await settled()
      clock.advance(stepMs)
      await settled()
    }
    return {
      waitMs: waitsMs.slice(-800).reduce((sum, ms) => sum + ms) / 800,
      longestMs: Math.max(...waitsMs.slice(-800)),
      overlapping,
      probes,
    }
  }

  test('saves most of the wait for the previous flush on a disk that overlaps', async () => {
    // One flush at a time takes 5.75 ms.
    expect((await run((nowMs) => nowMs + 4)).waitMs).toBeLessThan(5)
  })

  test('does not spend its flushes on the beginning of a burst', async () => {
    const { waitMs, longestMs } = await run((nowMs) => nowMs + 4, 0.125)
    expect([waitMs, longestMs]).toEqual([expect.closeTo(4.5, 0), expect.closeTo(5, 0)])
  })

  test('goes on overlapping if most flushes are a little slower than the fastest', async () => {
    const { overlapping } = await run((nowMs, endsMs) => nowMs + (endsMs.length % 16 === 0 ? 4 : 4.5))
    expect(overlapping).toBeGreaterThan(1_000)
  })

  test('goes on overlapping through a moment in which flushes are seen to end together', async () => {
    const { waitMs } = await run((nowMs) => (nowMs > 1_200 && nowMs < 1_400 ? Math.ceil(nowMs / 4) * 4 : nowMs) + 4)
    expect(waitMs).toBeLessThan(5)
  })

  test('stays at one on a fast disk', async () => {
    expect((await run((nowMs) => nowMs + 0.5)).overlapping).toBe(0)
  })

  test.each([2, 5, 20])('stays at one on a fast disk if each turn of the event loop takes %i ms', async (turnMs) => {
    const { overlapping, probes } = await run((nowMs) => nowMs + 0.3, 0.5, turnMs)
    expect(overlapping).toBe(0)
    expect(probes).toBeLessThanOrEqual(10)
  })

  test('overlaps on a slow disk although the event loop is busy', async () => {
    expect((await run((nowMs) => nowMs + 8, 0.5, 2)).overlapping).toBeGreaterThan(100)
  })

  test('returns to one when the disk becomes fast while the event loop is busy', async () => {
    const flushesMs: number[] = []
    const { overlapping } = await run((nowMs) => nowMs + (flushesMs.push(nowMs) && nowMs < 1_000 ? 8 : 0.3), 0.5, 2)
    expect(overlapping).toBeGreaterThan(0)
    expect(overlapping).toBeLessThan(flushesMs.filter((ms) => ms > 500 && ms < 1_300).length)
  })

  test.each<[string, Disk]>([
    ['queues flushes', (nowMs, endsMs) => Math.max(nowMs, endsMs.at(-1) ?? 0) + 4],
    ['merges those that wait', (nowMs, endsMs) => (endsMs.find((endMs) => endMs > nowMs) ?? nowMs) + 4],
  ])('returns to one after a short trial on a disk that %s', async (_, disk) => {
    const { waitMs, overlapping } = await run(disk)
    expect(waitMs).toBeLessThanOrEqual(6.25)
    expect(overlapping).toBeGreaterThan(0)
    expect(overlapping).toBeLessThan(50)
  })
})

const SLOW_FLUSHES = 20
const LOG_FILE = /commitlog\/\d+(\.journal)?$/

/** A log that has seen enough slow flushes to overlap them, and whose syncs now wait for the test. */
async function slowLog({ segmentBytes = 2 ** 20, level = LATEST_LEVEL } = {}) {
  const disk = new FaultyFileSystem()
  const node = await openNode(disk, { options: { segmentBytes } })
  await node.directory.raiseFeatureLevel(level)
  const { log, clock } = node
  const syncs: PromiseWithResolvers<void>[] = []
  let stableIndex = 0
  const append = async (bodyBytes = 100, term = 1): Promise<void> => {
    const index = log.end.index + 1
    log.append({ index, term }, draftOf(index + term, bodyBytes))
    void log.stable()?.then(
      () => {
        stableIndex = index
      },
      () => undefined,
    )
    await settled().then(settled)
    clock.advance(10)
    await settled()
  }
  disk.before = (operation, path) => {
    if (operation !== 'fdatasync' || !LOG_FILE.test(path)) return undefined
    clock.advance(40)
    return settled()
  }
  while (log.end.index < SLOW_FLUSHES) await append(10)
  disk.before = (operation, path) => {
    if (operation !== 'fdatasync' || !LOG_FILE.test(path)) return undefined
    const sync = Promise.withResolvers<void>()
    syncs.push(sync)
    clock.advance(40)
    return sync.promise
  }
  const finish = async (at: number): Promise<void> => {
    syncs.splice(at, 1)[0]?.resolve()
    await settled()
  }
  const finishAll = async (): Promise<void> => {
    while (syncs.length > 0) await finish(0)
  }
  const journal = (): string | undefined => disk.paths().find((path) => path.endsWith('.journal'))
  expect(journal() !== undefined, 'a journal is in use').toBe(level === LATEST_LEVEL)
  return { ...node, disk, syncs, append, finish, finishAll, journal, stable: () => stableIndex }
}

async function recover(disk: FaultyFileSystem) {
  const tails: TailCorruption[] = []
  const { log } = await openNode(disk, { onCorruptTail: async (tail) => void tails.push(tail) })
  return { tails, frames: await readAll(log) }
}

test('has a limited number of flushes in flight, and lets the others share the next one', async () => {
  const { syncs, append, finish, finishAll, stable } = await slowLog()
  for (let count = 0; count < MAX_FLUSHES + 3; count++) await append()
  expect(syncs).toHaveLength(MAX_FLUSHES)
  for (let count = 0; count < MAX_FLUSHES; count++) await finish(0)
  expect(stable()).toBe(SLOW_FLUSHES + MAX_FLUSHES)
  await finishAll()
  expect(stable()).toBe(SLOW_FLUSHES + MAX_FLUSHES + 3)
})

test('writes no journal before the directory has a manifest', async () => {
  const { syncs, append, journal } = await slowLog({ level: MINIMUM_LEVEL - 1 })
  await append()
  await append()
  expect([syncs.length, journal()]).toEqual([1, undefined])
})

test('does not acknowledge a flush before the earlier one, which may yet fail', async () => {
  const { disk, log, append, finish, stable, failures } = await slowLog()
  await append()
  await append()
  await finish(1)
  expect([stable(), log.flushed.index]).toEqual([SLOW_FLUSHES, SLOW_FLUSHES])
  disk.fail('fdatasync', 'EIO')
  await finish(0)
  expect([stable(), log.flushed.index, failures.length]).toEqual([SLOW_FLUSHES, SLOW_FLUSHES, 1])
})

test('does not acknowledge a flush whose error a later one has taken', async () => {
  const { disk, append, finish, stable, failures } = await slowLog()
  await append()
  await append()
  const reported = Promise.withResolvers<void>()
  disk.afterFailedSync = reported.promise
  disk.fail('fdatasync', 'EIO')
  await finish(1)
  await finish(0)
  reported.resolve()
  await settled()
  expect([stable(), failures.length]).toEqual([SLOW_FLUSHES, 1])
})

test('syncs the segment instead if the journal cannot be overwritten on a full disk', async () => {
  const { disk, append, finishAll, stable } = await slowLog()
  disk.fail('writev', 'ENOSPC', { path: /journal$/ })
  await append()
  await finishAll()
  disk.crash(seededRandom(1), 0)
  expect([stable(), (await recover(disk)).frames.length]).toEqual([SLOW_FLUSHES + 1, SLOW_FLUSHES + 1])
})

test.each(['ENOSPC', 'EMFILE'])('keeps the flush after one that has found %s in the journal', async (code) => {
  const { disk, append, finishAll, stable } = await slowLog()
  await append()
  disk.fail('writev', code, { path: /journal$/ })
  await append()
  await append()
  await finishAll()
  disk.crash(seededRandom(1), 0)
  const { frames, tails } = await recover(disk)
  expect([stable(), frames.length, tails]).toEqual([SLOW_FLUSHES + 3, SLOW_FLUSHES + 3, []])
})

test.each<[string, (content: Buffer) => Buffer | undefined]>([
  ['missing', () => undefined],
  ['empty', () => Buffer.alloc(0)],
  ['shortened by whole pages', (content) => content.subarray(0, 4_096)],
])('reports a journal that is %s before the sync mark is saved', async (_, damage) => {
  const { disk, append, finishAll, journal } = await slowLog()
  disk.fail('writev', 'ENOSPC', { path: /sync-mark$/, times: Infinity })
  await append().then(finishAll)
  disk.crash(seededRandom(1), 0)
  const path = journal() ?? ''
  disk.volume.setFile(path, damage(disk.content(path)))
  const tails: TailCorruption[] = []
  await openNode(disk, { onCorruptTail: async (tail) => void tails.push(tail) })
  expect(tails).toContain('corrupt')
})

test('replays the journal of feature level 5, which has no header', async () => {
  const disk = new FaultyFileSystem()
  const { log } = await openNode(disk)
  const frames = framesAfter(log.end, 1, [draftOf(1)])
  disk.crash(seededRandom(1), 0)
  const record = encodeRecord({ offset: 0, bytes: Buffer.concat(frames) }, 0, 0)
  disk.put(`data/commitlog/${segmentName(0)}.journal`, record)
  expect(await recover(disk)).toEqual({ tails: [], frames })
})

test('does not replay a retired journal that has come back', async () => {
  const { disk, log, append, finishAll, journal } = await slowLog()
  for (let count = 0; count < 3; count++) await append().then(finishAll)
  const path = journal() ?? ''
  const retired = disk.content(path)
  log.truncateAfter(SLOW_FLUSHES)
  await append(100, 2).then(finishAll)
  const frames = await readAll(log)
  disk.crash(seededRandom(1), 0)
  disk.put(path, retired)
  expect((await recover(disk)).frames).toEqual(frames)
})

test('overwrites no record until the segment has it', async () => {
  const { disk, append, finishAll, stable } = await slowLog()
  const wait = disk.before
  disk.before = (operation, path) =>
    operation === 'fdatasync' && /\d$/.test(path) ? Promise.withResolvers<void>().promise : wait?.(operation, path)
  for (let count = 0; count < 40; count++) await append().then(finishAll)
  disk.crash(seededRandom(1), 0)
  expect(stable()).toBeGreaterThan(SLOW_FLUSHES)
  expect((await recover(disk)).frames.length).toBe(stable())
})

test('does not bring truncated entries back from the journal', async () => {
  const { disk, log, append, finishAll } = await slowLog()
  for (let count = 0; count < 3; count++) await append().then(finishAll)
  log.truncateAfter(SLOW_FLUSHES)
  await append(100, 2).then(finishAll)
  const frames = await readAll(log)
  disk.crash(seededRandom(1), 0)
  expect((await recover(disk)).frames.slice(SLOW_FLUSHES)).toEqual(frames.slice(SLOW_FLUSHES))
})

test('reports a corrupt record, which may have been acknowledged', async () => {
  const { disk, append, finishAll, journal } = await slowLog()
  await append().then(finishAll)
  disk.crash(seededRandom(1), 0)
  const path = journal() ?? ''
  disk.flip(
    path,
    disk.content(path).findLastIndex((byte) => byte !== 0xfe),
    0,
  )
  expect((await recover(disk)).tails).toContain('corrupt')
})

test('does not take a later record that has outlived an earlier one for corruption', async () => {
  const { disk, append, finish, stable } = await slowLog()
  await append(10)
  await append(1_000)
  await finish(1)
  disk.crash(seededRandom(1), 0)
  const { frames, tails } = await recover(disk)
  expect(tails.filter((tail) => tail === 'corrupt')).toEqual([])
  expect(frames).toHaveLength(stable())
})

test('leaves no journal after a shutdown', async () => {
  const node = await slowLog()
  expect(node.journal()).toBeDefined()
  node.disk.before = undefined
  await closeNode(node)
  node.disk.crash(seededRandom(1), 0)
  expect([node.journal(), node.disk.openFiles]).toEqual([undefined, 0])
  expect((await recover(node.disk)).frames).toHaveLength(SLOW_FLUSHES)
})

const steps = fc.array(fc.oneof(fc.record({ append: fc.nat(4_500) }), fc.record({ finish: fc.nat(MAX_FLUSHES) })), {
  minLength: 4,
  maxLength: 80,
  size: 'max',
})

test.prop([steps, fc.nat(), fc.boolean(), fc.nat(12)], { numRuns: 25 })(
  'keeps every acknowledged entry through two crashes, and never takes what they leave for corruption',
  async (all, seed, isPowerLoss, changes) => {
    const { disk, log, syncs, append, finish, stable } = await slowLog({ segmentBytes: 80_000 })
    for (const step of all) await ('append' in step ? append(step.append) : finish(step.finish % (syncs.length || 1)))
    const frames = await readAll(log)
    const acknowledged = stable()
    const crash = (): void => (isPowerLoss ? disk.crash(seededRandom(seed), (seed % 10) / 10) : disk.kill())
    crash()
    disk.crashAfter(changes)
    await Promise.race([recover(disk), disk.whenDown])
    await settled()
    crash()
    const kept = await recover(disk)
    expect(kept.frames.length).toBeGreaterThanOrEqual(acknowledged)
    expect(Buffer.concat(kept.frames).equals(Buffer.concat(frames.slice(0, kept.frames.length)))).toBe(true)
    expect(kept.tails.filter((tail) => tail !== 'unwritten' || !isPowerLoss)).toEqual([])
  },
)
