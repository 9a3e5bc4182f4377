/** Derives the downtime and data loss of each fault from the recorded history. */
import type { Gap } from '../load/gap.ts'
import type { HistoryEvent } from '../load/history.ts'
import type { MessageName } from '../load/workload.ts'
import { type DeclaredLoss, type FaultOutcome, TIMELINE } from './results.ts'

export interface FaultSeen {
  /** The time of the fault on the history's clock. */
  readonly atMs: number
  /** The longest gap between acknowledgements from the fault until recovery. */
  readonly gap: Gap
  readonly declared: readonly DeclaredLoss[]
}

export interface OutcomesDeps {
  readonly events: readonly HistoryEvent[]
  /** Messages that were acknowledged but not found by the final read. */
  readonly lost: readonly MessageName[]
  /** In chronological order. */
  readonly faults: readonly FaultSeen[]
  /** The mode may lose messages acknowledged within this time before a fault. */
  readonly windowMs: number
}

/**
 * Attributes each lost message to the first fault after its acknowledgement. Acknowledgements that were in flight can
 * arrive just after a fault, so the cutoff is the start of the gap.
 */
export function outcomesOf({ events, lost, faults, windowMs }: OutcomesDeps): readonly FaultOutcome[] {
  const missing = new Set(lost.map(nameOf))
  const acks = events.flatMap((event) =>
    event.type === 'acknowledged' ? [{ atMs: event.atMs, isLost: missing.has(nameOf(event)) }] : [],
  )
  return faults.map((fault, at) => {
    const { atMs, gap, declared } = fault
    const until = lastBefore(fault)
    const before = faults[at - 1]
    const from = before === undefined ? -Infinity : lastBefore(before)
    const own = acks.filter((ack) => ack.atMs > from && ack.atMs <= until)
    const gone = own.filter(({ isLost }) => isLost)
    return {
      gapMs: Math.round(gap.lengthMs),
      acknowledged: own.length,
      lost: gone.length,
      oldestLostMs: gone.reduce((oldest, ack) => Math.max(oldest, atMs - ack.atMs), 0),
      atRisk: own.filter((ack) => atMs - ack.atMs <= windowMs).length,
      declared,
      timeline: timelineOf(
        acks.map((ack) => ack.atMs - atMs),
        (faults[at + 1]?.atMs ?? Infinity) - atMs,
      ),
    }
  })
}

/** Counts lost messages that were acknowledged after the last fault and so cannot be attributed to one. */
export function unexplained({ events, lost, faults }: Omit<OutcomesDeps, 'windowMs'>): number {
  const last = faults.at(-1)
  const from = last === undefined ? -Infinity : lastBefore(last)
  const missing = new Set(lost.map(nameOf))
  return events.filter((event) => event.type === 'acknowledged' && event.atMs > from && missing.has(nameOf(event)))
    .length
}

const lastBefore = ({ atMs, gap }: FaultSeen): number => Math.max(atMs, gap.startMs)

function timelineOf(times: readonly number[], nextMs: number): readonly number[] {
  const { fromMs, toMs, stepMs } = TIMELINE
  const counts = Array.from({ length: Math.floor((Math.min(toMs, nextMs) - fromMs) / stepMs) }, () => 0)
  for (const time of times) {
    const slot = Math.floor((time - fromMs) / stepMs)
    const count = counts[slot]
    if (count !== undefined) counts[slot] = count + 1
  }
  return counts
}

const nameOf = ({ producer, sequence }: MessageName): string => `${producer}/${sequence}`
