import { describe, expect, test } from 'vitest'
import { betterLeader, PreferredLeader } from '../../../../src/broker/foundation/group/preferred-leader.ts'
import { silentLog } from '../../../../src/lib/log.ts'
import { ManualClock } from '../../../support/manual-clock.ts'
import { leaderStatus } from '../../../support/replica-status.ts'
import { brokerError } from '../../../../src/broker/foundation/common/errors.ts'
import { testTasks } from '../../../support/tasks.ts'

const follower = {
  match: 9,
  next: 10,
  state: 'replicate',
  isSynced: true,
  lagEntries: 0,
  lastContactMs: 10,
  isDisconnected: false,
  isHealthy: true,
} as const
const members = { voters: ['n0', 'n1', 'n2'], outgoing: [], learners: [] }

const better = (
  options: Parameters<typeof betterLeader>[0],
  status: Partial<Parameters<typeof betterLeader>[1]>,
): string | undefined => betterLeader(options, { progress: {}, members, contactTimeoutMs: 500, ...status })

describe('a preferred leader', () => {
  test('is the first caught-up member in the list', () => {
    expect(better({ ownId: 'n2', preferred: ['n0', 'n1'] }, { progress: { n0: follower, n1: follower } })).toBe('n0')
  })

  test('is skipped if it lags, is unreachable, is in initial sync, has a slow disk or is not a voter', () => {
    for (const bad of [{ lagEntries: 100_000 }, { lastContactMs: 2_000 }, { isSynced: false }, { isHealthy: false }]) {
      const progress = { n0: { ...follower, ...bad }, n1: follower }
      expect(better({ ownId: 'n2', preferred: ['n0', 'n1'] }, { progress })).toBe('n1')
    }
    const others = { ...members, voters: ['n1', 'n2'], learners: ['n0'] }
    expect(better({ ownId: 'n2', preferred: ['n0'] }, { progress: { n0: follower }, members: others })).toBeUndefined()
  })

  test('is not considered unreachable between heartbeats, however long the interval', () => {
    const progress = { n0: { ...follower, lastContactMs: 900 } }
    expect(better({ ownId: 'n2', preferred: ['n0'] }, { progress, contactTimeoutMs: 2_000 })).toBe('n0')
  })

  test('is not chosen if no higher-ranked member can lead', () => {
    const progress = { n1: follower, n2: follower }
    expect(better({ ownId: 'n0', preferred: ['n0', 'n1'] }, { progress })).toBeUndefined()
    expect(better({ ownId: 'n0', preferred: [] }, { progress })).toBeUndefined()
  })

  test.each([
    [
      'fails to take over',
      () => Promise.reject(brokerError('BROKER_BUSY', 'transfer failed')),
      [1_000, 3_000, 7_000, 15_000],
    ],
    ['immediately returns leadership', () => Promise.resolve(), [1_000, 4_000, 9_000, 18_000]],
  ])('that %s is retried with exponential backoff', async (_name, transfer, expectedMs) => {
    const clock = new ManualClock()
    const attemptsMs: number[] = []
    const leader = new PreferredLeader({
      tasks: testTasks({ clock }),
      ownId: 'n1',
      preferred: ['n0'],
      leadership: { isReady: true },
      replica: {
        status: () => status,
        transferLeadership() {
          attemptsMs.push(clock.monotonicMs())
          return transfer()
        },
      },
      clock,
      log: silentLog,
    })
    for (let second = 0; second < 20; second++) {
      clock.advance(1_000)
      for (let turn = 0; turn < 5; turn++) await Promise.resolve()
    }
    expect(attemptsMs).toEqual(expectedMs)
    leader.close()
  })
})

const status = leaderStatus({ id: 'n1', members, progress: { n0: follower } })
