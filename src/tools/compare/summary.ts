/** Aggregates the results of each setup. */
import type { Comparison, FaultOutcome, FaultsResult, LoadStats, SpeedResult, StepResult } from './results.ts'
import { setupName, setupsOf, lossWindowMs, type Fault, type Setup } from './setups.ts'

export interface LossSummary {
  readonly windowMs: number
  readonly outcomes: readonly FaultOutcome[]
  readonly acknowledged: number
  readonly lost: number
  /** The number of faults that lost messages. */
  readonly lossyFaults: number
  /** The most messages lost by one fault. */
  readonly worst: number
  readonly oldestLostMs: number
  /** The most messages within the loss window of any one fault. */
  readonly mostAtRisk: number
  /** The number of faults that lost messages without a leader reporting it. */
  readonly undeclared: number
  readonly exceedsBound: boolean
  readonly violations: readonly string[]
}

export interface SetupSummary {
  readonly setup: Setup
  /** One value per completed round. */
  readonly acksPerSecond: readonly number[]
  readonly p50Ms: readonly number[]
  readonly p99Ms: readonly number[]
  /** Bytes written per message by all nodes, at maximum throughput and at the fixed rate. */
  readonly bytesSaturated: readonly number[]
  readonly bytesPaced: readonly number[]
  /** The failover time of each leader kill. */
  readonly gapsMs: readonly number[]
  readonly kill: LossSummary
  readonly power: LossSummary
}

/** One summary per setup, in the order of `setupsOf`. */
export function summaries({
  parameters,
  results,
}: Pick<Comparison, 'parameters' | 'results'>): readonly SetupSummary[] {
  return setupsOf(parameters.nodes).map((setup) => {
    const matching = results.filter((result) => setupName(result.setup) === setupName(setup))
    const speeds = matching.filter(isSpeed)
    const select = (read: (speed: SpeedResult) => number): readonly number[] => speeds.map(read)
    const kill = lossSummary(setup, 'kill', matching)
    return {
      setup,
      acksPerSecond: select(({ saturated }) => saturated.acknowledged / saturated.seconds),
      p50Ms: select(({ paced }) => paced.p50Ms),
      p99Ms: select(({ paced }) => paced.p99Ms),
      bytesSaturated: select(({ saturated }) => bytesPerMessage(saturated)),
      bytesPaced: select(({ paced }) => bytesPerMessage(paced)),
      gapsMs: kill.outcomes.map(({ gapMs }) => gapMs),
      kill,
      power: lossSummary(setup, 'power', matching),
    }
  })
}

function lossSummary(setup: Setup, fault: Fault, results: readonly StepResult[]): LossSummary {
  const matching = results.filter((result): result is FaultsResult => result.kind === fault)
  const outcomes = matching.flatMap((result) => result.outcomes)
  const allowedMs = lossWindowMs(setup, fault)
  const max = (select: (outcome: FaultOutcome) => number): number =>
    outcomes.reduce((highest, outcome) => Math.max(highest, select(outcome)), 0)
  const sum = (select: (outcome: FaultOutcome) => number): number =>
    outcomes.reduce((all, outcome) => all + select(outcome), 0)
  const lossyFaults = outcomes.filter(({ lost }) => lost > 0)
  return {
    windowMs: allowedMs,
    outcomes,
    acknowledged: sum(({ acknowledged }) => acknowledged),
    lost: sum(({ lost }) => lost),
    lossyFaults: lossyFaults.length,
    worst: max(({ lost }) => lost),
    oldestLostMs: max(({ oldestLostMs }) => oldestLostMs),
    mostAtRisk: max(({ atRisk }) => atRisk),
    undeclared: lossyFaults.filter(({ declared }) => declared.length === 0).length,
    exceedsBound: lossyFaults.some(({ oldestLostMs }) => allowedMs === 0 || oldestLostMs > allowedMs),
    violations: matching.flatMap(({ violations }) => violations),
  }
}

const isSpeed = (result: StepResult): result is SpeedResult => result.kind === 'speed'

const bytesPerMessage = ({ bytesWritten, acknowledged }: LoadStats): number =>
  acknowledged === 0 ? 0 : bytesWritten / acknowledged
