import { expect, test } from 'vitest'
import { FrameKind, FRAME_HEADER_BYTES, writePlainEntry } from '../../../src/message/entry-frame.ts'
import { TailCache } from '../../../src/store/segment/tail-cache.ts'
import { collectGarbage } from '../../support/collect-garbage.ts'
import { FaultyFileSystem } from '../../../testkit/disk/faulty-file-system.ts'
import { draftOf, openNode } from './log-support.ts'

function frame(index: number): Buffer {
  const bytes = Buffer.allocUnsafeSlow(FRAME_HEADER_BYTES)
  const placement = {
    index,
    term: 1,
    offset: (index - 1) * FRAME_HEADER_BYTES,
    timestampMs: 1,
    previousCrc: 0,
    endsSegment: false,
  }
  writePlainEntry(FrameKind.empty, undefined, bytes, 0, placement)
  return bytes
}

test('frames evicted from the tail cache can be garbage-collected immediately', async () => {
  const cache = new TailCache(FRAME_HEADER_BYTES * 20)
  const references: WeakRef<Buffer>[] = []
  for (let index = 1; index <= 100; index++) {
    references.push(new WeakRef(cache.push(FRAME_HEADER_BYTES, (bytes) => bytes.set(frame(index)))))
    cache.evict(index * FRAME_HEADER_BYTES)
  }
  await collectGarbage()
  expect(references.filter((reference) => reference.deref() !== undefined)).toHaveLength(cache.frameCount)
})

test('cached chunks of deleted segments can be garbage-collected immediately', async () => {
  const { log } = await openNode(new FaultyFileSystem(), { options: { readCacheBytes: 1e6 } })
  for (let index = 1; index <= 100; index++) log.append({ index, term: 1 }, draftOf(index))
  await log.stable()
  const middle = log.end.offset / 2
  const read = await Promise.all([0, middle].map(async (offset) => new WeakRef((await log.frameAt(offset)) ?? {})))
  await log.dropBefore(middle)
  await collectGarbage()
  expect(read.map((reference) => reference.deref() !== undefined)).toEqual([false, true])
  expect(log.frameInMemory(middle)).toBeDefined()
})
