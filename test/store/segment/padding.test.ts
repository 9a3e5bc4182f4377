import { describe, expect, test } from 'vitest'
import { deferred } from '../../../src/lib/deferred.ts'
import { seededRandom } from '../../../src/lib/prng.ts'
import type { TailFrames } from '../../../src/store/segment/tail-frames.ts'
import { FaultyFileSystem } from '../../support/faulty-file-system.ts'
import {
  closeNode,
  draftOf,
  framesAfter,
  type OpenedNode,
  openNode,
  type OpenOptions,
  readAll,
} from '../commitlog/log-support.ts'

const SEGMENT = 'data/commitlog/00000000000000000000'
const KIB = 1024

/** A node whose segments are large, and what its first one is longer than its log. */
async function opened(open: OpenOptions = {}) {
  const disk = new FaultyFileSystem()
  const options = { segmentBytes: 64 * KIB * KIB, indexEveryBytes: 64 * KIB * KIB, ...open.options }
  const node = await openNode(disk, { ...open, options })
  const paddingBytes = (): number => disk.content(SEGMENT).length - node.log.end.offset
  return { disk, node, paddingBytes }
}

async function flush({ log }: OpenedNode, times: number, bodyBytes = 100): Promise<void> {
  for (let n = 0; n < times; n++) {
    log.append({ index: log.end.index + 1, term: 1 }, draftOf(n, bodyBytes))
    await log.stable()
  }
}

describe('a log is padded', () => {
  test('where durable writes are small: few of them make the file grow', async () => {
    const { disk, node } = await opened()
    await flush(node, 16)
    const lengths = new Set<number>()
    for (let n = 0; n < 200; n++) {
      await flush(node, 1, 2 * KIB)
      lengths.add(disk.content(SEGMENT).length)
    }
    expect(lengths.size).toBe(4)
  })

  test('not where they are large, or large now and then: those bytes would be written twice for little', async () => {
    const { node, paddingBytes } = await opened()
    await flush(node, 20, 40 * KIB)
    await flush(node, 15)
    await flush(node, 1, 40 * KIB)
    await flush(node, 15)
    expect(paddingBytes()).toBe(0)
  })

  test('not in async flush', async () => {
    const { node, paddingBytes } = await opened({ options: { mode: 'async' } })
    await flush(node, 40)
    expect(paddingBytes()).toBe(0)
  })

  test('by little of a segment, whose room may be all that a full disk has to let go of old ones', async () => {
    const { node, paddingBytes } = await opened({ options: { segmentBytes: 64 * KIB } })
    await flush(node, 16)
    expect(paddingBytes()).toBeGreaterThan(0)
    expect(paddingBytes()).toBeLessThanOrEqual(8 * KIB)
  })

  test('not for a while where the disk is slow to take it, and again after that', async () => {
    const { disk, node, paddingBytes } = await opened()
    disk.before = (operation, path) => void (operation === 'fdatasync' && path === SEGMENT && node.clock.advance(20))
    await flush(node, 16)
    expect(paddingBytes()).toBeGreaterThan(0)
    await flush(node, 10, 8 * KIB)
    expect(paddingBytes()).toBe(0)
    node.clock.advance(10_000)
    await flush(node, 1)
    expect(paddingBytes()).toBeGreaterThan(0)
  })

  test('not at the cost of entries: a disk that has room for them alone is not full', async () => {
    const { disk, node } = await opened()
    await flush(node, 15)
    disk.capacityBytes = disk.paths().reduce((sum, path) => sum + disk.content(path).length, 2 * KIB)
    await flush(node, 1)
    expect(node.diskFull).toEqual([])
    disk.crash(seededRandom(1), 0)
    disk.capacityBytes = Infinity
    expect((await openNode(disk)).log.end.index).toBe(16)
  })

  test('and a padded write that fails ends the log, as any other does', async () => {
    const { disk, node } = await opened()
    await flush(node, 15)
    disk.fail('fdatasync', 'EIO', { path: /commitlog/ })
    await expect(flush(node, 1)).rejects.toThrow(/EIO/)
    expect(node.failures).toHaveLength(1)
  })
})

describe('padding goes', () => {
  test('when the log is closed', async () => {
    const { node, paddingBytes } = await opened()
    await flush(node, 20)
    await closeNode(node)
    expect(paddingBytes()).toBe(0)
  })

  test('with the next start where a full disk kept it, and the log is closed all the same', async () => {
    const { disk, node, paddingBytes } = await opened()
    await flush(node, 20)
    disk.fail('truncate', 'ENOSPC', { path: /\d{20}$/ })
    await closeNode(node)
    expect(paddingBytes()).toBeGreaterThan(0)
    expect((await openNode(disk)).log.recovery).toMatchObject({ rewrittenBytes: 0 })
    expect(paddingBytes()).toBe(0)
  })

  test('with the next start after a kill, and all entries are there', async () => {
    const { disk, node, paddingBytes } = await opened()
    await flush(node, 20)
    const frames = await readAll(node.log)
    disk.kill()
    const again = await openNode(disk, { onDamagedTail: (damage) => Promise.reject(new Error(damage)) })
    expect(await readAll(again.log)).toEqual(frames)
    expect(paddingBytes()).toBe(0)
  })

  test('from a segment that is full', async () => {
    const { disk, node, paddingBytes } = await opened()
    await flush(node, 20)
    const bytes = framesAfter(node.log.end, 1, [draftOf(1)], () => true)
    node.log.appendFrames({ first: 21, last: 21, bytes }, [{ term: 1, first: 21, last: 21 }])
    await node.log.stable()
    expect(paddingBytes()).toBe(0)
    await flush(node, 1)
    expect(disk.content(`data/commitlog/${String(disk.content(SEGMENT).length).padStart(20, '0')}`).length).toBe(
      64 * KIB,
    )
  })

  test('for good before a start begins the next segment, where a process was killed as it cut it off', async () => {
    const { disk, node } = await opened({ options: { segmentBytes: 64 * KIB } })
    await flush(node, 15)
    const cutOff = deferred<void>()
    let isCut = false
    disk.before = (operation, path) => {
      isCut ||= operation === 'truncate' && path === SEGMENT
      if (!isCut || operation !== 'fdatasync' || path !== SEGMENT) return undefined
      cutOff.resolve()
      return new Promise(() => undefined)
    }
    const bytes = framesAfter(node.log.end, 1, [draftOf(1)], () => true)
    node.log.appendFrames({ first: 16, last: 16, bytes }, [{ term: 1, first: 16, last: 16 }])
    void node.log.stable()
    await cutOff.promise
    // The mark reaches the end of the segment: the next start has nothing to write again.
    node.clock.advance(150)
    await new Promise((resolve) => setImmediate(resolve))
    disk.kill()
    await openNode(disk)
    disk.crash(seededRandom(1), 0)
    expect((await openNode(disk)).log.end.index).toBe(16)
  })

  test('with what is cut off, and is not told as damage in that', async () => {
    const found: TailFrames[] = []
    const { node, paddingBytes } = await opened({ beforeCut: (_to, cut) => Promise.resolve(void found.push(cut)) })
    await flush(node, 20)
    node.log.truncateAfter(18)
    await node.log.stable()
    expect(found.map(({ frames, damaged }) => [frames.length, damaged])).toEqual([[2, []]])
    expect(paddingBytes()).toBe(0)
    await flush(node, 1)
    expect(paddingBytes()).toBeGreaterThan(0)
  })
})
