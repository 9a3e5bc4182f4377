/**
 * Derives the interval in which the messages that an election lost were acknowledged
 * (docs/internals/replication.md).
 */
import type { CommitLog } from '../../../store/index.ts'
import type { LossInterval } from '../metadata/losses.ts'
import { CLOCK_TOLERANCE_MS } from '../peers/group-clock.ts'

/** What a new leader knows when it becomes ready. */
export interface Election {
  readonly log: CommitLog
  /** The last term with a declaration. The leaders after it may have failed before they could declare their losses. */
  readonly declaredTerm: number
  /** After an offline recovery, the last entry that is known to be committed and intact. Otherwise Infinity. */
  readonly intactIndex: number
  /** For how much longer a former leader may acknowledge messages. */
  readonly leaseMs: number
  readonly nowMs: number
}

/**
 * Every lost entry was appended after the last surviving entry of `declaredTerm`: either that term's leader appended it
 * later, or a leader that was elected with that entry did. A message is acknowledged after it is appended, so the time
 * of that entry starts the interval.
 *
 * The interval is unknown if that entry is deleted or corrupt, or if its time lies in the future, because the group's
 * clock has then been set back by an unknown amount.
 */
export function lossIntervalOf({ log, declaredTerm, intactIndex, leaseMs, nowMs }: Election): LossInterval {
  const { start, runs } = log.state()
  if (start.term > declaredTerm) return {}
  const survivor = runs.findLast(({ term }) => term <= declaredTerm)?.last ?? start.index
  const survivorMs = log.timestampAt(Math.max(1, Math.min(survivor, intactIndex)))
  if (survivorMs === undefined) return {}
  // Each leader uses its own clock, which may differ this much from the group's.
  const fromMs = survivorMs - CLOCK_TOLERANCE_MS
  const electedMs = Math.ceil(nowMs) + CLOCK_TOLERANCE_MS
  return fromMs > electedMs ? {} : { acknowledgedFromMs: fromMs, acknowledgedUntilMs: electedMs + leaseMs }
}
