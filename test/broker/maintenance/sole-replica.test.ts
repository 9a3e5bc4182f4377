import { expect, test } from 'vitest'
import { isOnlyCopy } from '../../../src/broker/maintenance/sole-replica.ts'
import type { FollowerStatus } from '../../../src/raft/core/status.ts'

const rotten = [{ first: 50 }, { first: 90 }]

function learnerAt(match: number, lastContactMs = 100): Readonly<Record<string, FollowerStatus>> {
  const rest = { next: 0, state: 'probe', filled: false, lagEntries: 0, isLost: false, isDiskGood: true } as const
  return { n1: { match, lastContactMs, ...rest } }
}

const isAlone = (progress: Readonly<Record<string, FollowerStatus>>, voters = ['n0'], peers = ['n1']): boolean =>
  isOnlyCopy({ id: 'n0', members: { voters, outgoing: [], learners: ['n1'] }, progress }, peers, rotten)

test('a node without others has the only copy of its log, and so has one whose new members come no further than to the damage', () => {
  expect(isAlone({}, ['n0'], [])).toBe(true)
  expect(isAlone(learnerAt(49))).toBe(true)
})

test('it does not where another has, or may have, what has rotted', () => {
  expect(isAlone(learnerAt(50))).toBe(false)
  // A slave that is away, and one that is not heard of yet.
  expect(isAlone(learnerAt(0, 60_000))).toBe(false)
  expect(isAlone({})).toBe(false)
  expect(isAlone(learnerAt(49), ['n0', 'n1'])).toBe(false)
})
