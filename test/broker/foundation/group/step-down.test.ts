import { expect, test } from 'vitest'
import { successor } from '../../../../src/broker/foundation/group/step-down.ts'
import type { FollowerStatus, ReplicaStatus } from '../../../../src/raft/core/status.ts'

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
