import { expect, test } from 'vitest'
import { begin, used } from './retention-world.ts'

test('releases the space reserve only if a full disk is blocking segment deletion', async () => {
  const { world, disks, table, pass } = begin()
  await pass()
  expect(world.reserve).toBe('reserved')
  // Writes fail because of a quota, but the disk is not full, so no segment would be deleted.
  world.isDiskFull = true
  await pass()
  expect(world.reserve).toBe('reserved')
  disks.log = used(100)
  await pass(1000)
  expect(world.reserve).toBe('released')
  // The log has no pending write, but deleting its first segments needs one.
  Object.assign(world, { isDiskFull: false, reserve: 'reserved' })
  world.failure = Object.assign(new Error('no space left on device'), { code: 'ENOSPC' })
  table.offset = 200
  await pass()
  await pass(1000)
  expect(world.reserve).toBe('released')
  world.failure = undefined
  await pass(1000)
  expect(world.log).toBe(200)
})

test('keeps the reserve on the log disk if only the separate data disk is full', async () => {
  const { world, disks, table, pass } = begin()
  await pass()
  table.offset = 200
  disks.data = used(100)
  world.failure = Object.assign(new Error('no space left on device'), { code: 'ENOSPC' })
  await pass()
  await pass(1000)
  expect(world.reserve).toBe('reserved')
})

test('a follower with a full disk deletes up to the leader’s log start without having the entry that moved it', async () => {
  const { world, leadership, disks, table, pass } = begin()
  leadership.isReady = false
  disks.log = used(50)
  world.isDiskFull = true
  world.told = 250
  await pass(1000)
  await pass(1000)
  expect([world.reserve, world.store, world.log]).toEqual(['released', 200, 200])
  // The node's whole log precedes the group's start. It needs a snapshot, for which there is now space.
  world.told = 5000
  await pass(1000)
  await pass(1000)
  expect([world.log, table.offset]).toEqual([300, 0])
})

test('restores the reserve once there is space, even with a single segment', async () => {
  const { world, segments, pass } = begin()
  world.reserve = 'released'
  segments.splice(0, 3)
  await pass(1000)
  expect(world.reserve).toBe('reserved')
})

test('retries creating the reserve after EMFILE', async () => {
  const { world, fatals, pass } = begin()
  world.reserveFailure = Object.assign(new Error('too many open files'), { code: 'EMFILE' })
  await pass(1000)
  expect(fatals).toEqual([])
  world.reserveFailure = undefined
  await pass(1000)
  expect(world.reserve).toBe('reserved')
})

test('waits only 30 seconds for a lagging member when disks are nearly full', async () => {
  const { disks, proposed, pass } = begin({ held: 15 })
  disks.log = used(93)
  for (let i = 0; i < 4; i++) await pass()
  expect(proposed.map(({ args }) => args)).toEqual([[100], [100], [100], [300]])
})

test('rejects sends while only the headroom for deleting segments remains', async () => {
  const { world, disks, service, pass } = begin({ voters: ['n0'] })
  const mb = 1_000_000
  disks.log = { totalBytes: 1000 * mb, freeBytes: 120 * mb }
  await pass()
  expect(service.refusesSends).toBe(false)
  world.written = 111 * mb
  expect(service.refusesSends).toBe(false)
  world.written = 112 * mb
  expect(service.refusesSends).toBe(true)
  disks.log = { totalBytes: 1000 * mb, freeBytes: 400 * mb }
  await pass(1000)
  expect(service.refusesSends).toBe(false)
})

test('rejects sends earlier if the oldest segment has pending messages to rewrite', async () => {
  const { world, segments, disks, service, pass } = begin({ voters: ['n0'] })
  const mb = 1_000_000
  const ends = [40, 80, 120, 160].map((end) => end * mb)
  segments.forEach((segment, at) => {
    segments[at] = { ...segment, startOffset: ends[at - 1] ?? 0, endOffset: ends[at] ?? 0 }
  })
  disks.log = { totalBytes: 1000 * mb, freeBytes: 120 * mb }
  for (const isWaitedFor of [false, true]) {
    Object.assign(world, { isWaitedFor, written: 0 })
    await pass()
    world.written = 60 * mb
    expect(service.refusesSends).toBe(isWaitedFor)
  }
})

test('keeps the reserve on a full disk until the log start moves, if the group can write without this node', async () => {
  const { world, leadership, disks, pass } = begin()
  await pass()
  leadership.isReady = false
  Object.assign(world, { isDiskFull: true, isSpared: true })
  disks.log = used(100)
  await pass(1000)
  expect(world.reserve).toBe('reserved')
  world.told = 200
  await pass(1000)
  expect([world.reserve, world.log]).toEqual(['released', 200])
})
