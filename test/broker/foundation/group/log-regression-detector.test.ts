import { expect, test } from 'vitest'
import { LogRegressionDetector } from '../../../../src/broker/foundation/group/log-regression-detector.ts'
import type { FollowerStatus } from '../../../../src/raft/core/status.ts'
import { RecordedLog } from '../../../support/recorded-log.ts'

const followerAt = (match: number, isSynced = true): FollowerStatus => {
  const follower = { next: match + 1, state: 'replicate', lagEntries: 0, lastContactMs: 10 } as const
  return { ...follower, match, isSynced, isDisconnected: false, isHealthy: true }
}

test('warns once when a member’s match index decreases, as after restoring an old backup', () => {
  const log = new RecordedLog()
  const detector = new LogRegressionDetector({ log })
  const check = (term: number, n1: FollowerStatus | undefined): readonly unknown[] => {
    detector.check({ term, progress: n1 === undefined ? {} : { n1, n2: followerAt(500) } })
    return log.warnings.splice(0).map(({ fields }) => fields)
  }
  expect([check(3, followerAt(900)), check(3, followerAt(950))]).toEqual([[], []])
  // After a restart, the member has not reported its position yet.
  expect([check(3, followerAt(0)), check(3, followerAt(950))]).toEqual([[], []])
  expect([check(3, followerAt(0)), check(3, followerAt(100))]).toEqual([
    [],
    [{ member: 'n1', previousMatchIndex: 950, matchIndex: 100 }],
  ])
  expect([check(3, followerAt(700)), check(3, followerAt(960))]).toEqual([[], []])
  // A member that lost its disk is in initial sync.
  expect([check(3, followerAt(10, false)), check(3, followerAt(20))]).toEqual([[], []])
  // Another leader may truncate uncommitted entries, so a new term resets the baseline.
  expect([
    check(3, followerAt(990)),
    check(5, followerAt(970)),
    check(6, undefined),
    check(7, followerAt(960)),
  ]).toEqual([[], [], [], []])
})
