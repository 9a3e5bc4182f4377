import { beforeEach, describe, expect, test } from 'vitest'
import { brokerError } from '../../../../src/broker/foundation/common/errors.ts'
import type { Command, Proposals } from '../../../../src/broker/foundation/common/ports.ts'
import { withOffsetFlush } from '../../../../src/broker/foundation/group/leadership-transfer.ts'
import { type OffsetCommits, offsetCommits } from '../../../../src/broker/messaging/consume/offset-commits.ts'
import { fakeDeps } from '../../../support/fake-deps.ts'
import { ManualClock } from '../../../support/manual-clock.ts'
import { trusted } from '../../../../src/broker/foundation/common/commands.ts'
import { testTerms } from '../../../support/tasks.ts'
import type { Lifecycle, TransferListener } from '../../../../src/broker/foundation/api/feature.ts'

let clock: ManualClock
let commits: OffsetCommits
let leadership: { isReady: boolean; term: number }
let listeners: Set<Lifecycle>
let proposed: PromiseWithResolvers<unknown>[]
/** Events, in order. */
let events: string[]

beforeEach(() => {
  clock = new ManualClock()
  proposed = []
  events = []
  leadership = { isReady: true, term: 1 }
  const proposals: Proposals = fakeDeps({
    command: (command: Command) => {
      events.push(`proposed ${JSON.stringify(command.args)}`)
      const outcome = Promise.withResolvers<unknown>()
      proposed.push(outcome)
      return trusted(outcome.promise)
    },
  })
  const { terms } = testTerms({ clock, leadership: fakeDeps(leadership) }, proposals)
  listeners = new Set([terms])
  const listen = <Listener extends Lifecycle>(listener: Listener): Listener => (listeners.add(listener), listener)
  const limits = { periodMs: 200, maxPending: 100 }
  commits = offsetCommits(fakeDeps({ offsets: { get: () => -1 }, terms, listen, clock, limits }))
  setLeadership(true, 1)
})

const transfers: TransferListener = {
  async prepareTransfer(withinMs) {
    for (const listener of listeners) if (listener.prepareTransfer) return listener.prepareTransfer(withinMs)
  },
  transferEnded: () => listeners.forEach((listener) => listener.transferEnded?.()),
}

const offsetOf = (queueId: number, queueOffset: number) => ({ topic: 't', group: 'g', queueId, queueOffset })

const settle = async (): Promise<void> => {
  for (let turn = 0; turn < 10; turn++) await Promise.resolve()
}

const transfer = (): Promise<void> =>
  withOffsetFlush(
    {
      status: () => {
        throw new Error('unexpected call')
      },
      transferLeadership: (to) => {
        events.push(`transfer to ${to}`)
        return Promise.resolve()
      },
    },
    transfers,
  ).transferLeadership('n1')

