/** Verifies a run from its history, the final read and the nodes' logs. */
import type { LossStatus } from '../src/client/admin/brokers/loss-status.ts'
import type { ProcessCluster } from '../src/local-cluster/process-cluster.ts'
import { systemClock } from '../src/lib/clock.ts'
import { allowedLossOf } from '../src/tools/history/allowed-losses.ts'
import { checkHistory, type Report } from '../src/tools/history/checker.ts'
import type { HistoryEvent } from '../src/tools/history/events.ts'
import { readHistory } from '../src/tools/load/history.ts'
import { BODY_BYTES } from '../src/tools/load/recorded-load.ts'
import { differences, receivedBy, type ReplicaLog } from './replica-logs.ts'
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
  readonly report: Report | undefined
  /** Per round. Empty if there is no report. */
  readonly losses: readonly RoundLoss[]
}

export async function verify(deps: {
  readonly scenario: Pick<Scenario, 'discardUnsynced' | 'skipsLogs' | 'deletesOldMessages' | 'acknowledgesAll'>
  readonly workload: WorkloadName
  readonly mode: Mode
  readonly historyPath: string
  readonly run: string
  readonly cluster: Pick<ProcessCluster, 'nodes'>
  readonly isRead: boolean
  readonly rounds: readonly RoundBoundary[]
  /** The losses that the group declared. */
  readonly declared: readonly LossStatus[]
}): Promise<Verdict> {
  const { scenario, workload, mode, historyPath, run, cluster, isRead, rounds, declared } = deps
  // Loss cannot be judged without the final read.
  if (!isRead) return { reasons: [], report: undefined, losses: [] }
  const logs = cluster.nodes
    .filter(({ isRemoved }) => !isRemoved)
    .map((node): ReplicaLog => ({ id: node.id, broker: node.plan.broker, dir: node.plan.dir }))
  const compared = scenario.skipsLogs === true ? [] : logs
  const bound = lossBound(mode, isPowerLoss(scenario))
  // A power failure may then lose committed messages, and their positions are reused.
  const includesCommitted = isPowerLoss(scenario) && mode.flush === 'async'
  const originMs = systemClock.nowMs() - systemClock.monotonicMs()
  const allowedLosses = (bound.ms === 0 ? [] : declared).map((loss) =>
    allowedLossOf(
      { ...loss, isUnclean: loss.isUnclean && includesCommitted },
      { bodyBytes: BODY_BYTES, originMs, skewMs: CLOCK_DRIFT_MS },
    ),
  )
  const report = await checkHistory(everything({ historyPath, logs: compared, run }), {
    isComplete: true,
    isIdempotent: workload === 'own',
    hasRetention: scenario.deletesOldMessages === true,
    allowedLosses,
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
  ]
  return { reasons, report, losses }
}

/** The number of findings of each kind, followed by the first ones. */
export function describeFindings({ findings, counts }: Report): readonly string[] {
  const kinds = [...new Set(findings.map(({ kind }) => kind))]
  const examples = kinds.flatMap((kind) => findings.filter((finding) => finding.kind === kind).slice(0, 3))
  return [...kinds.map((kind) => `${counts[kind]} ${kind}`), ...examples.map(({ text }) => text)]
}

async function* everything(deps: {
  readonly historyPath: string
  readonly logs: readonly ReplicaLog[]
  readonly run: string
}): AsyncGenerator<HistoryEvent> {
  yield* readHistory(deps.historyPath)
  yield* readHistory(`${deps.historyPath}.consumer`)
  for (const log of deps.logs) yield* receivedBy(log, deps.run)
}
