/** Turns the rounds of a comparison into metrics. */
import type { Chart } from '../../src/tools/report/chart.ts'
import { median } from '../../src/tools/report/statistics.ts'
import { meanOfRole } from '../load/cpu-per-message.ts'
import type { LoadResult, Workload } from '../load/workload.ts'
import { type Measured, Samples } from '../scenario.ts'
import type { Comparison } from './comparisons.ts'
import type { RunResult } from './run-contender.ts'

/** One result per entrant, in the order of `Comparison.entrants`. */
export type Round = readonly [RunResult, RunResult]

/** Ratios are taken within a round, so a machine that drifts between rounds affects both sides alike. */
export function outcomeOf({ entrants }: Comparison, rounds: readonly Round[]): Measured {
  const [ours, theirs] = entrants
  const ratios = new Samples()
  const details = new Samples()
  const notes: string[] = []
  for (const round of rounds) {
    for (const workload of ours.workloads) {
      const [our, their] = round.map((turn) => turn.workloads.get(workload.name)?.stats)
      if (our === undefined || their === undefined) continue
      for (const [name, , read] of statisticsOf(workload)) {
        if (read(their) > 0)
          ratios.add(`${workload.title}, ${name}: ${ours.key} ÷ ${theirs.key}`, '×', read(our) / read(their))
      }
    }
    for (const [{ key, workloads }, turn] of [
      [ours, round[0]],
      [theirs, round[1]],
    ] as const) {
      for (const workload of workloads) {
        const result = turn.workloads.get(workload.name)
        if (result === undefined) continue
        const prefix = `${key}: ${workload.title}`
        for (const [name, unit, read] of statisticsOf(workload))
          details.add(`${prefix}, ${name}`, unit, read(result.stats))
        details.add(`${prefix}, leader CPU per message`, 'µs', ...meanOfRole(result.cpu, /^leader$/))
        details.add(`${prefix}, CPU steal`, '%', result.stolenPercent)
        details.add(`${prefix}, JVM compiler share of CPU`, '%', result.compilingPercent)
        if (result.stats.failed > 0) notes.push(`${prefix}: ${result.stats.failed} messages failed`)
      }
      if (turn.memory.length === 0) continue
      details.add(`${key}: RSS of the largest node`, 'MB', Math.max(...turn.memory.map((node) => node.rssMegabytes)))
      details.add(
        `${key}: RSS without mapped files`,
        'MB',
        Math.max(...turn.memory.map((node) => node.unmappedMegabytes)),
      )
    }
  }
  const categories = ours.workloads.filter(({ ratePerSecond }) => ratePerSecond === undefined).map(({ title }) => title)
  const plot: Chart = {
    title: 'Throughput',
    kind: 'bars',
    categories,
    x: { label: '', unit: '' },
    y: { label: 'throughput', unit: '/s' },
    series: entrants.map(({ key }) => ({
      name: key,
      points: categories.map((title, at) => [at, median(details.values(`${key}: ${title}, throughput`))]),
    })),
  }
  return { metrics: [...ratios.metrics, ...details.metrics], notes, plots: [plot] }
}

type Statistic = readonly [name: string, unit: string, read: (stats: LoadResult) => number]

const THROUGHPUT: Statistic = ['throughput', '/s', ({ messages, seconds }) => messages / seconds]
const LATENCIES: readonly Statistic[] = [
  ['p50', 'ms', ({ p50 }) => p50],
  ['p99', 'ms', ({ p99 }) => p99],
]

function statisticsOf({ ratePerSecond, consume }: Workload): readonly Statistic[] {
  if (consume !== undefined) return [THROUGHPUT]
  return ratePerSecond === undefined ? [THROUGHPUT, ...LATENCIES] : LATENCIES
}
