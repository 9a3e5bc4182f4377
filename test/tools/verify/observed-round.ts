import { present } from '../../../src/lib/assert.ts'
import type { LossStatus } from '../../../src/net/status/loss-status.ts'
import type { ObservedRound } from '../../../src/tools/faults/rounds.ts'
import { statusOf } from '../../support/node-status.ts'

/** The group's clock minus that of the history. */
export const GROUP_AHEAD_MS = 1_000_000

/** A round of one second that went well. */
export const observedRound = (
  fault: ObservedRound['fault'],
  startMs: number,
  lastTerm: number,
  mode: ObservedRound['mode'] = { flush: 'sync', replication: 'sync' },
): ObservedRound => ({
  fault,
  mode,
  startMs,
  struckMs: startMs,
  lastTerm,
  clockOffset: { minMs: GROUP_AHEAD_MS - 5, maxMs: GROUP_AHEAD_MS + 5 },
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

/** A loss of at most a megabyte, at any time of the first minute. */
export function declaredLoss(term: number, isUnclean: boolean): LossStatus {
  const interval = { acknowledgedFromMs: GROUP_AHEAD_MS, acknowledgedUntilMs: GROUP_AHEAD_MS + 60_000 }
  return present(
    statusOf({ losses: JSON.stringify([{ term, maxBytes: 1e6, isUnclean, ...interval }]) }).losses[0],
    'a loss',
  )
}
