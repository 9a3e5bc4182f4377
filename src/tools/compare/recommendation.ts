/** Turns the results into advice on which mode to choose. */
import { isWithinNoise, median, MIN_SAMPLES } from '../report/statistics.ts'
import { formatNumber } from '../report/text.ts'
import { remaining } from './plan.ts'
import type { Comparison } from './results.ts'
import { type Fault, modeName } from './setups.ts'
import { findViolations, summaries, type SetupSummary, worstFault } from './summary.ts'

export interface Recommendation {
  readonly headline: string
  /** One paragraph per alternative. */
  readonly details: readonly string[]
}

const WHEN: Readonly<Record<Fault, string>> = {
  kill: 'the leader was killed',
  lag: 'the leader was lost while its followers lagged',
  power: 'all nodes lost power',
}

export function recommend(comparison: Comparison): Recommendation {
  const { parameters, results, machine } = comparison
  const all = summaries(comparison)
  const violations = findViolations(all)
  if (violations.length > 0) return { headline: 'No recommendation: a guarantee was violated.', details: violations }
  const [safest, ...others] = all.filter(({ setup }) => setup.nodes === parameters.nodes)
  if (safest === undefined || remaining(parameters, results).length > 0) {
    return { headline: 'No recommendation yet: the comparison is incomplete.', details: [] }
  }
  const faults = safest.faults.reduce((sum, fault) => sum + safest[fault].outcomes.length, 0)
  const isFastest = others.every((other) => gains(other, safest).length === 0 && isCompared(other, safest))
  const rate = `${formatNumber(parameters.ratePerSecond)} messages/s`
  const safety =
    faults === 0
      ? 'It is the only mode that promises to lose nothing'
      : `It lost nothing in ${faults} ${faults === 1 ? 'fault' : 'faults'}, is the only mode that promises this`
  const speed =
    safest.unsustainedRate !== undefined
      ? `, but did not sustain ${rate}: it reached ${formatNumber(safest.unsustainedRate)}`
      : safest.p50Ms.length > 0
        ? `, and had a median latency of ${formatNumber(median(safest.p50Ms))} ms`
        : ''
  return {
    headline:
      `Use the default, ${modeName(safest.setup)}${isFastest ? '. No other mode was measurably faster' : ', unless you can afford to lose messages'}. ` +
      `${safety}${speed}.`,
    details: [
      ...(all.some(({ unsustainedRate }) => unsustainedRate !== undefined)
        ? [`A setup that did not sustain ${rate} has no latency. Measure again with a lower --rate.`]
        : []),
      ...(all.some(({ wasCold }) => wasCold)
        ? ['Measurements that were still improving at the end of their warm-up are left out.']
        : []),
      ...(machine.loadBefore > machine.machine.cores
        ? [
            `The machine was busy (load average ${machine.loadBefore}), so the timings are unreliable. Measure again with --fresh when it is idle.`,
          ]
        : []),
      ...others.map((other) => alternative(other, safest)),
      ...(parameters.running === undefined
        ? [
            `A single node${parameters.nodes > 1 ? ' is listed for reference only. It' : ''} stops while it restarts and loses everything with its disk, which this comparison does not test.`,
          ]
        : []),
    ],
  }
}

function alternative(summary: SetupSummary, safest: SetupSummary): string {
  const name = modeName(summary.setup)
  const benefits = gains(summary, safest)
  const { fault, lost, windowMs } = worstFault(summary)
  const isConclusive = isCompared(summary, safest)
  const noGain = isConclusive ? 'was not measurably faster' : 'has too few measurements to tell whether it is faster'
  const observed =
    summary.faults.length === 0
      ? 'It'
      : lost === 0
        ? 'It happened to lose nothing in this run, but'
        : `It lost ${formatNumber(lost)} acknowledged ${lost === 1 ? 'message' : 'messages'} when ${WHEN[fault]}, and`
  return (
    `${name.charAt(0).toUpperCase()}${name.slice(1)} ` +
    `${benefits.length === 0 ? noGain : benefits.join(' and ')}. ` +
    `${observed} may lose the last ${formatNumber(windowMs)} ms of sends.` +
    (benefits.length === 0 && isConclusive ? ' Do not choose it here.' : '')
  )
}

const isCompared = (...setups: readonly SetupSummary[]): boolean =>
  setups.every(({ p50Ms, acksPerSecond }) => Math.min(p50Ms.length, acksPerSecond.length) >= MIN_SAMPLES)

/** The improvements over `safest` that exceed the noise. */
function gains(summary: SetupSummary, safest: SetupSummary): readonly string[] {
  const change = (metric: 'p50Ms' | 'acksPerSecond'): number =>
    isWithinNoise(summary[metric], safest[metric]) ? 0 : median(summary[metric]) - median(safest[metric])
  const percent = (metric: 'p50Ms' | 'acksPerSecond'): number =>
    Math.round((Math.abs(change(metric)) / median(safest[metric])) * 100)
  return [
    ...(safest.unsustainedRate !== undefined && summary.p50Ms.length > 0 ? ['sustained the rate'] : []),
    ...(change('p50Ms') < 0
      ? [`cut the median latency by ${formatNumber(-change('p50Ms'))} ms (${percent('p50Ms')}%)`]
      : []),
    ...(change('acksPerSecond') > 0 ? [`raised the throughput by ${percent('acksPerSecond')}%`] : []),
  ]
}
