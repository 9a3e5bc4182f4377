import { beforeEach, expect, test } from 'vitest'
import { frameIndex, frameOffset } from '../../../src/message/entry-frame.ts'
import type { TailFrames } from '../../../src/store/segment/tail-frames.ts'
import { FaultyFileSystem } from '../../../testkit/disk/faulty-file-system.ts'
import { closeNode, draftOf, openNode, readAll } from '../commitlog/log-support.ts'

const ENTRIES = 40
/** The first truncated entry. */
const FIRST = 4

let disk: FaultyFileSystem
let frames: Buffer[]
let segments: string[]

beforeEach(async () => {
  disk = new FaultyFileSystem()
  const node = await openNode(disk)
  for (let index = 1; index <= ENTRIES; index++) node.log.append({ index, term: 1 }, draftOf(index, 200))
  await node.log.stable()
  frames = await readAll(node.log)
  await closeNode(node)
  segments = disk.paths().filter((path) => /commitlog\/\d{20}$/.test(path))
})

const offsetOf = (index: number): number => frameOffset(frames[index - 1] ?? Buffer.alloc(0), 0)

/** The start offset and path of the segment that contains entry `index`. */
function segmentOf(index: number): { readonly start: number; readonly path: string } {
  const path = segments.filter((segment) => Number(segment.slice(-20)) <= offsetOf(index)).at(-1) ?? ''
  return { start: Number(path.slice(-20)), path }
}

/** Opens the log, runs `inject`, truncates after `index`, and returns what the hook received. */
async function truncate(index: number, inject: () => void): Promise<TailFrames> {
  const found: TailFrames[] = []
  const node = await openNode(disk, {
    beforeTruncate: (_to, tail) => {
      found.push(tail)
      return Promise.resolve()
    },
  })
  inject()
  node.log.truncateAfter(index)
  await node.log.stable()
  expect(node.failures).toEqual([])
  return found[0] ?? { frames: [], corruptRanges: [] }
}

const indexesOf = (found: TailFrames): number[] => found.frames.map((frame) => frameIndex(frame, 0))
const range = (first: number, last: number): number[] => Array.from({ length: last - first + 1 }, (_, n) => first + n)

test('passes all truncated frames to the hook, across segments', async () => {
  const found = await truncate(FIRST - 1, () => {})
  expect(segmentOf(FIRST).start).toBeLessThan(segmentOf(ENTRIES).start)
  expect(indexesOf(found)).toEqual(range(FIRST, ENTRIES))
  expect(found.corruptRanges).toEqual([])
})

test('reports corrupt ranges and the valid frames after them', async () => {
  const lastOfSegment = range(FIRST, ENTRIES).findLast((index) => segmentOf(index).path === segmentOf(FIRST).path) ?? 0
  const corrupt = [6, 7, lastOfSegment, ENTRIES]
  const found = await truncate(FIRST - 1, () => {
    for (const index of corrupt) {
      const { start, path } = segmentOf(index)
      disk.flip(path, offsetOf(index) - start + 200, 3)
    }
  })
  expect(indexesOf(found)).toEqual(range(FIRST, ENTRIES).filter((index) => !corrupt.includes(index)))
  expect(found.corruptRanges).toEqual([
    { offset: offsetOf(6), end: offsetOf(8) },
    { offset: offsetOf(lastOfSegment), end: offsetOf(lastOfSegment + 1) },
    { offset: offsetOf(ENTRIES), end: offsetOf(ENTRIES) + (frames[ENTRIES - 1]?.length ?? 0) },
  ])
})

test('reports the other segments when one is unreadable', async () => {
  const { path } = segmentOf(FIRST)
  let reads = 0
  const found = await truncate(FIRST - 1, () => {
    disk.before = (operation, at) => {
      // The first read locates the truncation point.
      if (operation === 'pread' && at === path && ++reads > 1) disk.fail('pread', 'EIO')
      return undefined
    }
  })
  expect(indexesOf(found)).toEqual(range(FIRST, ENTRIES).filter((index) => segmentOf(index).path !== path))
  expect(found.corruptRanges.map(({ offset }) => offset)).toEqual([offsetOf(FIRST)])
})
