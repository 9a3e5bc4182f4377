import { expect, onTestFinished, test } from 'vitest'
import { successor } from '../../../../src/broker/foundation/group/step-down.ts'
import { SlowDiskStepDown } from '../../../../src/broker/foundation/group/slow-disk-step-down.ts'
import { SlowDisk } from '../../../../src/broker/foundation/group/slow-disk.ts'
import { silentLog } from '../../../../src/lib/log.ts'
import type { FollowerStatus, ReplicaStatus } from '../../../../src/raft/core/status.ts'
import { ManualClock } from '../../../support/manual-clock.ts'
import { RecordedLog } from '../../../support/recorded-log.ts'
import { leaderStatus } from '../../../support/replica-status.ts'
import { testTasks } from '../../../support/tasks.ts'

function follower(overrides: Partial<FollowerStatus>): FollowerStatus {
  return {
    match: 9,
    next: 10,
    state: 'replicate',
    isSynced: true,
    lagEntries: 0,
    lastContactMs: 10,
    isDisconnected: false,
    isHealthy: true,
    ...overrides,
  }
}

const group = { voters: ['n0', 'n1', 'n2'], outgoing: [], learners: [] }

function successorOf(progress: ReplicaStatus['progress']): string | undefined {
  return successor({ id: 'n0', members: group, progress, contactTimeoutMs: 500 })
}

test('picks the most up-to-date voter that is reachable and has completed its initial sync', () => {
  expect(successorOf({ n1: follower({ match: 8 }), n2: follower({}) })).toBe('n2')
  expect(successorOf({ n1: follower({ match: 8 }), n2: follower({ lastContactMs: 900 }) })).toBe('n1')
  expect(successorOf({ n1: follower({ isSynced: false }), n2: follower({ match: 0 }) })).toBeUndefined()
})

test('picks no successor if no other disk is known to be healthy', () => {
  expect(successorOf({ n1: follower({ match: 8 }), n2: follower({ isHealthy: false }) })).toBe('n1')
  expect(successorOf({ n1: follower({ isHealthy: false }), n2: follower({ isHealthy: false }) })).toBeUndefined()
})

test('reports when the disk becomes slow and when it recovers, even on a follower', () => {
  const clock = new ManualClock()
  let isSlow = false
  const reported: boolean[] = []
  const monitor = new SlowDiskStepDown({
    tasks: testTasks({ clock }),
    state: {
      slowDisk: { isSlow: () => isSlow, isTooSlow: () => false, processPaused() {} },
      reserve: { isReleased: false },
    },
    leadership: { isReady: false },
    replica: {
      status: () => base,
      setHealth: ({ diskSlow }) => reported.push(diskSlow),
      transferLeadership: () => Promise.reject(new Error('not the leader')),
    },
    clock,
    log: silentLog,
  })
  clock.advance(400)
  expect(reported).toEqual([])
  isSlow = true
  clock.advance(400)
  isSlow = false
  clock.advance(400)
  expect(reported).toEqual([true, false])
  monitor.close()
})

test('a leader with a slow disk attempts one transfer at a time, and a follower attempts none', async () => {
  const clock = new ManualClock()
  const slowDisk = { isSlow: () => true, isTooSlow: () => true, processPaused() {} }
  const leadership = { isReady: false }
  const transfers: string[] = []
  // Only the fields that the monitor reads.
  const status = { id: 'n0', members: group, progress: { n1: follower({}) } }
  const monitor = new SlowDiskStepDown({
    tasks: testTasks({ clock }),
    state: { slowDisk, reserve: { isReleased: false } },
    leadership,
    replica: {
      status: () => ({ ...base, ...status }),
      setHealth: () => undefined,
      transferLeadership(to) {
        transfers.push(to)
        return transfers.length === 1 ? Promise.reject(new Error('transfer failed')) : Promise.resolve()
      },
    },
    clock,
    log: silentLog,
  })
  clock.advance(200)
  expect(transfers).toEqual([])
  leadership.isReady = true
  clock.advance(200)
  clock.advance(200)
  expect(transfers).toEqual(['n1'])
  await Promise.resolve()
  await Promise.resolve()
  clock.advance(200)
  expect(transfers).toEqual(['n1', 'n1'])
  monitor.close()
})

