import { beforeAll, describe, expect, test, vi } from 'vitest'
import { errorCode } from '../../../src/lib/errors.ts'
import { type Random, seededRandom } from '../../../src/lib/prng.ts'
import { frameIndex, frameOffset } from '../../../src/message/entry-frame.ts'
import type { CommitLog } from '../../../src/store/commitlog/commit-log.ts'
import { positionAfter } from '../../../src/store/common/log-position.ts'
import { FaultyFileSystem } from '../../../testkit/disk/faulty-file-system.ts'
import { type OpenedNode, closeNode, draftOf, framesAfter, openNode, readAll } from './log-support.ts'

const ENTRIES = 60

/** A log with several segments and terms, fully durable and below the sync mark. */
async function populatedLog(stop: 'clean' | 'killed'): Promise<{ disk: FaultyFileSystem; frames: Buffer[] }> {
  const disk = new FaultyFileSystem()
  const node = await openNode(disk)
  for (let index = 1; index <= ENTRIES; index++) {
    const term = index <= 20 ? 1 : index <= 40 ? 3 : 4
    if (index === 30) node.log.appendMembership({ index, term }, Buffer.from('three voters'))
    else node.log.append({ index, term }, draftOf(index, 100 + (index % 7) * 40, 1 + (index % 3)))
    if (index % 5 === 0) await node.log.stable()
  }
  return { disk, frames: await stopNode(node, disk, stop) }
}

/** Stops the node and returns the frames of its log. */
async function stopNode(
  node: Awaited<ReturnType<typeof openNode>>,
  disk: FaultyFileSystem,
  stop: 'clean' | 'killed',
): Promise<Buffer[]> {
  await node.log.stable()
  node.clock.advance(500)
  for (let i = 0; i < 200; i++) await Promise.resolve()
  const frames = await readAll(node.log)
  if (stop === 'clean') await closeNode(node)
  else disk.kill()
  return frames
}

/** Checks that every read returns the written frame or `STORE_CORRUPT`. Returns the number of corrupt entries. */
async function checkReads(log: CommitLog, frames: readonly Buffer[]): Promise<number> {
  let affected = 0
  for (const frame of frames) {
    const index = frameIndex(frame, 0)
    const read = await outcome(async () => log.read(index, index, 1))
    if (read.code === undefined) {
      expect(Buffer.concat(read.value?.bytes ?? []).equals(frame), `entry ${index}`).toBe(true)
    } else expect(read.code).toBe('STORE_CORRUPT')
    const at = await outcome(async () => log.frameAt(frameOffset(frame, 0) + frame.length - 1))
    expect(at.code).toBe(read.code)
    if (at.code === undefined) expect(at.value?.equals(frame), `frame of entry ${index}`).toBe(true)
    else affected++
  }
  return affected
}

async function outcome<T>(work: () => Promise<T>): Promise<{ value?: T; code?: string }> {
  try {
    return { value: await work() }
  } catch (error) {
    return { code: errorCode(error) ?? 'none' }
  }
}

async function repairAll(log: CommitLog, frames: readonly Buffer[]): Promise<void> {
  for (let tries = 0; log.corruptRanges().length > 0 && tries < 100; tries++) {
    const range = log.corruptRanges()[0]
    if (range === undefined) break
    // A peer may repair only part of a range at a time.
    const last = Math.min(range.last, range.first + 2)
    await log.repairEntries({ first: range.first, last, bytes: frames.slice(range.first - 1, last) })
  }
  expect(log.corruptRanges()).toEqual([])
}

function flipSomewhere(random: Random, times: number): (disk: FaultyFileSystem) => void {
  return (affected) => {
    const paths = affected.paths().filter((path) => !path.endsWith('lock'))
    for (let i = 0; i < times; i++) {
      const path = paths[random.integer(0, paths.length - 1)] ?? ''
      const length = affected.content(path).length
      if (length > 0) affected.flip(path, random.integer(0, length - 1), random.integer(0, 7))
    }
  }
}

