/** Aggregates the results of each setup. */
import { median } from '../report/statistics.ts'
import { type ByRound, type Ratio, ratioOf } from './noise.ts'
import type { Comparison, FaultOutcome, FaultsResult, LoadStats, SpeedResult, StepResult } from './results.ts'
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

export type SpeedMetric = 'acksPerSecond' | 'p50Ms' | 'p99Ms'

export interface SetupSummary extends Readonly<Record<Fault, LossSummary>> {
  readonly setup: Setup
  /** The kinds of fault that the comparison injects into this setup. */
  readonly faults: readonly Fault[]
  /**
   * The rate that was reached instead, if half of the rounds did not sustain the fixed rate. Their delays only measure
   * a backlog, so there are no latencies.
   */
  readonly unsustainedRate: number | undefined
  readonly unsustainedRounds: number
  /**
   * Includes the rounds that did not sustain the rate: leaving out a setup's worst rounds would make it look faster.
   */
  readonly byRound: Readonly<Record<SpeedMetric, ByRound>>
  /** Whether a round was left out of the throughput or the latency, because it was still warming up. */
  readonly wasCold: boolean
  /** One value per round. The latencies are those of the rounds that sustained the rate. */
  readonly acksPerSecond: readonly number[]
  readonly p50Ms: readonly number[]
  readonly p99Ms: readonly number[]
  /** Bytes written per message by all nodes, at maximum throughput and at the fixed rate; one value per round. */
  readonly bytesSaturated: readonly number[]
  readonly bytesPaced: readonly number[]
  /** The failover time of each leader kill. */
  readonly gapsMs: readonly number[]
}

/** A load has sustained its rate if this much of it was acknowledged, and hardly any send failed. */
const SUSTAINED_FRACTION = 0.9
const FAILED_FRACTION = 0.01

/** One summary per setup, in the order of `setupsOf`. */
export function summaries({
  parameters,
  results,
}: Pick<Comparison, 'parameters' | 'results'>): readonly SetupSummary[] {
  return setupsOf(parameters).map((setup) => {
    const matching = results.filter((result) => setupName(result.setup) === setupName(setup))
    const speeds = matching.filter(isSpeed)
    const medians = (phase: 'saturated' | 'paced', select: (stats: LoadStats) => number): ByRound =>
      new Map(
        speeds
          .filter(({ warmUp }) => warmUp[phase].isWarm)
          .map((speed) => [speed.round, median(speed[phase].map(select))]),
      )
    const byRound = {
      acksPerSecond: medians('saturated', ({ acknowledged, seconds }) => acknowledged / seconds),
      p50Ms: medians('paced', ({ p50Ms }) => p50Ms),
      p99Ms: medians('paced', ({ p99Ms }) => p99Ms),
    }
    const unsustained: ByRound = new Map(
      speeds.flatMap(({ round, paced }) => {
        const reached = unsustainedRate(paced, parameters.ratePerSecond)
        return reached === undefined ? [] : [[round, reached] as const]
      }),
    )
    const isSustained = unsustained.size === 0 || 2 * unsustained.size < speeds.length
    const sustained = (values: ByRound): readonly number[] =>
      [...values].flatMap(([round, value]) => (isSustained && !unsustained.has(round) ? value : []))
    const lossOf = (fault: Fault): LossSummary => lossSummary(setup, fault, matching, parameters.running?.bounds)
    const kill = lossOf('kill')
    return {
      setup,
      faults: faultsOf(setup, parameters),
      unsustainedRate: isSustained ? undefined : Math.round(median([...unsustained.values()])),
      unsustainedRounds: unsustained.size,
      byRound,
      wasCold: speeds.some(({ warmUp }) => !warmUp.saturated.isWarm || !warmUp.paced.isWarm),
      acksPerSecond: [...byRound.acksPerSecond.values()],
      p50Ms: sustained(byRound.p50Ms),
      p99Ms: sustained(byRound.p99Ms),
      bytesSaturated: speeds.map((speed) => bytesPerMessage(speed.saturated)),
      bytesPaced: speeds.map((speed) => bytesPerMessage(speed.paced)),
      gapsMs: kill.outcomes.map(({ gapMs }) => gapMs),
      kill,
      lag: lossOf('lag'),
      stall: lossOf('stall'),
      power: lossOf('power'),
    }
  })
}

/** Undefined if too few rounds have measured both, or if either has no latency. */
export function speedRatio(summary: SetupSummary, baseline: SetupSummary, metric: SpeedMetric): Ratio | undefined {
  if (summary[metric].length === 0 || baseline[metric].length === 0) return undefined
  return ratioOf(summary.byRound[metric], baseline.byRound[metric])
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

const total = (intervals: readonly LoadStats[], field: keyof LoadStats): number =>
  intervals.reduce((sum, stats) => sum + stats[field], 0)

const bytesPerMessage = (intervals: readonly LoadStats[]): number =>
  total(intervals, 'bytesWritten') / total(intervals, 'acknowledged')

function unsustainedRate(intervals: readonly LoadStats[], ratePerSecond: number): number | undefined {
  const acknowledged = total(intervals, 'acknowledged')
  const failed = total(intervals, 'failed')
  const reached = acknowledged / total(intervals, 'seconds')
  // Check the failed sends first. A load that catches up after a stall can reach more than its rate although part of it
  // failed.
  if (failed > FAILED_FRACTION * acknowledged) {
    return Math.min(reached, (ratePerSecond * acknowledged) / (acknowledged + failed))
  }
  return reached < SUSTAINED_FRACTION * ratePerSecond ? reached : undefined
}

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
