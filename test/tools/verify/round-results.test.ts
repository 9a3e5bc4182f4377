import { expect, test } from 'vitest'
import type { FaultPlan } from '../../../src/tools/faults/plan.ts'
import type { HistoryEvent } from '../../../src/tools/history/events.ts'
import { allowedLoss, boundCheck, roundResults } from '../../../src/tools/verify/round-results.ts'
import { observedRound as round } from './observed-round.ts'

const limits = { maxUnflushedMs: 500, maxUnflushedBytes: 1e6, maxUnreplicatedMs: 200, maxUnreplicatedBytes: 1e6 }
const plan: FaultPlan = {
  broker: 'a',
  faults: ['kill-leader'],
  simulated: ['power-loss'],
  size: 3,
  mode: { flush: 'sync', replication: 'async' },
  limits,
  lines: [],
}
const observed = {
  rounds: [round('kill-leader', 2_000, 2), round('kill-follower', 5_000, 2)],
  declared: [
    { term: 2, maxBytes: 1e6, isUnclean: false, acknowledgedFromMs: null, acknowledgedUntilMs: null, found: null },
  ],
  stopReason: null,
}

/** The results of a history in which the messages that `broker` acknowledged at `times` are lost. */
function resultsOf(times: readonly number[], broker = 'a', run = { plan, observed }) {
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
  return roundResults({ ...run, events: () => events, startMs: 0, read })
}

async function lostAt(...args: Parameters<typeof resultsOf>): Promise<string> {
  const { rounds, lostElsewhere } = await resultsOf(...args)
  return boundCheck(rounds, lostElsewhere).found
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
  const run = {
    plan: { ...plan, mode: { flush: 'async', replication: 'sync' } } as const,
    observed: {
      rounds: [round('kill-leader', 2_000, 2), round('power-loss', 5_000, 3)],
      declared: [
        { term: 3, maxBytes: 1e6, isUnclean: true, acknowledgedFromMs: null, acknowledgedUntilMs: null, found: null },
      ],
      stopReason: null,
    },
  }
  expect(allowedLoss(run.plan, run.observed)).toMatchObject({ includesCommitted: true })
  expect(await lostAt([1_990], 'a', run)).toBe('round 1 lost 1')
  expect((await resultsOf([4_700, 4_990], 'a', run)).rounds).toMatchObject([
    { lost: 0, oldestLostMs: 0, boundMs: 0, declared: [], isSimulated: false },
    { lost: 2, oldestLostMs: 300, boundMs: 500, declared: [{ term: 3 }], isSimulated: true, excess: null },
  ])
})

test('allows a loss only with async replication', () => {
  expect(allowedLoss(plan, observed)).toBeDefined()
  expect(allowedLoss({ ...plan, mode: { flush: 'async', replication: 'sync' } }, observed)).toBeUndefined()
  expect(allowedLoss({ ...plan, mode: null }, observed)).toBeUndefined()
})
