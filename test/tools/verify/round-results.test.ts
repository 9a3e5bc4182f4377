import { expect, test } from 'vitest'
import type { FaultPlan } from '../../../src/tools/faults/plan.ts'
import type { ObservedRound } from '../../../src/tools/faults/rounds.ts'
import type { HistoryEvent } from '../../../src/tools/history/events.ts'
import { allowedLoss, boundCheck, roundResults } from '../../../src/tools/verify/round-results.ts'

const limits = { maxUnflushedMs: 500, maxUnflushedBytes: 1e6, maxUnreplicatedMs: 200, maxUnreplicatedBytes: 1e6 }
const plan: FaultPlan = {
  broker: 'a',
  faults: ['kill-leader'],
  size: 3,
  mode: { flush: 'sync', replication: 'async' },
  limits,
  lines: [],
}
const round = (fault: ObservedRound['fault'], startMs: number, lastTerm: number): ObservedRound => ({
  fault,
  startMs,
  lastTerm,
  endMs: startMs + 1_000,
  nodes: ['n0'],
  newLeader: null,
  electionMs: null,
  sendGapMs: 0,
  deliveryGapMs: 0,
  recoveryMs: 0,
  acknowledged: 0,
  unacknowledged: 0,
  problem: null,
})
const observed = {
  rounds: [round('kill-leader', 2_000, 2), round('kill-follower', 5_000, 2)],
  declared: [{ term: 2, maxBytes: 1e6, isUnclean: false, found: null }],
  stopReason: null,
}

/** The check of a history in which the messages that `broker` acknowledged at `times` are lost. */
async function lostAt(times: readonly number[], broker = 'a'): Promise<string> {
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
  const { rounds, lostElsewhere } = await roundResults({ plan, observed, events: () => events, startMs: 0, read })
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

test('allows a loss only with async replication', () => {
  expect(allowedLoss(plan, observed)).toBeDefined()
  expect(allowedLoss({ ...plan, mode: { flush: 'async', replication: 'sync' } }, observed)).toBeUndefined()
  expect(allowedLoss({ ...plan, mode: null }, observed)).toBeUndefined()
})
