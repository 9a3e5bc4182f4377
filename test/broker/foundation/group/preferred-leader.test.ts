import { describe, expect, test } from 'vitest'
import { betterLeader, PreferredLeader } from '../../../../src/broker/foundation/group/preferred-leader.ts'
import { silentLog } from '../../../../src/lib/log.ts'
import { fakeDeps } from '../../../support/fake-deps.ts'
import { ManualClock } from '../../../support/manual-clock.ts'
import { leaderStatus } from '../../../support/replica-status.ts'
import { brokerError } from '../../../../src/broker/foundation/common/errors.ts'
import { testTasks } from '../../../support/tasks.ts'

const members = { voters: ['n0', 'n1', 'n2'], outgoing: [], learners: [] }

const fitnessOf = (...fit: string[]) => ({ isFit: (id: string) => fit.includes(id), isChosenLeader: false })

describe('a preferred leader', () => {
  test.each([
    ['the first fit voter in the list', 'n2', ['n0', 'n1'], ['n0', 'n1'], 'n0'],
    ['the next one if the first is unfit', 'n2', ['n0', 'n1'], ['n1'], 'n1'],
    ['never a learner', 'n2', ['n3'], ['n3'], undefined],
    ['never ranked below the leader', 'n0', ['n0', 'n1'], ['n1', 'n2'], undefined],
    ['nobody without a list', 'n0', [], ['n1', 'n2'], undefined],
  ])('is %s', (_name, ownId, preferred, fit, expected) => {
    expect(betterLeader(fakeDeps({ ownId, preferred, fitness: fitnessOf(...fit) }), members.voters)).toBe(expected)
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
    const leader = new PreferredLeader(
      fakeDeps({
        tasks: testTasks({ clock }),
        ownId: 'n1',
        preferred: ['n0'],
        fitness: fitnessOf('n0'),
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
      }),
    )
    for (let second = 0; second < 20; second++) {
      clock.advance(1_000)
      for (let turn = 0; turn < 5; turn++) await Promise.resolve()
    }
    expect(attemptsMs).toEqual(expectedMs)
    leader.close()
  })
})

const status = leaderStatus({ id: 'n1', members })
