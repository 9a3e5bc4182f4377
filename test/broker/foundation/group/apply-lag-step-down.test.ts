import { expect, test } from 'vitest'
import { ApplyLagStepDown } from '../../../../src/broker/foundation/group/apply-lag-step-down.ts'
import { silentLog } from '../../../../src/lib/log.ts'
import { ManualClock } from '../../../support/manual-clock.ts'
import { leaderStatus } from '../../../support/replica-status.ts'
import { testTasks } from '../../../support/tasks.ts'

const follower = { match: 9, next: 10, state: 'replicate', isSynced: true, lagEntries: 0, lastContactMs: 10 } as const
const status = leaderStatus({
  id: 'n0',
  members: { voters: ['n0', 'n1', 'n2'], outgoing: [], learners: [] },
  progress: {
    n1: { ...follower, isDisconnected: false, isHealthy: false },
    n2: { ...follower, isDisconnected: false, isHealthy: true },
  },
})

/** A node that has already caught up once or, with `isStarting`, one that has just started. */
function setup(role: 'leader' | 'follower', isStarting = false) {
  const clock = new ManualClock()
  const machine = { appliedIndex: 0, committedIndex: 0 }
  const leaderView = { leader: isStarting ? null : 'n0' }
  const reported: boolean[] = []
  const transfers: string[] = []
  const monitor = new ApplyLagStepDown({
    tasks: testTasks({ clock }),
    machine,
    replica: {
      status: () => ({ ...status, ...leaderView, role }),
      setHealth: ({ hasApplyLag }) => reported.push(hasApplyLag),
      transferLeadership: (to) => Promise.resolve(void transfers.push(to)),
    },
    clock,
    log: silentLog,
  })
  if (!isStarting) {
    clock.advance(1_500)
    expect(reported.splice(0)).toEqual([true, false])
  }
  return { clock, machine, leaderView, reported, transfers, monitor }
}

test('a leader whose apply lag exceeds the client timeout transfers leadership to a healthy member', () => {
  const { clock, machine, reported, transfers, monitor } = setup('leader')
  machine.committedIndex = 1_000
  for (let halfSecond = 0; halfSecond < 6; halfSecond++) {
    clock.advance(500)
    machine.appliedIndex += 100
    machine.committedIndex += 1_000
  }
  expect([reported, transfers]).toEqual([[], []])
  clock.advance(500)
  expect([reported, transfers]).toEqual([[true], ['n2']])
  monitor.close()
})

test('a follower reports apply lag until it catches up, and reports nothing while it keeps up', () => {
  const { clock, machine, reported, transfers, monitor } = setup('follower')
  for (let halfSecond = 0; halfSecond < 20; halfSecond++) {
    machine.appliedIndex = machine.committedIndex
    machine.committedIndex += 1_000
    clock.advance(500)
  }
  expect(reported).toEqual([])
  clock.advance(10_000)
  expect(reported).toEqual([true])
  machine.appliedIndex = machine.committedIndex
  clock.advance(500)
  expect([reported, transfers]).toEqual([[true, false], []])
  monitor.close()
})

test('a starting node counts as lagging until it has caught up once', () => {
  const { clock, machine, leaderView, reported, monitor } = setup('follower', true)
  clock.advance(2_000)
  leaderView.leader = 'n1'
  clock.advance(500)
  machine.committedIndex = 1_000
  clock.advance(1_500)
  expect(reported).toEqual([true])
  machine.appliedIndex = 1_000
  clock.advance(500)
  expect(reported).toEqual([true, false])
  monitor.close()
})
