/** Judges the history of a `CheckedLoad`, by round and by the mode of each round. */
import type { HistoryChecker, Report } from '../history/checker.ts'
import type { HistoryEvent } from '../history/events.ts'
import type { ReplicaRead } from '../load/read-replicas.ts'
import { messageKey } from '../load/workload.ts'
import { formatNumber } from '../report/text.ts'
import type { RecoveryEvidence } from './recovery.ts'
import {
  allowedLosses,
  boundCheck,
  type GroupFaults,
  type Round,
  roundResults,
  roundsCheck,
  untestedCheck,
} from './round-results.ts'
import { type SendStatistics, sendStatistics } from './send-statistics.ts'
import { availabilityCheck, type Check, judge, resultOf, type Sends, type Verdict } from './verdict.ts'

export interface RunEvidence {
  /** Has been given all `events`. */
  readonly checker: HistoryChecker
  readonly events: () => AsyncIterable<HistoryEvent> | Iterable<HistoryEvent>
  /** When the load ran, on the history's clock. */
  readonly startMs: number
  readonly endMs: number
  readonly bodyBytes: number
  /** One for each broker group into which faults were to be injected. */
  readonly faults: readonly GroupFaults[]
  /** Default: as many as there were. */
  readonly plannedRounds?: number | undefined
  /** The longest time for which a broker group may acknowledge nothing. */
  readonly maxGapMs?: number | undefined
  readonly recovery: RecoveryEvidence
  /** The nodes whose messages were compared. */
  readonly replicas: readonly ReplicaRead[]
  /** Why the topic could not be read to its end. */
  readonly readError: string | null
}

export interface Judgement {
  readonly verdict: Verdict
  /** In the order of `faults`. */
  readonly rounds: readonly Round[]
  /** The acknowledged messages that are missing, whether or not their mode allows it. */
  readonly lost: number
  readonly report: Omit<Report, 'lost'>
  readonly statistics: SendStatistics
}

export async function judgeRun(evidence: RunEvidence): Promise<Judgement> {
  const { checker, events, startMs, endMs, bodyBytes, faults, readError } = evidence
  const isComplete = readError === null
  const { lost, ...report } = checker.report({ isComplete, allowedLosses: allowedLosses(faults, bodyBytes) })
  const statistics = await sendStatistics(events(), { startMs, endMs, lost })
  const read = isComplete ? { lost, storedTwice: checker.storedTwice } : undefined
  const results = await Promise.all(faults.map((group) => roundResults({ ...group, events, startMs, bodyBytes, read })))
  const rounds = results.flatMap((result) => result.rounds)
  const lostElsewhere = results.reduce((count, result) => count - result.lost, lost.length)
  const mayLose = isComplete && rounds.some(({ boundMs }) => boundMs > 0)
  const { before, after } = await sendsOutsideRounds(evidence)
  const verdict = judge({
    ...evidence.recovery,
    report,
    allowedLost: lost.length,
    readError,
    // Sends that failed before the first fault say nothing about the recovery from it.
    sends: { acknowledged: before.acknowledged + after.acknowledged, unacknowledged: after.unacknowledged },
    doubts: faults.flatMap(({ observed }) => observed.stopReason ?? []),
    more: {
      safety: [
        ...(mayLose ? [boundCheck(rounds, lostElsewhere, report.findings), untestedCheck(rounds)] : []),
        replicasCheck(evidence.replicas),
      ],
      recovery: [
        availabilityCheck(
          Object.entries(statistics.downMs).filter(([broker]) => faults.every(({ plan }) => plan.broker !== broker)),
          endMs - startMs,
        ),
        gapCheck(statistics.gaps[0]?.lengthMs, evidence.maxGapMs),
        ...(faults.length === 0
          ? []
          : [beforeCheck(before), roundsCheck(rounds, evidence.plannedRounds ?? rounds.length)]),
      ],
    },
  })
  return { verdict, rounds, lost: lost.length, report, statistics }
}

/**
 * The outcomes of the sends that were not in flight during any round: before the first fault, and after it. Without
 * `faults`, the user may have injected their own at any time, so all sends count as after it.
 */
async function sendsOutsideRounds({ events, faults }: RunEvidence): Promise<Record<'before' | 'after', Sends>> {
  const rounds = faults.flatMap(({ observed }) => observed.rounds)
  const firstMs = faults.length === 0 ? -Infinity : Math.min(...rounds.map(({ startMs }) => startMs))
  const sends = { before: { acknowledged: 0, unacknowledged: 0 }, after: { acknowledged: 0, unacknowledged: 0 } }
  const inFlightSinceMs = new Map<string, number>()
  for await (const event of events()) {
    const { type, atMs } = event
    if (type !== 'sent' && type !== 'acknowledged' && type !== 'failed' && type !== 'indeterminate') continue
    const key = messageKey(event)
    const sentMs = inFlightSinceMs.get(key) ?? atMs
    if (type === 'sent') {
      inFlightSinceMs.set(key, atMs)
      continue
    }
    inFlightSinceMs.delete(key)
    if (rounds.some(({ startMs, endMs }) => sentMs <= endMs && atMs >= startMs)) continue
    sends[atMs < firstMs ? 'before' : 'after'][type === 'acknowledged' ? type : 'unacknowledged'] += 1
  }
  return sends
}

const beforeCheck = ({ acknowledged, unacknowledged }: Sends): Check => ({
  name: 'failed before the first fault',
  found: `${formatNumber(unacknowledged)} of ${formatNumber(acknowledged + unacknowledged)}`,
  result: 'reported',
  meaning: 'sends that were not acknowledged, for example because the machine was busy',
})

const replicasCheck = (replicas: readonly ReplicaRead[]): Check => ({
  name: 'replicas compared',
  found: `${replicas.filter(({ error }) => error === null).length} of ${replicas.length}`,
  result: 'reported',
  meaning: 'registered nodes that returned every message',
})

const gapCheck = (gapMs: number | undefined, maxGapMs: number | undefined): Check => ({
  name: 'longest send gap',
  found: gapMs === undefined ? '–' : `${formatNumber(gapMs)} ms`,
  result: maxGapMs === undefined || gapMs === undefined ? 'reported' : resultOf(gapMs <= maxGapMs),
  meaning: `a broker group acknowledged nothing${maxGapMs === undefined ? '' : ` (limit ${formatNumber(maxGapMs)} ms)`}`,
})
