/** Builds the charts of a comparison. */
import type { Chart, Series } from '../report/chart.ts'
import { median } from '../report/statistics.ts'
import { formatNumber } from '../report/text.ts'
import type { Parameters } from './plan.ts'
import { TIMELINE } from './results.ts'
import { setupName, shortName } from './setups.ts'
import type { SetupSummary } from './summary.ts'

type Values = readonly number[]

export function comparisonCharts(
  all: readonly SetupSummary[],
  { ratePerSecond, nodes, running }: Pick<Parameters, 'ratePerSecond' | 'nodes' | 'running'>,
): readonly Chart[] {
  const rate = `${formatNumber(ratePerSecond)} messages/s`
  const categories = all.map(({ setup }) => shortName(setup))
  const bars = (title: string, y: Chart['y'], series: readonly Series[]): Chart => ({
    title,
    kind: 'bars',
    categories,
    x: { label: nodes === 1 ? 'flush' : 'flush × replication', unit: '' },
    y,
    series,
  })
  const group = running?.broker ?? (nodes === 1 ? '1 node' : `${nodes} nodes`)
  return [
    bars(`Throughput, ${group}`, { label: 'acknowledged', unit: 'messages/s' }, [
      medianSeries('', all, ({ acksPerSecond }) => acksPerSecond),
    ]),
    bars(`Latency at ${rate}`, { label: 'latency', unit: 'ms' }, [
      medianSeries('p50', all, ({ p50Ms }) => p50Ms),
      medianSeries('p99', all, ({ p99Ms }) => p99Ms),
    ]),
    bars('Failover time after a leader kill', { label: 'longest acknowledgement gap', unit: 'ms' }, [
      medianSeries('', all, ({ gapsMs }) => gapsMs),
    ]),
    timeline(all, rate),
    bars('Bytes written per message, all nodes', { label: 'written', unit: 'B' }, [
      medianSeries('maximum rate', all, ({ bytesSaturated }) => bytesSaturated),
      medianSeries(rate, all, ({ bytesPaced }) => bytesPaced),
    ]),
  ].filter(({ series }) => series.some(({ points }) => points.length > 0))
}

/** A bar series of medians, with the minimum and maximum if there are several samples. */
function medianSeries(name: string, all: readonly SetupSummary[], select: (summary: SetupSummary) => Values): Series {
  const samples = all.flatMap((summary, index) => {
    const values = select(summary)
    return values.length === 0 ? [] : [{ at: index, values }]
  })
  return {
    name,
    points: samples.map(({ at: index, values }) => [index, median(values)] as const),
    ranges: samples
      .filter(({ values }) => values.length > 1)
      .map(({ at: index, values }) => [index, Math.min(...values), Math.max(...values)] as const),
  }
}

/** The acknowledgement rate around a leader kill, averaged over all kills. */
function timeline(all: readonly SetupSummary[], rate: string): Chart {
  const { fromMs, stepMs } = TIMELINE
  const series = all.flatMap(({ setup, kill }) => {
    const { outcomes } = kill
    if (outcomes.length === 0) return []
    const slots = Math.min(...outcomes.map((outcome) => outcome.timeline.length))
    const points = Array.from({ length: slots }, (_, slot) => {
      const sum = outcomes.reduce((acks, outcome) => acks + (outcome.timeline[slot] ?? 0), 0)
      // Each point marks the start of its interval.
      return [(fromMs + slot * stepMs) / 1_000, sum / outcomes.length / (stepMs / 1_000)] as const
    })
    return [{ name: setupName(setup), points }]
  })
  return {
    title: `Mean throughput around a leader kill at ${rate}`,
    kind: 'lines',
    x: { label: 'time since the kill', unit: 's' },
    y: { label: 'acknowledged', unit: 'messages/s' },
    series,
  }
}
