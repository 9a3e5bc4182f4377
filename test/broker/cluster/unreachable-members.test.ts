import { expect, test } from 'vitest'
import { UnreachableMembers } from '../../../src/broker/cluster/unreachable-members.ts'
import type { FollowerStatus } from '../../../src/raft/core/status.ts'
import { RecordedLog } from '../../support/recorded-log.ts'

const members = { voters: ['n0', 'n1', 'n2'], outgoing: [], learners: ['n3'] }

const heard = (lastContactMs: number): FollowerStatus => {
  const follower = { match: 9, next: 10, state: 'replicate', filled: true, lagEntries: 0 } as const
  return { ...follower, lastContactMs, isLost: false, isDiskGood: true }
}

test('a leader says once for each time who of its group is away, and how many more may be', () => {
  const log = new RecordedLog()
  const away = new UnreachableMembers({ log })
  const look = (times: number, progress: Readonly<Record<string, FollowerStatus>>): readonly unknown[] => {
    for (let time = 0; time < times; time++) away.look({ members, progress })
    return log.warnings.splice(0).map(({ fields }) => fields)
  }
  const voters = members.voters
  // As long as a restart takes, or a process that stood still.
  expect(look(9, { n1: heard(9_000), n2: heard(10), n3: heard(10) })).toEqual([])
  expect(look(1, { n1: heard(10), n2: heard(10), n3: heard(10) })).toEqual([])
  expect(look(60, { n1: heard(60_000), n2: heard(10), n3: heard(10) })).toEqual([
    { member: 'n1', voters, votersToSpare: 0 },
  ])
  expect(look(1, { n1: heard(10), n2: heard(10), n3: heard(10) })).toEqual([])
  expect(look(10, { n1: heard(10), n2: heard(10), n3: heard(10_000) })).toEqual([
    { member: 'n3', voters, votersToSpare: 1 },
  ])
  // It leads no more.
  expect(look(20, {})).toEqual([])
})