describe('before a leadership transfer', () => {
  test('flushes pending offsets immediately and delays the transfer until they commit', async () => {
    commits.offer(offsetOf(0, 5))
    clock.advance(1)
    expect(events).toHaveLength(1)
    proposed[0]?.resolve(undefined)
    await settle()
    commits.offer(offsetOf(0, 6))
    const transferred = transfer()
    await settle()
    expect(events).toHaveLength(2)
    expect(events[1]).toContain('6')
    proposed[1]?.resolve(undefined)
    await transferred
    expect(events[2]).toBe('transfer to n1')
  })

  test('waits for an in-flight command, then flushes later offsets in a second one', async () => {
    commits.offer(offsetOf(0, 5))
    clock.advance(1)
    commits.offer(offsetOf(0, 6))
    const transferred = transfer()
    await settle()
    expect(proposed).toHaveLength(1)
    proposed[0]?.resolve(undefined)
    await settle()
    expect(proposed).toHaveLength(2)
    proposed[1]?.resolve(undefined)
    await transferred
    expect(events.at(-1)).toBe('transfer to n1')
  })

  test('rejects new commits during the transfer', async () => {
    const transferred = transfer()
    expect(() => commits.offer(offsetOf(0, 7))).toThrow('leadership transfer')
    expect(() => commits.commit(offsetOf(0, 7))).toThrow('leadership transfer')
    await transferred
    commits.offer(offsetOf(0, 7))
    expect(commits.pending('t', 'g', 0)).toBe(7)
  })

  test('delays the transfer by at most 200 ms if the commit stalls', async () => {
    commits.offer(offsetOf(0, 5))
    const transferred = transfer()
    await settle()
    clock.advance(199)
    await settle()
    expect(events).toHaveLength(1)
    clock.advance(1)
    await transferred
    expect(events[1]).toBe('transfer to n1')
  })

  test('resumes committing after a failed transfer', async () => {
    commits.offer(offsetOf(0, 5))
    const prepared = transfers.prepareTransfer(200)
    await settle()
    proposed[0]?.reject(brokerError('BROKER_BUSY', 'busy'))
    await prepared
    transfers.transferEnded()
    clock.advance(200)
    expect(proposed).toHaveLength(2)
    expect(commits.pending('t', 'g', 0)).toBe(5)
  })
})

function setLeadership(isReady: boolean, term: number): void {
  Object.assign(leadership, { isReady, term })
  for (const listener of listeners) listener.roleChanged?.()
}

describe('after a leadership change', () => {
  test('discards pending offsets, because another leader may have newer ones', async () => {
    commits.offer(offsetOf(0, 5))
    clock.advance(1)
    const errors: (string | undefined)[] = []
    commits.commit(offsetOf(1, 7), (error) => errors.push(error?.message))
    setLeadership(false, 2)
    expect(errors).toEqual(['leadership changed before the offset was committed'])
    // The in-flight command has an unknown outcome.
    proposed[0]?.reject(brokerError('BROKER_OUTCOME_UNKNOWN', 'timed out waiting for a quorum'))
    await settle()
    clock.advance(1_000)
    await settle()
    expect(events).toHaveLength(1)
    setLeadership(true, 3)
    expect(commits.pending('t', 'g', 0)).toBeUndefined()
    commits.offer(offsetOf(0, 9))
    clock.advance(1_000)
    expect(events).toHaveLength(2)
  })
})

test("one owner's pending offsets and waiting requests leave room for those of others", () => {
  const commit = (owner: string, queueId: number) => () =>
    commits.commit({ ...offsetOf(queueId, 1), group: owner, owner }, () => {})
  for (let queueId = 0; queueId < 200; queueId++) commits.offer({ ...offsetOf(queueId, 1), group: 'a', owner: 'a' })
  expect(commit('a', 200)).toThrow('too many pending offset commits')
  for (let n = 0; n < 80; n++) commit('a', 0)()
  expect(commit('a', 0)).toThrow('too many requests are waiting')
  commit('b', 0)()
  commits.forget((_topic, group) => group === 'a')
  commits.offer({ ...offsetOf(200, 1), group: 'a', owner: 'a' })
  expect([commits.pending('t', 'b', 0), commits.pending('t', 'a', 200)]).toEqual([1, 1])
})

test('a commit for which a request waits follows the command in flight, without waiting for the period', async () => {
  const done: number[] = []
  const commit = (queueId: number): void => commits.commit(offsetOf(queueId, 1), () => done.push(queueId))
  commit(0)
  clock.advance(0)
  commit(1)
  commit(2)
  clock.advance(0)
  expect([proposed.length, done]).toEqual([1, []])
  proposed[0]?.resolve(undefined)
  await settle()
  clock.advance(0)
  expect([proposed.length, done]).toEqual([2, [0]])
  proposed[1]?.resolve(undefined)
  await settle()
  commits.offer(offsetOf(3, 1))
  clock.advance(199)
  expect([proposed.length, done]).toEqual([2, [0, 1, 2]])
  clock.advance(1)
  expect(proposed).toHaveLength(3)
})
