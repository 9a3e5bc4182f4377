import { expect, test } from 'vitest'
import { LogRegressionDetector } from '../../../src/broker/cluster/log-regression-detector.ts'
import type { FollowerStatus } from '../../../src/raft/core/status.ts'
import { RecordedLog } from '../../support/recorded-log.ts'

const holds = (match: number, filled = true): FollowerStatus => {
  const follower = { next: match + 1, state: 'replicate', lagEntries: 0, lastContactMs: 10 } as const
  return { ...follower, match, filled, isLost: false, isDiskGood: true }
}

test('warns once when a member’s match index decreases, as after restoring an old backup', () => {
  const log = new RecordedLog()
  const forgetful = new LogRegressionDetector({ log })
  const look = (term: number, n1: FollowerStatus | undefined): readonly unknown[] => {
    forgetful.look({ term, progress: n1 === undefined ? {} : { n1, n2: holds(500) } })
    return log.warnings.splice(0).map(({ fields }) => fields)
  }
  expect([look(3, holds(900)), look(3, holds(950))]).toEqual([[], []])
  // After a restart, the member has not reported its position yet.
  expect([look(3, holds(0)), look(3, holds(950))]).toEqual([[], []])
  expect([look(3, holds(0)), look(3, holds(100))]).toEqual([
    [],
    [{ member: 'n1', previousMatchIndex: 950, matchIndex: 100 }],
  ])
  expect([look(3, holds(700)), look(3, holds(960))]).toEqual([[], []])
  // A member that lost its disk is in initial sync.
  expect([look(3, holds(10, false)), look(3, holds(20))]).toEqual([[], []])
  // Another leader may truncate uncommitted entries, so a new term resets the baseline.
  expect([look(3, holds(990)), look(5, holds(970)), look(6, undefined), look(7, holds(960))]).toEqual([[], [], [], []])
})
