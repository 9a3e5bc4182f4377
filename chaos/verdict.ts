/** Verifies a run from its history, the final read and the nodes' logs. */
import { systemClock } from '../src/lib/clock.ts'
import type { LossStatus } from '../src/net/status/loss-status.ts'
import { type AllowedLoss, allowedLossOf } from '../src/tools/history/allowed-losses.ts'
import { checkHistory, type Report } from '../src/tools/history/checker.ts'
import type { HistoryEvent } from '../src/tools/history/events.ts'
import { readHistory } from '../src/tools/load/history.ts'
import { BODY_BYTES } from '../src/tools/load/recorded-load.ts'
import { differences, mostUpToDate, receivedBy, type ReplicaLog } from './replica-logs.ts'
import {
  beyondBound,
  lossBound,
  roundLosses,
  type RoundLoss,
  type RoundBoundary,
} from '../src/tools/verify/round-losses.ts'
import type { Mode, Scenario } from './scenario.ts'
import type { WorkloadName } from './traffic.ts'

/** Whether a kill also discards unsynced writes. */
export const isPowerLoss = ({ discardUnsynced = false }: Pick<Scenario, 'discardUnsynced'>): boolean => discardUnsynced

/** The nodes run on this machine, whose wall clock may drift against its monotonic one during a run. */
const CLOCK_DRIFT_MS = 10

export interface Verdict {
  readonly reasons: readonly string[]
  readonly report: Report
  /** Per round. */
  readonly losses: readonly RoundLoss[]
}

/** What decides which messages a run may have lost. */
export interface LossEvidence {
  readonly scenario: Pick<Scenario, 'discardUnsynced'>
  readonly mode: Mode
  /** Including an aborted one. */
  readonly rounds: readonly (RoundBoundary & { readonly endMs: number })[]
  /** The losses that the group declared. */
  readonly declared: readonly LossStatus[]
}

/** Whether the run may lose the flush window. */
export const mayBeUnclean = ({ scenario, mode }: Pick<LossEvidence, 'scenario' | 'mode'>): boolean =>
  isPowerLoss(scenario) && mode.flush === 'async'

/** The wall-clock time at which the monotonic clock read 0. */
export const monotonicOriginMs = (): number => systemClock.nowMs() - systemClock.monotonicMs()

/** The declared losses that the mode allows, on the monotonic clock. Each is confined to the round of its election. */
export function allowedLosses(evidence: LossEvidence, bodyBytes: number): AllowedLoss[] {
  const { scenario, mode, rounds, declared } = evidence
  const boundMs = lossBound(mode, isPowerLoss(scenario)).ms
  const translation = { bodyBytes, originMs: monotonicOriginMs(), skewMs: CLOCK_DRIFT_MS, mayLackCommitted: false }
  const afterRounds = { startMs: rounds.at(-1)?.endMs ?? 0, endMs: systemClock.monotonicMs() }
  return (boundMs === 0 ? [] : declared).flatMap((loss) => {
    const { startMs, endMs } = rounds.find(({ lastTerm }) => lastTerm >= loss.term) ?? afterRounds
    const within = { fromMs: startMs - boundMs, untilMs: endMs + boundMs }
    return allowedLossOf(loss, { within, ...translation })
  })
}

export async function verify(
  deps: LossEvidence & {
    readonly scenario: Pick<Scenario, 'skipsLogs' | 'deletesOldMessages' | 'acknowledgesAll'>
    readonly workload: WorkloadName
    readonly historyPath: string
    readonly run: string
    /** Of the stopped nodes that were not removed. */
    readonly logs: readonly ReplicaLog[]
    /** False if the run was aborted before the final read and the convergence of the logs. */
    readonly isRead: boolean
  },
): Promise<Verdict> {
  const { scenario, workload, mode, historyPath, run, logs, isRead, rounds, declared } = deps
  // The logs of an aborted run may differ, but the most up-to-date one has every committed entry (Raft §5.4.1).
  const compared = isRead ? (scenario.skipsLogs === true ? [] : logs) : mostUpToDate(logs)
  const histories = isRead ? [historyPath, `${historyPath}.consumer`] : [historyPath]
  const bound = lossBound(mode, isPowerLoss(scenario))
  const report = await checkHistory(everything({ histories, logs: compared, run }), {
    isComplete: true,
    isDrained: isRead,
    isDense: isPowerLoss(scenario),
    isIdempotent: workload === 'own',
    hasRetention: scenario.deletesOldMessages === true || (!isRead && scenario.skipsLogs === true),
    allowedLosses: allowedLosses(deps, BODY_BYTES),
  })
  const losses = await roundLosses({ events: readHistory(historyPath), lost: report.lost, rounds, declared })
  const unanswered = report.failed + report.indeterminate
  const reasons = [
    ...(scenario.acknowledgesAll === true && workload === 'own' && unanswered > 0
      ? [`${unanswered} sends failed or had an unknown outcome`]
      : []),
    ...(bound.ms === 0 ? [] : beyondBound(bound, losses)),
    ...describeFindings(report),
    ...differences(compared),
    ...(mode.replication === 'sync' ? falseLosses(declared) : []),
  ]
  return { reasons, report, losses }
}

/** With sync replication no leader acknowledges a message that a failover can remove, so none may report one. */
function falseLosses(declared: readonly LossStatus[]): string[] {
  return declared
    .filter(({ isUnclean, found }) => !isUnclean && found?.messages !== 0)
    .map(
      ({ term, found }) =>
        `term ${term} declares the loss of ${found?.messages ?? 'some'} messages despite sync replication`,
    )
}

/** After a failed pull, a stock consumer pauses for a second. It may fail again until it refreshes its route. */
const STOCK_RETRY_MS = 2_000
/** A stock consumer waits this long for a pull on a node that does not respond. */
export const STOCK_PULL_TIMEOUT_MS = 30_000

/** Reports rounds in which clients stalled for longer than the scenario allows. */
export function longGaps(
  { maxGapMs, silentMs = 0 }: Pick<Scenario, 'maxGapMs' | 'silentMs'>,
  workload: WorkloadName,
  rounds: readonly { readonly gapMs: number; readonly deliveryGapMs: number }[],
): readonly string[] {
  const stockMs = STOCK_RETRY_MS + Math.min(silentMs, STOCK_PULL_TIMEOUT_MS)
  const deliveryMaxMs = maxGapMs + (workload === 'own' ? 0 : stockMs)
  return rounds.flatMap(({ gapMs, deliveryGapMs }, at) => [
    ...(gapMs > maxGapMs ? [`no acknowledgement for ${gapMs} ms in round ${at + 1}, more than ${maxGapMs}`] : []),
    ...(deliveryGapMs > deliveryMaxMs
      ? [`no delivery for ${deliveryGapMs} ms in round ${at + 1}, more than ${deliveryMaxMs}`]
      : []),
  ])
}

/** The number of findings of each kind, followed by the first ones. */
export function describeFindings({ findings, counts }: Report): readonly string[] {
  const kinds = [...new Set(findings.map(({ kind }) => kind))]
  const examples = kinds.flatMap((kind) => findings.filter((finding) => finding.kind === kind).slice(0, 3))
  return [...kinds.map((kind) => `${counts[kind]} ${kind}`), ...examples.map(({ text }) => text)]
}

async function* everything(deps: {
  readonly histories: readonly string[]
  readonly logs: readonly ReplicaLog[]
  readonly run: string
}): AsyncGenerator<HistoryEvent> {
  for (const path of deps.histories) yield* readHistory(path)
  for (const log of deps.logs) yield* receivedBy(log, deps.run)
}
