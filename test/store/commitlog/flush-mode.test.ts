import { expect, test } from 'vitest'
import { FaultyFileSystem } from '../../../testkit/disk/faulty-file-system.ts'
import { closeNode, draftOf, openNode, withClockRunning } from './log-support.ts'

const asyncFlush = { mode: 'async', maxUnflushedBytes: 1 << 20, maxUnflushedMs: 10_000 } as const

test('stable entries are not durable under async flush until the switch to sync flush', async () => {
  const disk = new FaultyFileSystem()
  const node = await openNode(disk, { options: asyncFlush })
  node.log.append({ index: 1, term: 1 }, draftOf(1))
  await node.log.stable()
  expect(node.log.durableIndex).toBe(0)
  node.log.setFlushMode('sync')
  // No further append is needed to trigger the fsync.
  await withClockRunning(node.clock, Promise.resolve(node.log.stable()))
  expect(node.log.durableIndex).toBe(1)
  await closeNode(node)
})

test('stable() after a switch to sync flush covers all earlier writes', async () => {
  const disk = new FaultyFileSystem()
  const node = await openNode(disk, { options: asyncFlush })
  node.log.append({ index: 1, term: 1 }, draftOf(1))
  const early = node.log.stable()
  node.log.setFlushMode('sync')
  node.log.append({ index: 2, term: 1 }, draftOf(2))
  await node.log.stable()
  await early
  expect(node.log.durableIndex).toBe(2)
  await closeNode(node)
})

test('a pending truncation lowers the durable index', async () => {
  const disk = new FaultyFileSystem()
  const node = await openNode(disk)
  for (const index of [1, 2, 3]) node.log.append({ index, term: 1 }, draftOf(index))
  await node.log.stable()
  expect(node.log.durableIndex).toBe(3)
  node.log.truncateAfter(1)
  node.log.append({ index: 2, term: 2 }, draftOf(4))
  expect(node.log.durableIndex).toBe(1)
  await node.log.stable()
  expect(node.log.durableIndex).toBe(2)
  await closeNode(node)
})

test('entries that replace flushed ones count as flushed only after their own write', async () => {
  const disk = new FaultyFileSystem()
  const node = await openNode(disk)
  for (const index of [1, 2, 3]) node.log.append({ index, term: 1 }, draftOf(index, 500))
  await node.log.stable()
  const { offset } = node.log.flushed
  node.log.truncateAfter(1)
  node.log.append({ index: 2, term: 2 }, draftOf(4))
  // A checkpoint relies on the flushed offset, so it must not cover the new entry 2 yet.
  expect(node.log.end.offset).toBeLessThan(offset)
  expect(node.log.flushed.index).toBe(1)
  await node.log.flush()
  expect(node.log.flushed).toEqual(node.log.end)
  await closeNode(node)
})
