/** Aggregates the results of each setup. */
import { median } from '../report/statistics.ts'
import { asPrinted } from '../report/text.ts'
import { type ByRound, type Ratio, ratioOf } from './noise.ts'
import type { Comparison, FaultOutcome, FaultsResult, Measurement, SpeedResult, StepResult } from './results.ts'
import {
  FAULT_NAMES,
  FAULTS,
  faultsOf,
  setupName,
  setupsOf,
  lossWindowMs,
  type Fault,
  type Bounds,
  type Setup,
} from './setups.ts'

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
  /** The number of faults that lost messages without a leader reporting it. */
  readonly undeclared: number
  readonly exceedsBound: boolean
  /** Whether any of the faults could have lost messages. */
  readonly isTested: boolean
  readonly violations: readonly string[]
}

export type SpeedMetric = 'acksPerSecond' | 'p50Ms' | 'p99Ms' | 'deliveryP50Ms'

export interface SetupSummary extends Readonly<Record<Fault, LossSummary>> {
  readonly setup: Setup
  /** The kinds of fault that the comparison injects into this setup, without those that its time limit has left out. */
  readonly faults: readonly Fault[]
  readonly byRound: Readonly<Record<SpeedMetric, ByRound>>
  /** Sends that failed while the latency was measured, and so are not part of it. */
  readonly failedSends: number
  /** One value per round. */
  readonly acksPerSecond: readonly number[]
  readonly p50Ms: readonly number[]
  readonly p99Ms: readonly number[]
  readonly deliveryP50Ms: readonly number[]
  /** Bytes written per message by all nodes, at maximum throughput and at the fixed rate; one value per round. */
  readonly bytesSaturated: readonly number[]
  readonly bytesPaced: readonly number[]
  /** The failover time of each leader kill. */
  readonly gapsMs: readonly number[]
}

/** One summary per setup, in the order of `setupsOf`. */
export function summaries({
  parameters,
  results,
  outOfTime,
}: Pick<Comparison, 'parameters' | 'results' | 'outOfTime'>): readonly SetupSummary[] {
  return setupsOf(parameters).map((setup) => {
    const matching = results.filter((result) => setupName(result.setup) === setupName(setup))
    const measured = (load: 'saturated' | 'paced'): readonly Measurement[] =>
      results
        .filter(isSpeed)
        .flatMap((result) => result[load])
        .filter((measurement) => setupName(measurement.setup) === setupName(setup))
    const saturated = measured('saturated')
    const paced = measured('paced')
    const byRound = {
      acksPerSecond: new Map(saturated.map(({ round, acknowledged, seconds }) => [round, acknowledged / seconds])),
      p50Ms: new Map(paced.map(({ round, p50Ms }) => [round, p50Ms])),
      p99Ms: new Map(paced.map(({ round, p99Ms }) => [round, p99Ms])),
      deliveryP50Ms: new Map(paced.flatMap(({ round, deliveryP50Ms: ms }) => (ms === undefined ? [] : [[round, ms]]))),
    }
    const lossOf = (fault: Fault): LossSummary => lossSummary(setup, fault, matching, parameters.running?.bounds)
    const kill = lossOf('kill')
    return {
      setup,
      faults: faultsOf(setup, parameters).filter(
        (fault) => outOfTime === undefined || matching.some(({ kind }) => kind === fault),
      ),
      byRound,
      failedSends: paced.reduce((sum, { failed }) => sum + failed, 0),
      acksPerSecond: [...byRound.acksPerSecond.values()],
      p50Ms: [...byRound.p50Ms.values()],
      p99Ms: [...byRound.p99Ms.values()],
      deliveryP50Ms: [...byRound.deliveryP50Ms.values()],
      bytesSaturated: saturated.map(bytesPerMessage),
      bytesPaced: paced.map(bytesPerMessage),
      gapsMs: kill.outcomes.map(({ gapMs }) => gapMs),
      kill,
      lag: lossOf('lag'),
      stall: lossOf('stall'),
      power: lossOf('power'),
    }
  })
}

interface SpeedRatio extends Ratio {
  /** Of the two medians, as the tables print them. */
  readonly printed: number
}

/**
 * The one comparison behind both the marks of a table and the advice. The tables show the median of each setup. If the
 * machine changed its speed during the run, their ratio can contradict the ratios within the rounds. What is said must
 * be true of both, so the interval includes it, and the estimate is the more modest of the two.
 * Undefined if too few rounds have measured both setups.
 */
export function speedRatio(summary: SetupSummary, baseline: SetupSummary, metric: SpeedMetric): SpeedRatio | undefined {
  const rounds = ratioOf(summary.byRound[metric], baseline.byRound[metric])
  if (rounds === undefined) return undefined
  const printed = asPrinted(median(summary[metric])) / asPrinted(median(baseline[metric]))
  const estimate = median([rounds.estimate, printed, 1])
  return { printed, estimate, low: Math.min(rounds.low, printed), high: Math.max(rounds.high, printed) }
}

function lossSummary(setup: Setup, fault: Fault, results: readonly StepResult[], bounds?: Bounds): LossSummary {
  const matching = results.filter((result): result is FaultsResult => result.kind === fault)
  const outcomes = matching.flatMap((result) => result.outcomes)
  const allowedMs = lossWindowMs(setup, fault, bounds)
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
    undeclared: lossyFaults.filter(({ declared }) => declared.length === 0).length,
    exceedsBound: outcomes.some(({ exceedsBound }) => exceedsBound),
    isTested: outcomes.some(({ isTested }) => isTested),
    violations: matching.flatMap(({ violations }) => violations),
  }
}

const isSpeed = (result: StepResult): result is SpeedResult => result.kind === 'speed'

const bytesPerMessage = ({ bytesWritten, acknowledged }: Measurement): number => bytesWritten / acknowledged

/** The fault that lost the most messages, with the widest loss window of any fault. */
export function worstFault(summary: SetupSummary): {
  readonly fault: Fault
  readonly lost: number
  readonly windowMs: number
} {
  const fault = FAULTS.reduce((worst, other) => (summary[other].worst > summary[worst].worst ? other : worst))
  return { fault, lost: summary[fault].worst, windowMs: Math.max(...FAULTS.map((each) => summary[each].windowMs)) }
}

export const testedFaults = (summary: SetupSummary): readonly Fault[] =>
  summary.faults.filter((fault) => summary[fault].isTested)

/** One line per violated guarantee. */
export function findViolations(all: readonly SetupSummary[]): readonly string[] {
  return all.flatMap((summary) =>
    FAULTS.flatMap((fault) =>
      summary[fault].violations.map((text) => `${setupName(summary.setup)}, ${FAULT_NAMES[fault]}: ${text}`),
    ),
  )
}
