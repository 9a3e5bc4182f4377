import { expect, test } from 'vitest'
import { isOnlyCopy } from '../../../../src/broker/foundation/maintenance/sole-replica.ts'
import type { FollowerStatus } from '../../../../src/raft/core/status.ts'

const corrupt = [{ first: 50 }, { first: 90 }]

function learnerAt(match: number, lastContactMs = 100): Readonly<Record<string, FollowerStatus>> {
  const rest = {
    next: 0,
    state: 'probe',
    isSynced: false,
    lagEntries: 0,
    isDisconnected: false,
    isHealthy: true,
  } as const
  return { n1: { match, lastContactMs, ...rest } }
}

const hasOnlyCopy = (progress: Readonly<Record<string, FollowerStatus>>, voters = ['n0'], peers = ['n1']): boolean =>
  isOnlyCopy({ id: 'n0', members: { voters, outgoing: [], learners: ['n1'] }, progress }, peers, corrupt)

test('a node has the only copy if it has no peers, or only learners that have not reached the corrupt entry', () => {
  expect(hasOnlyCopy({}, ['n0'], [])).toBe(true)
  expect(hasOnlyCopy(learnerAt(49))).toBe(true)
})

test('a node does not have the only copy if another member has, or may have, the corrupt entry', () => {
  expect(hasOnlyCopy(learnerAt(50))).toBe(false)
  // An unreachable slave, and one that has never responded.
  expect(hasOnlyCopy(learnerAt(0, 60_000))).toBe(false)
  expect(hasOnlyCopy({})).toBe(false)
  expect(hasOnlyCopy(learnerAt(49), ['n0', 'n1'])).toBe(false)
})
