import { expect, test } from 'vitest'
import { UnreachableMembers } from '../../../../src/broker/foundation/group/unreachable-members.ts'
import type { FollowerStatus } from '../../../../src/raft/core/status.ts'
import { RecordedLog } from '../../../support/recorded-log.ts'

const members = { voters: ['n0', 'n1', 'n2'], outgoing: [], learners: ['n3'] }

const lastSeen = (lastContactMs: number): FollowerStatus => {
  const follower = { match: 9, next: 10, state: 'replicate', isSynced: true, lagEntries: 0 } as const
  return { ...follower, lastContactMs, isDisconnected: false, isHealthy: true }
}

test('warns once per outage about an unreachable member, with the number of further failures tolerated', () => {
  const log = new RecordedLog()
  const monitor = new UnreachableMembers({ log })
  const check = (times: number, progress: Readonly<Record<string, FollowerStatus>>): readonly unknown[] => {
    for (let time = 0; time < times; time++) monitor.check({ members, progress })
    return log.warnings.splice(0).map(({ fields }) => fields)
  }
  const voters = members.voters
  // No warning for the duration of a restart or a process pause.
  expect(check(9, { n1: lastSeen(9_000), n2: lastSeen(10), n3: lastSeen(10) })).toEqual([])
  expect(check(1, { n1: lastSeen(10), n2: lastSeen(10), n3: lastSeen(10) })).toEqual([])
  expect(check(60, { n1: lastSeen(60_000), n2: lastSeen(10), n3: lastSeen(10) })).toEqual([
    { member: 'n1', voters, votersToSpare: 0 },
  ])
  expect(check(1, { n1: lastSeen(10), n2: lastSeen(10), n3: lastSeen(10) })).toEqual([])
  expect(check(10, { n1: lastSeen(10), n2: lastSeen(10), n3: lastSeen(10_000) })).toEqual([
    { member: 'n3', voters, votersToSpare: 1 },
  ])
  // This node is no longer the leader.
  expect(check(20, {})).toEqual([])
})