describe.each(['clean', 'killed'] as const)('after a %s stop', (stop) => {
  let disk: FaultyFileSystem
  let frames: Buffer[]

  beforeAll(async () => {
    ;({ disk, frames } = await populatedLog(stop))
  })

  async function openCorrupted(
    inject: (disk: FaultyFileSystem) => void,
  ): Promise<{ node: OpenedNode; disk: FaultyFileSystem }> {
    const affected = disk.copy()
    affected.kill()
    inject(affected)
    return { node: await openNode(affected), disk: affected }
  }

  test.each(Array.from({ length: 150 }, (_, i) => i))(
    'one flipped bit anywhere never yields wrong data or loses an entry (seed %i)',
    async (seed) => {
      const { node, disk: affected } = await openCorrupted(flipSomewhere(seededRandom(seed), 1))
      expect(node.log.end.index).toBe(ENTRIES)
      expect(node.log.state().runs.map((run) => [run.term, run.first, run.last])).toEqual([
        [1, 1, 20],
        [3, 21, 40],
        [4, 41, 60],
      ])
      expect(node.log.state().memberships.map(({ index, bytes }) => [index, bytes.toString()])).toEqual([
        [30, 'three voters'],
      ])
      await checkReads(node.log, frames)
      await repairAll(node.log, frames)
      expect((await readAll(node.log)).map((frame, i) => frame.equals(frames[i] ?? Buffer.alloc(0)))).not.toContain(
        false,
      )
      // The repair must survive a crash.
      affected.crash(seededRandom(1), 0)
      const again = await openNode(affected)
      expect(await checkReads(again.log, frames)).toBe(0)
    },
  )

  test.each(Array.from({ length: 80 }, (_, i) => i))(
    'many flipped bits never yield wrong data, and a log that opens is complete (seed %i)',
    async (seed) => {
      const random = seededRandom(1000 + seed)
      const opened = await outcome(() => openCorrupted(flipSomewhere(random, random.integer(2, 30))))
      if (opened.value === undefined) {
        expect(opened.code).toMatch(/^STORE_/)
        return
      }
      const { log } = opened.value.node
      expect(log.end.index).toBe(ENTRIES)
      await checkReads(log, frames)
      await repairAll(log, frames)
      expect(await checkReads(log, frames)).toBe(0)
    },
  )

  test('detects zeroed, lost and misplaced blocks', async () => {
    const name = disk.paths().filter((path) => /\d{20}$/.test(path))[1] ?? ''
    const { node } = await openCorrupted((affected) => {
      const content = affected.content(name)
      content.fill(0, 700, 1500)
      content.copy(content, 2000, 300, 900)
      affected.put(name, content)
    })
    const damaged = await checkReads(node.log, frames)
    expect(damaged).toBeGreaterThan(2)
    await repairAll(node.log, frames)
    expect(await checkReads(node.log, frames)).toBe(0)
  })

  test('repairs an unreadable sector from a peer', async () => {
    const { node, disk: affected } = await openCorrupted(() => undefined)
    affected.markBadSector('data/commitlog/00000000000000000000', frameOffset(frames[2] ?? Buffer.alloc(0), 0))
    expect((await outcome(async () => node.log.read(3, 3, 1))).code).toBe('STORE_CORRUPT')
    expect(node.corruptions).toHaveLength(1)
    await repairAll(node.log, frames)
    expect(await checkReads(node.log, frames)).toBe(0)
  })

  test('a recheck clears transient read errors and keeps real corruption', async () => {
    const { node, disk: affected } = await openCorrupted((disk) =>
      flipBitAt(disk, frameOffset(frames[50] ?? Buffer.alloc(0), 0)),
    )
    affected.fail('pread', 'EIO', { path: /\/0{20}$/, times: Infinity })
    expect((await outcome(async () => node.log.read(3, 3, 1))).code).toBe('STORE_CORRUPT')
    affected.heal()
    expect(await checkReads(node.log, frames)).toBeGreaterThan(1)
    for (const range of node.log.corruptRanges()) await node.log.recheck(range)
    expect(node.log.corruptRanges()).toMatchObject([{ first: 51, last: 51 }])
    expect(await checkReads(node.log, frames)).toBe(1)
  })
})

describe('an unreadable sector', () => {
  const options = { segmentBytes: 100_000, readChunkBytes: 50_000 }
  const PAGE_BYTES = 4096

  /** A log with a bad sector in its first segment, and the entries that overlap its page. */
  async function logWithBadSector(stop: 'clean' | 'killed'): Promise<{
    readonly disk: FaultyFileSystem
    readonly frames: readonly Buffer[]
    readonly lost: readonly number[]
  }> {
    const disk = new FaultyFileSystem()
    const node = await openNode(disk, { options })
    for (let index = 1; index <= 250; index++) node.log.append({ index, term: 1 }, draftOf(index, 400))
    const frames = await stopNode(node, disk, stop)
    const position = frameOffset(frames[99] ?? Buffer.alloc(0), 0)
    disk.markBadSector('data/commitlog/00000000000000000000', position)
    const page = position - (position % PAGE_BYTES)
    const lost = frames.filter((frame) => {
      const offset = frameOffset(frame, 0)
      return offset < page + PAGE_BYTES && offset + frame.length > page
    })
    return { disk, frames, lost: lost.map((frame) => frameIndex(frame, 0)) }
  }

  test.each(['clean', 'killed'] as const)('affects only the entries in its page after a %s stop', async (stop) => {
    const { disk, frames, lost } = await logWithBadSector(stop)
    // Without the index files, recovery has to scan the segment.
    if (stop === 'killed') for (const path of disk.paths()) if (path.endsWith('.index')) disk.remove(path)
    const { log } = await openNode(disk, { options })
    expect(await checkReads(log, frames)).toBe(lost.length)
    expect(log.corruptRanges()).toMatchObject([{ first: lost[0], last: lost.at(-1) }])
    await repairAll(log, frames)
    expect(await checkReads(log, frames)).toBe(0)
  })

  test('in a segment index does not prevent startup', async () => {
    const { disk, frames, lost } = await logWithBadSector('clean')
    for (const path of disk.paths()) if (path.endsWith('.index')) disk.markBadSector(path, 0)
    const { log } = await openNode(disk, { options })
    expect(await checkReads(log, frames)).toBe(lost.length)
  })
})

