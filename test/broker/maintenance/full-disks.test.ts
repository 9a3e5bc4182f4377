import { expect, test } from 'vitest'
import { begin, used } from './retention-world.ts'

test('gives away the room that it kept back where a full disk keeps segments from going, and only there', async () => {
  const { world, disks, table, pass } = begin()
  await pass()
  expect(world.reserve).toBe('kept')
  // Full by a quota, which says nothing of the disk: no segment would go for it.
  world.isDiskFull = true
  await pass()
  expect(world.reserve).toBe('kept')
  disks.log = used(100)
  await pass(1000)
  expect(world.reserve).toBe('given')
  // Nothing has to be written to the log, but before its front can go.
  Object.assign(world, { isDiskFull: false, reserve: 'kept' })
  world.failure = Object.assign(new Error('no space left on device'), { code: 'ENOSPC' })
  table.offset = 200
  await pass()
  await pass(1000)
  expect(world.reserve).toBe('given')
  world.failure = undefined
  await pass(1000)
  expect(world.log).toBe(200)
})

test('keeps the room that it kept back for the log where all else lies on another disk, and that one is full', async () => {
  const { world, disks, table, pass } = begin()
  await pass()
  table.offset = 200
  disks.data = used(100)
  world.failure = Object.assign(new Error('no space left on device'), { code: 'ENOSPC' })
  await pass()
  await pass(1000)
  expect(world.reserve).toBe('kept')
})

test('lets go of what its group has let go of where a full disk keeps a follower from hearing of it', async () => {
  const { world, leadership, disks, table, pass } = begin()
  leadership.isReady = false
  disks.log = used(50)
  world.isDiskFull = true
  world.told = 250
  await pass(1000)
  await pass(1000)
  expect([world.reserve, world.store, world.log]).toEqual(['given', 200, 200])
  // All that it has is of the past: it is filled anew, for which there is room now.
  world.told = 5000
  await pass(1000)
  await pass(1000)
  expect([world.log, table.offset]).toEqual([300, 0])
})

test('keeps room back again once there is some, though one segment alone was left: until then sends are refused', async () => {
  const { world, segments, pass } = begin()
  world.reserve = 'given'
  segments.splice(0, 3)
  await pass(1000)
  expect(world.reserve).toBe('kept')
})

test('keeps room back later where there is no descriptor to spare for it', async () => {
  const { world, fatals, pass } = begin()
  world.reserveFailure = Object.assign(new Error('too many open files'), { code: 'EMFILE' })
  await pass(1000)
  expect(fatals).toEqual([])
  world.reserveFailure = undefined
  await pass(1000)
  expect(world.reserve).toBe('kept')
})

test('waits half a minute where disks are all but full: then not even the word that segments may go could be written', async () => {
  const { disks, proposed, pass } = begin({ held: 15 })
  disks.log = used(93)
  for (let i = 0; i < 4; i++) await pass()
  expect(proposed.map(({ args }) => args)).toEqual([[100], [100], [100], [300]])
})

test('refuses sends where no more room is left than letting go of segments takes, until they went', async () => {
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

test('refuses sends earlier where messages wait in the segment that goes first: they take room, too', async () => {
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

test('keeps room back on a full disk until its group lets go of segments, where the others can write without it', async () => {
  const { world, leadership, disks, pass } = begin()
  await pass()
  leadership.isReady = false
  Object.assign(world, { isDiskFull: true, isSpared: true })
  disks.log = used(100)
  await pass(1000)
  expect(world.reserve).toBe('kept')
  world.told = 200
  await pass(1000)
  expect([world.reserve, world.log]).toEqual(['given', 200])
})
