/** Derives the downtime and data loss of each fault from the recorded history. */
import type { Gap } from '../load/gap.ts'
import type { HistoryEvent, MessageId } from '../history/events.ts'
import { type ReportedLoss, type FaultOutcome, TIMELINE } from './results.ts'

export interface ObservedFault {
  /** The time of the fault on the history's clock. */
  readonly atMs: number
  /** The longest gap between acknowledgements from the fault until recovery. */
  readonly gap: Gap
  readonly declared: readonly ReportedLoss[]
}

export interface OutcomesDeps {
  readonly events: readonly HistoryEvent[]
  /** Messages that were acknowledged but not found by the final read. */
  readonly lost: readonly MessageId[]
  /** In chronological order. */
  readonly faults: readonly ObservedFault[]
}

/**
 * Attributes each lost message to the first fault after its acknowledgement. Acknowledgements that were in flight can
 * arrive just after a fault, so the cutoff is the start of the gap.
 */
export function faultOutcomes({ events, lost, faults }: OutcomesDeps): readonly FaultOutcome[] {
  const missing = new Set(lost.map(messageKey))
  const acks = events.flatMap((event) =>
    event.type === 'acknowledged' ? [{ atMs: event.atMs, isLost: missing.has(messageKey(event)) }] : [],
  )
  return faults.map((fault, index) => {
    const { atMs, gap, declared } = fault
    const until = cutoffMs(fault)
    const previous = faults[index - 1]
    const from = previous === undefined ? -Infinity : cutoffMs(previous)
    const faultAcks = acks.filter((ack) => ack.atMs > from && ack.atMs <= until)
    const lostAcks = faultAcks.filter(({ isLost }) => isLost)
    return {
      gapMs: Math.round(gap.lengthMs),
      acknowledged: faultAcks.length,
      lost: lostAcks.length,
      oldestLostMs: lostAcks.reduce((oldest, ack) => Math.max(oldest, atMs - ack.atMs), 0),
      declared,
      timeline: buildTimeline(
        acks.map((ack) => ack.atMs - atMs),
        (faults[index + 1]?.atMs ?? Infinity) - atMs,
      ),
    }
  })
}

/** Counts lost messages that were acknowledged after the last fault and so cannot be attributed to one. */
export function unattributedLosses({ events, lost, faults }: OutcomesDeps): number {
  const last = faults.at(-1)
  const from = last === undefined ? -Infinity : cutoffMs(last)
  const missing = new Set(lost.map(messageKey))
  return events.filter((event) => event.type === 'acknowledged' && event.atMs > from && missing.has(messageKey(event)))
    .length
}

const cutoffMs = ({ atMs, gap }: ObservedFault): number => Math.max(atMs, gap.startMs)

function buildTimeline(times: readonly number[], nextMs: number): readonly number[] {
  const { fromMs, toMs, stepMs } = TIMELINE
  const counts = Array.from({ length: Math.floor((Math.min(toMs, nextMs) - fromMs) / stepMs) }, () => 0)
  for (const time of times) {
    const slot = Math.floor((time - fromMs) / stepMs)
    const count = counts[slot]
    if (count !== undefined) counts[slot] = count + 1
  }
  return counts
}

const messageKey = ({ producer, sequence }: MessageId): string => `${producer}/${sequence}`
