import { expect, test } from 'vitest'
import { ApplyLagStepDown } from '../../../src/broker/cluster/apply-lag-step-down.ts'
import { silentLog } from '../../../src/lib/log.ts'
import { ManualClock } from '../../support/manual-clock.ts'
import { leaderStatus } from '../../support/replica-status.ts'

const follower = { match: 9, next: 10, state: 'replicate', filled: true, lagEntries: 0, lastContactMs: 10 } as const
const status = leaderStatus({
  id: 'n0',
  members: { voters: ['n0', 'n1', 'n2'], outgoing: [], learners: [] },
  progress: {
    n1: { ...follower, isLost: false, isDiskGood: false },
    n2: { ...follower, isLost: false, isDiskGood: true },
  },
})

/** A node that has already caught up once or, with `isStarting`, one that has just started. */
function setup(role: 'leader' | 'follower', isStarting = false) {
  const clock = new ManualClock()
  const machine = { appliedIndex: 0, committedIndex: 0 }
  const led = { leader: isStarting ? null : 'n0' }
  const said: boolean[] = []
  const asked: string[] = []
  const leaver = new ApplyLagStepDown({
    machine,
    replica: {
      status: () => ({ ...status, ...led, role }),
      setFitness: ({ isLate }) => said.push(isLate),
      transferLeadership: (to) => Promise.resolve(void asked.push(to)),
    },
    clock,
    log: silentLog,
  })
  if (!isStarting) {
    clock.advance(1_500)
    expect(said.splice(0)).toEqual([true, false])
  }
  return { clock, machine, led, said, asked, leaver }
}

test('a leader whose apply lag exceeds the client timeout transfers leadership to a healthy member', () => {
  const { clock, machine, said, asked, leaver } = setup('leader')
  machine.committedIndex = 1_000
  for (let halfSecond = 0; halfSecond < 6; halfSecond++) {
    clock.advance(500)
    machine.appliedIndex += 100
    machine.committedIndex += 1_000
  }
  expect([said, asked]).toEqual([[], []])
  clock.advance(500)
  expect([said, asked]).toEqual([[true], ['n2']])
  leaver.close()
})

test('a follower reports apply lag until it catches up, and reports nothing while it keeps up', () => {
  const { clock, machine, said, asked, leaver } = setup('follower')
  for (let halfSecond = 0; halfSecond < 20; halfSecond++) {
    machine.appliedIndex = machine.committedIndex
    machine.committedIndex += 1_000
    clock.advance(500)
  }
  expect(said).toEqual([])
  clock.advance(10_000)
  expect(said).toEqual([true])
  machine.appliedIndex = machine.committedIndex
  clock.advance(500)
  expect([said, asked]).toEqual([[true, false], []])
  leaver.close()
})

test('a starting node counts as lagging until it has caught up once', () => {
  const { clock, machine, led, said, leaver } = setup('follower', true)
  clock.advance(2_000)
  led.leader = 'n1'
  clock.advance(500)
  machine.committedIndex = 1_000
  clock.advance(1_500)
  expect(said).toEqual([true])
  machine.appliedIndex = 1_000
  clock.advance(500)
  expect(said).toEqual([true, false])
  leaver.close()
})
