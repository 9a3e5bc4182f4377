import { expect, test } from 'vitest'
import type { ObservedRound } from '../../../src/tools/faults/rounds.ts'
import type { HistoryEvent } from '../../../src/tools/history/events.ts'
import { allowedLosses, boundCheck, type GroupFaults, roundResults } from '../../../src/tools/verify/round-results.ts'
import { declaredLoss, observedRound as round } from './observed-round.ts'

const limits = { maxUnflushedMs: 500, maxUnflushedBytes: 1e6, maxUnreplicatedMs: 200, maxUnreplicatedBytes: 1e6 }
const plan = { broker: 'a', simulated: ['power-loss'], limits } as const
const ASYNC_REPLICATION = { flush: 'sync', replication: 'async' } as const
const ASYNC_FLUSH = { flush: 'async', replication: 'sync' } as const

/** The group declares a loss in each of `terms`. */
const runOf = (rounds: readonly ObservedRound[], terms: readonly number[], isUnclean = false): GroupFaults => ({
  plan,
  observed: { rounds, declared: terms.map((term) => declaredLoss(term, isUnclean)), stopReason: null },
})
const kills = runOf(
  [round('kill-leader', 2_000, 2, ASYNC_REPLICATION), round('kill-follower', 5_000, 2, ASYNC_REPLICATION)],
  [2],
)

/** The results of a history in which the messages that `broker` acknowledged at `times` are lost. */
function resultsOf(times: readonly number[], broker = 'a', run = kills) {
  const lost = times.map((sequence) => ({ producer: 0, sequence }))
  const events = lost.map(
    (id): HistoryEvent => ({
      ...id,
      type: 'acknowledged',
      atMs: id.sequence,
      queue: `T@${broker}@0`,
      queueOffset: id.sequence,
      mayBeDuplicate: false,
    }),
  )
  const read = { lost, storedTwice: [] }
  return roundResults({ ...run, events: () => events, startMs: 0, bodyBytes: 128, read })
}

async function lostAt(...args: Parameters<typeof resultsOf>): Promise<string> {
  const { rounds, lost } = await resultsOf(...args)
  return boundCheck(rounds, args[0].length - lost, []).found
}

test("holds each round's loss to the group's own bound", async () => {
  expect(await lostAt([1_850, 1_990])).toBe('0')
  expect(await lostAt([1_700, 1_990])).toBe('round 1 lost 290 ms of acknowledgements, more than 200')
})

test('excuses no loss without an election in the group', async () => {
  expect(await lostAt([4_990])).toBe('round 2 lost 1')
  expect(await lostAt([7_000])).toBe('1 lost without a fault in their group')
  expect(await lostAt([1_990], 'b')).toBe('1 lost without a fault in their group')
})

test('with async flush, excuses a loss only in the round of a power loss', async () => {
  const run = runOf(
    [round('kill-leader', 2_000, 2, ASYNC_FLUSH), round('power-loss', 5_000, 3, ASYNC_FLUSH)],
    [3],
    true,
  )
  expect(allowedLosses([run], 128)).toMatchObject([{ includesCommitted: false }])
  const beforeUpgrade = runOf([{ ...round('power-loss', 5_000, 3, ASYNC_FLUSH), commitsUnflushed: true }], [3], true)
  expect(allowedLosses([beforeUpgrade], 128)).toMatchObject([{ includesCommitted: true }])
  expect(await lostAt([1_990], 'a', run)).toBe('round 1 lost 1')
  expect((await resultsOf([4_700, 4_990], 'a', run)).rounds).toMatchObject([
    { lost: 0, oldestLostMs: 0, boundMs: 0, declared: [], isSimulated: false },
    { lost: 2, oldestLostMs: 300, boundMs: 500, declared: [{ term: 3 }], isSimulated: true, excess: null },
  ])
})

const allowedIn = (mode: ObservedRound['mode']) => allowedLosses([runOf([round('kill-leader', 0, 2, mode)], [2])], 128)

test('allows a loss in a failover only with async replication', () => {
  expect(allowedIn(ASYNC_REPLICATION)).toHaveLength(1)
  expect([allowedIn(ASYNC_FLUSH), allowedIn(null)]).toEqual([[], []])
})

test('judges each round by its own mode', async () => {
  const run = runOf([round('kill-leader', 2_000, 2, ASYNC_REPLICATION), round('kill-leader', 5_000, 3)], [2, 3])
  expect(await lostAt([1_990], 'a', run)).toBe('0')
  expect(await lostAt([4_990], 'a', run)).toBe('round 2 lost 1')
})

test('judges overlapping faults together, because the later one may elect the leader for both', async () => {
  const run = runOf([round('isolate-leader', 2_000, 1, ASYNC_REPLICATION), round('kill-follower', 2_500, 2)], [2])
  const shared = { lost: 1, overlapping: 2, boundMs: 200, excess: null }
  expect((await resultsOf([2_100], 'a', run)).rounds).toMatchObject([shared, shared])
})

test('a fault that should have lost messages in its mode, and lost none, is not tested', async () => {
  const run = runOf(
    [
      round('kill-lagging', 2_000, 2, ASYNC_REPLICATION),
      round('kill-lagging', 4_000, 3, ASYNC_REPLICATION),
      round('kill-lagging', 6_000, 4, ASYNC_FLUSH),
      round('power-loss', 8_000, 5, ASYNC_FLUSH),
    ],
    [2, 3],
  )
  const { rounds } = await resultsOf([2_100], 'a', run)
  expect(rounds.map(({ isTested }) => isTested)).toEqual([true, false, true, false])
})

test('a declared loss ends with its round, and one without an interval excuses nothing', () => {
  const run = runOf(
    [round('kill-leader', 2_000, 2, ASYNC_REPLICATION), round('kill-leader', 5_000, 3, ASYNC_REPLICATION)],
    [2, 3],
  )
  expect(allowedLosses([run], 128)).toMatchObject([{ untilMs: 3_000 }, { fromMs: 2_800, untilMs: 6_000 }])
  const declared = [{ ...declaredLoss(2, false), acknowledgedFromMs: null, acknowledgedUntilMs: null }]
  expect(allowedLosses([{ plan, observed: { ...run.observed, declared } }], 128)).toEqual([])
})