test('a corrupt range next to the tail cache excludes frames evicted during the read', async () => {
  const disk = new FaultyFileSystem()
  const { log } = await openNode(disk, { options: { segmentBytes: 100_000, readCacheBytes: 100_000 } })
  const starts: number[] = []
  const grow = async (entries: number): Promise<void> => {
    for (let left = entries; left > 0; left--) {
      starts.push(log.end.offset)
      log.append({ index: starts.length, term: 1 }, draftOf(starts.length))
    }
    await log.stable()
  }
  await grow(40)
  const lost = starts.findLastIndex((offset) => log.frameInMemory(offset) === undefined)
  const offset = starts[lost] ?? 0
  flipBitAt(disk, offset)
  await log.frameAt(starts[lost - 1] ?? 0)
  const started = Promise.withResolvers<void>()
  const released = Promise.withResolvers<void>()
  disk.before = (operation) => {
    if (operation !== 'pread') return undefined
    started.resolve()
    return released.promise
  }
  const reading = outcome(async () => log.frameAt(offset))
  await started.promise
  await grow(20)
  released.resolve()
  expect((await reading).code).toBe('STORE_CORRUPT')
  expect(log.corruptRanges()).toMatchObject([{ first: lost + 1, last: lost + 1, end: starts[lost + 1] }])
  const codes = await Promise.all(
    starts.map(async (_, at) => (await outcome(async () => log.read(at + 1, at + 1, 1))).code),
  )
  expect(codes.flatMap((code, at) => (code === undefined ? [] : at))).toEqual([lost])
})

async function damaged(): Promise<{ log: CommitLog; frames: Buffer[]; first: number; last: number }> {
  const { disk, frames } = await populatedLog('clean')
  const frame = frames[3] ?? Buffer.alloc(0)
  disk.flip('data/commitlog/00000000000000000000', frameOffset(frame, 0) + 60, 1)
  const { log } = await openNode(disk)
  await checkReads(log, frames)
  const range = log.corruptRanges()[0]
  return { log, frames, first: range?.first ?? 0, last: range?.last ?? 0 }
}

describe('a repair', () => {
  test('accepts only the exact corrupt entries', async () => {
    const { log, frames, first, last } = await damaged()
    expect([first, last]).toEqual([4, 4])
    const expectRejected = async (at: number, bytes: Buffer): Promise<void> => {
      const { code } = await outcome(() => log.repairEntries({ first: at, last: at, bytes: [bytes] }))
      expect(code).toBe('RAFT_BAD_ENTRIES')
    }
    await expectRejected(3, frames[2] ?? Buffer.alloc(0))
    await expectRejected(4, frames[4] ?? Buffer.alloc(0))
    await expectRejected(4, Buffer.alloc(0))
    const flipped = Buffer.from(frames[3] ?? [])
    flipped[70] = (flipped[70] ?? 0) ^ 1
    await expectRejected(4, flipped)
    // A valid frame with the same index, length and offset, but not the one that the next frame chains to.
    const before = positionAfter(frames[2] ?? Buffer.alloc(0), 0)
    const [other] = framesAfter(before, 1, [draftOf(99, 100 + 4 * 40, 2)])
    expect(other?.length).toBe(frames[3]?.length)
    await expectRejected(4, other ?? Buffer.alloc(0))
    expect(log.corruptRanges()).toHaveLength(1)
    await log.repairEntries({ first: 4, last: 4, bytes: [frames[3] ?? Buffer.alloc(0)] })
    expect(log.corruptRanges()).toHaveLength(0)
    expect(await checkReads(log, frames)).toBe(0)
  })

  test('in progress does not overwrite entries appended after a truncation', async () => {
    const { disk, frames } = await populatedLog('clean')
    const target = frames[3] ?? Buffer.alloc(0)
    flipBitAt(disk, frameOffset(target, 0) + 60)
    const { log } = await openNode(disk)
    await checkReads(log, frames)
    const blockedWrite = Promise.withResolvers<void>()
    disk.before = (operation) => {
      if (operation !== 'writev') return undefined
      disk.before = undefined
      return blockedWrite.promise
    }
    const repair = log.repairEntries({ first: 4, last: 4, bytes: [target] })
    await vi.waitUntil(() => disk.before === undefined, { interval: 1, timeout: 60_000 })
    // A new leader overwrites the log from entry 3.
    log.truncateAfter(2)
    log.append({ index: 3, term: 9 }, draftOf(3, 1000))
    const stable = log.stable()
    for (let i = 0; i < 500; i++) await Promise.resolve()
    blockedWrite.resolve()
    await Promise.all([repair, stable])
    const kept = await readAll(log)
    disk.kill()
    const again = await openNode(disk)
    expect(await readAll(again.log)).toEqual(kept)
  })
})