test('a leader with a full disk reports it and transfers leadership to a member with free space', () => {
  const clock = new ManualClock()
  const reserve = { isReleased: false }
  const [reported, transfers]: [boolean[], string[]] = [[], []]
  const monitor = new SlowDiskStepDown({
    tasks: testTasks({ clock }),
    state: { slowDisk: { isSlow: () => false, isTooSlow: () => false, processPaused() {} }, reserve },
    leadership: { isReady: true },
    replica: {
      status: () => ({ ...base, progress: { n1: follower({ isHealthy: false }), n2: follower({}) } }),
      setHealth: ({ diskSlow }) => reported.push(diskSlow),
      transferLeadership: (to) => Promise.resolve(void transfers.push(to)),
    },
    clock,
    log: silentLog,
  })
  clock.advance(400)
  expect([reported, transfers]).toEqual([[], []])
  reserve.isReleased = true
  clock.advance(200)
  expect([reported, transfers]).toEqual([[true], ['n2']])
  reserve.isReleased = false
  clock.advance(200)
  expect([reported, transfers]).toEqual([[true, false], ['n2']])
  monitor.close()
})

test('warns once a minute about a slow disk if there is no successor', () => {
  const clock = new ManualClock()
  const log = new RecordedLog()
  const monitor = new SlowDiskStepDown({
    tasks: testTasks({ clock }),
    state: {
      slowDisk: { isSlow: () => true, isTooSlow: () => true, processPaused() {} },
      reserve: { isReleased: false },
    },
    leadership: { isReady: true },
    replica: {
      status: () => base,
      setHealth: () => undefined,
      transferLeadership: () => Promise.reject(new Error('no successor')),
    },
    clock,
    log,
  })
  clock.advance(50_000)
  expect(log.texts).toEqual(["this leader's disk is too slow, but no other member is fit to lead"])
  clock.advance(20_000)
  expect(log.texts).toHaveLength(2)
  monitor.close()
})

/** A leader without followers that has an fsync in flight. */
function syncing() {
  const clock = new ManualClock()
  const log = new RecordedLog()
  const slowDisk = new SlowDisk({ limitMs: 500, windowMs: 2_000 })
  const reported: boolean[] = []
  const monitor = new SlowDiskStepDown({
    tasks: testTasks({ clock }),
    state: { slowDisk, reserve: { isReleased: false } },
    leadership: { isReady: true },
    replica: {
      status: () => base,
      setHealth: ({ diskSlow }) => reported.push(diskSlow),
      transferLeadership: () => Promise.reject(new Error('no successor')),
    },
    clock,
    log,
  })
  onTestFinished(() => monitor.close())
  slowDisk.syncStarted(clock.monotonicMs())
  return { clock, log, slowDisk, reported }
}

test.each([
  ['before', 100],
  ['after', 300],
])('does not blame the disk for a process pause when the fsync completes %s the next check', (_, atMs) => {
  const { clock, log, slowDisk, reported } = syncing()
  clock.after(atMs, () => slowDisk.syncEnded(clock.monotonicMs()))
  clock.stall(2_500)
  clock.advance(3_000)
  expect([reported, log.texts]).toEqual([[], []])
})

test('does not blame the disk for the slow turns of a starved process', () => {
  const { clock, log } = syncing()
  for (let turn = 0; turn < 20; turn++) clock.stall(350)
  expect(log.texts).toEqual([])
})

test('times a hung fsync from the end of a process pause', () => {
  const { clock, log } = syncing()
  clock.stall(2_500)
  clock.advance(1_800)
  expect(log.texts).toEqual([])
  clock.advance(200)
  expect(log.texts).toEqual([expect.stringContaining('too slow')])
})

const base = leaderStatus({ id: 'n0', members: group })
