import { expect, test } from 'vitest'
import { DescriptorPool } from '../../../src/store/fs/descriptor-pool.ts'
import { LOG_ORIGIN, positionAfter } from '../../../src/store/common/log-position.ts'
import { SegmentIndexes } from '../../../src/store/segment/segment-indexes.ts'
import { Segment, segmentName } from '../../../src/store/segment/segment.ts'
import { FaultyFileSystem } from '../../../testkit/disk/faulty-file-system.ts'
import { ManualClock } from '../../support/manual-clock.ts'
import { draftOf, framesAfter } from '../commitlog/log-support.ts'

const ENTRIES = 30
const pathOf = (offset: number): string => `log/${segmentName(offset)}`

test('rebuilds a missing index past corruption in the segment', async () => {
  const disk = new FaultyFileSystem()
  await disk.mkdir('log')
  const drafts = Array.from({ length: ENTRIES }, (_, seed) => draftOf(seed, 20_000))
  const frames = framesAfter(LOG_ORIGIN, 1, drafts)
  disk.put(pathOf(0), Buffer.concat(frames))
  disk.flip(pathOf(0), 30_000, 1)
  const segment = new Segment(LOG_ORIGIN)
  for (const frame of frames) segment.add(positionAfter(frame, 0), false)
  segment.setPoints(undefined)
  const descriptors = new DescriptorPool({ fileSystem: disk, clock: new ManualClock(), pathOf, maxOpen: 1 })
  const indexes = new SegmentIndexes({ fileSystem: disk, directory: 'log', descriptors, maxLoaded: 1 })
  const points = await indexes.loadPoints(segment)
  // Points are about 64 KiB apart.
  expect(points.atIndex(ENTRIES)?.index).toBeGreaterThan(ENTRIES - 5)
})