describe('truncation in a corrupt segment', () => {
  test('uses the next frame to find the position when any earlier bit is flipped', async () => {
    const { disk, frames } = await populatedLog('clean')
    const random = seededRandom(11)
    for (let round = 0; round < 120; round++) {
      const target = disk.copy()
      const index = random.integer(1, ENTRIES - 2)
      const kept = frames[index - 1] ?? Buffer.alloc(0)
      const node = await openNode(target)
      const end = frameOffset(kept, 0) + kept.length
      const { base } = segmentOf(target, frameOffset(kept, 0))
      flipBitAt(target, random.integer(base, end - 1))
      expect(node.log.truncateAfter(index)).toBe(true)
      const { timestampMs, ...position } = node.log.end
      const { timestampMs: written, ...wanted } = positionAfter(kept, 0)
      expect(position).toEqual(wanted)
      expect(timestampMs).toBeGreaterThanOrEqual(written)
      node.log.append({ index: index + 1, term: 9 }, draftOf(index + 1, 50))
      await node.log.stable()
      expect(node.failures).toEqual([])
      const again = Buffer.concat((await node.log.read(index + 1, index + 1, 1))?.bytes ?? [])
      expect([frameIndex(again, 0), frameOffset(again, 0)]).toEqual([index + 1, end])
    }
  })

  test('succeeds after repair from the leader when the next frame is corrupt too', async () => {
    const { disk, frames } = await populatedLog('clean')
    const random = seededRandom(12)
    for (let round = 0; round < 60; round++) {
      const target = disk.copy()
      const node = await openNode(target)
      const index = random.integer(1, ENTRIES - 2)
      const kept = frames[index - 1] ?? Buffer.alloc(0)
      const leader = [...frames.slice(0, index), ...framesAfter(positionAfter(kept, 0), 9, [draftOf(index, 60)])]
      for (const frame of frames.slice(random.integer(0, index - 1), index + random.integer(1, 2))) {
        flipBitAt(target, frameOffset(frame, 0) + random.integer(0, frame.length - 1))
      }
      // No repair is needed if the position is a segment boundary or is cached.
      for (let tries = 0; !node.log.truncateAfter(index); tries++) {
        expect(node.log.end.index).toBe(ENTRIES)
        expect(tries, `entry ${index}`).toBeLessThan(20)
        await vi.waitUntil(() => node.log.corruptRanges().length > 0, { interval: 1, timeout: 60_000 })
        const range = node.log.corruptRanges()[0] ?? { first: 0, last: 0 }
        const last = Math.min(range.last, leader.length)
        await node.log.repairEntries({ first: range.first, last, bytes: leader.slice(range.first - 1, last) })
      }
      await node.log.stable()
      expect(node.log.end.index).toBe(index)
      // Any remaining corruption is found on read and can be repaired.
      const shared = frames.slice(0, index)
      await checkReads(node.log, shared)
      await repairAll(node.log, shared)
      expect(await checkReads(node.log, shared)).toBe(0)
    }
  })
})

test('truncation uses a cached position when the frames on disk are corrupt', async () => {
  const { disk, frames } = await populatedLog('clean')
  const node = await openNode(disk)
  await node.log.read(2, 2, 1)
  for (const frame of frames.slice(0, 8)) flipBitAt(disk, frameOffset(frame, 0) + 1)
  expect(node.log.truncateAfter(2)).toBe(true)
  expect(node.log.end.offset).toBe(frameOffset(frames[2] ?? Buffer.alloc(0), 0))
})

/** The segment that contains byte `offset`, and its start offset. */
function segmentOf(disk: FaultyFileSystem, offset: number): { readonly path: string; readonly base: number } {
  return disk
    .paths()
    .map((path) => ({ path, base: Number(/commitlog\/(\d{20})$/.exec(path)?.[1] ?? Infinity) }))
    .filter(({ base }) => base <= offset)
    .reduce((a, b) => (a.base > b.base ? a : b))
}

/** Flips a bit of byte `offset` of the CommitLog. */
function flipBitAt(disk: FaultyFileSystem, offset: number): void {
  const { path, base } = segmentOf(disk, offset)
  disk.flip(path, offset - base, 1)
}
