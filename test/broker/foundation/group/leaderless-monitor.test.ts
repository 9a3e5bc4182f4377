import { expect, test } from 'vitest'
import { LeaderlessMonitor } from '../../../../src/broker/foundation/group/leaderless-monitor.ts'
import { fakeDeps } from '../../../support/fake-deps.ts'
import { ManualClock } from '../../../support/manual-clock.ts'
import { RecordedLog } from '../../../support/recorded-log.ts'
import { leaderStatus } from '../../../support/replica-status.ts'
import { testTasks } from '../../../support/tasks.ts'

test('warns once per leaderless period and lists the unreachable voters', () => {
  const members = { voters: ['n0', 'n1', 'n2'], outgoing: [], learners: [] }
  const group: { leader: string | null } = { leader: 'n1' }
  const clock = new ManualClock()
  const log = new RecordedLog()
  const monitor = new LeaderlessMonitor(
    fakeDeps({
      tasks: testTasks({ clock }),
      replica: { status: () => leaderStatus({ id: 'n0', members, leader: group.leader }) },
      peers: { isConnected: (peer) => peer === 'n2' },
      clock,
      log,
    }),
  )
  const advance = (seconds: number): void => {
    for (let second = 0; second < seconds; second++) clock.advance(1_000)
  }
  advance(20)
  group.leader = null
  advance(9)
  expect(log.warnings).toEqual([])
  advance(60)
  expect(log.warnings.map(({ fields }) => fields)).toEqual([{ voters: ['n0', 'n1', 'n2'], unreachable: ['n1'] }])
  group.leader = 'n2'
  advance(1)
  group.leader = null
  advance(10)
  expect(log.warnings).toHaveLength(2)
  monitor.close()
})
