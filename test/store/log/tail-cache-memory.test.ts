import { expect, test } from 'vitest'
import { FrameKind, FRAME_HEADER_BYTES, writePlainEntry } from '../../../src/message/entry-frame.ts'
import { TailCache } from '../../../src/store/tail-cache.ts'
import { collectGarbage } from '../../support/collect-garbage.ts'

function frame(index: number): Buffer {
  const bytes = Buffer.allocUnsafeSlow(FRAME_HEADER_BYTES)
  const place = {
    index,
    term: 1,
    offset: (index - 1) * FRAME_HEADER_BYTES,
    timestampMs: 1,
    previousCrc: 0,
    endsSegment: false,
  }
  writePlainEntry(FrameKind.empty, undefined, bytes, 0, place)
  return bytes
}

test('a frame that the tail cache let go is not held in memory until many more have come', async () => {
  const cache = new TailCache(FRAME_HEADER_BYTES * 20)
  const held: WeakRef<Buffer>[] = []
  for (let index = 1; index <= 100; index++) {
    held.push(new WeakRef(cache.push(FRAME_HEADER_BYTES, (bytes) => bytes.set(frame(index)))))
    cache.evict(index * FRAME_HEADER_BYTES)
  }
  await collectGarbage()
  expect(held.filter((reference) => reference.deref() !== undefined)).toHaveLength(cache.frameCount)
})
