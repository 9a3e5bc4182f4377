/** Verifies a run from its history, the final read and the nodes' logs. */
import type { LossStatus } from '../src/client/admin/loss-status.ts'
import type { ProcessCluster } from '../src/tools/launcher/process-cluster.ts'
import { checkHistory, type FindingKind, type Report } from '../src/tools/load/checkers.ts'
import { readHistory, type HistoryEvent } from '../src/tools/load/history.ts'
import { wasOrdered } from '../src/tools/load/recorded-load.ts'
import { differences, receivedBy, type ReplicaLog } from './replica-logs.ts'
import { beyondBound, lossBound, roundLosses, type RoundLoss, type RoundBoundary } from './round-losses.ts'
import type { Mode, Scenario } from './scenario.ts'
import { LIVE_READER, type WorkloadName } from './traffic.ts'

/** Whether a kill also discards unsynced writes. */
export const isPowerLoss = ({ discardUnsynced = false }: Pick<Scenario, 'discardUnsynced'>): boolean => discardUnsynced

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
  // A power failure may then lose committed messages, and their positions are reused.
  const skipsLive = isPowerLoss(scenario) && mode.flush === 'async'
  const report = await checkHistory(everything({ historyPath, logs: compared, run, skipsLive }), {
    isOrdered: wasOrdered,
    isComplete: true,
    hasRetention: scenario.deletesOldMessages === true,
  })
  const losses = await roundLosses({ events: readHistory(historyPath), lost: report.lost, rounds, declared })
  const bound = lossBound(mode, isPowerLoss(scenario))
  const isBroken = (kind: FindingKind): boolean => report.counts[kind] > 0 && (kind !== 'lost' || bound.ms === 0)
  const broken = report.findings.filter(({ kind }) => isBroken(kind))
  const unanswered = report.failed + report.undecided
  const reasons = [
    ...(scenario.acknowledgesAll === true && workload === 'own' && unanswered > 0
      ? [`${unanswered} sends failed or had an unknown outcome`]
      : []),
    ...(workload === 'own' && report.allowedDuplicates > 0
      ? [`${report.allowedDuplicates} messages of an idempotent producer were stored twice`]
      : []),
    ...(bound.ms === 0 ? [] : beyondBound(bound, losses)),
    ...[...new Set(broken.map(({ kind }) => kind))].map((kind) => `${report.counts[kind]} ${kind}`),
    ...broken.slice(0, 3).map(({ text }) => text),
    ...differences(compared),
  ]
  return { reasons, report, losses }
}

async function* everything(deps: {
  readonly historyPath: string
  readonly logs: readonly ReplicaLog[]
  readonly run: string
  readonly skipsLive: boolean
}): AsyncGenerator<HistoryEvent> {
  for await (const event of readHistory(deps.historyPath)) {
    if (!deps.skipsLive || event.type !== 'received' || event.reader !== LIVE_READER) yield event
  }
  yield* readHistory(`${deps.historyPath}.consumer`)
  for (const log of deps.logs) yield* receivedBy(log, deps.run)
}
