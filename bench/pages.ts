/** The parts of the documentation that hold figures, made from results. Pure. */
import type { Environment } from './environment.ts'
import type { Result } from './results.ts'
import type { Metric } from './scenario.ts'
import { machineText } from '../src/tools/report/machine.ts'
import { markdownTable, spreadText } from '../src/tools/report/text.ts'
import { barText, isReached, METRIC_HEAD, metricRow, textTable } from './tables.ts'

/** A result for a terminal. */
export function resultText(result: Result): string {
  const { scenario, isQuick, metrics, notes, skipped, failed } = result
  const head = `${scenario}${isQuick ? ' (quick: not to be published)' : ''}: ${environmentText(result)}`
  if (skipped !== undefined) return `${head}\nSKIPPED: ${skipped}`
  if (failed !== undefined) return `${head}\nFAILED: ${failed}`
  return [head, textTable([METRIC_HEAD, ...metrics.map(metricRow)]), ...notes].join('\n')
}

/** The section of `bench/README.md`: all that was measured. */
export function resultsSection(results: readonly Result[]): string {
  return results.map(resultSection).join('\n\n')
}

/** What somebody wants to know who has not decided yet. */
const ON_FRONT_PAGE: ReadonlySet<string> = new Set([
  'send',
  'consume',
  'start',
  'failover',
  'peers-dledger',
  'peers-pair',
  'peers-controller',
  'peers-nats',
  'peers-nats-always',
])

/** The section of the front page: the figures to reach of some scenarios, and of all others how many are missed. */
export function numbersSection(results: readonly Result[]): string {
  const shown = results.filter(({ scenario }) => ON_FRONT_PAGE.has(scenario))
  const rows = shown.flatMap(({ metrics }) =>
    metrics.flatMap((metric) => {
      const { name, unit, bar } = metric
      // Of two figures of which one has to reach its bar, that one is enough.
      if (bar === undefined || bar.or !== undefined) return []
      return [[name, spreadText(metric), `${barText(bar, unit)}${isMissed(metric) ? ' (missed)' : ''}`]]
    }),
  )
  return [
    'Median (minimum–maximum) of `npm run bench` and `npm run bench:peers`, processes of the nodes and of the load together on one machine:',
    markdownTable([['what', 'measured', 'to reach'], ...rows]),
    folded('The machines, and what is missed in all scenarios', [machinesText(shown), reachedText(results)]),
  ].join('\n\n')
}

const isMissed = (metric: Metric): boolean => isReached(metric) === false

function reachedText(results: readonly Result[]): string {
  const all = results.flatMap(({ scenario, metrics }) => metrics.map((metric) => ({ scenario, metric })))
  const barred = all.filter(({ metric }) => metric.bar !== undefined)
  const missed = barred.filter(({ metric }) => isMissed(metric))
  const reached = `Of ${barred.length} figures to reach in all scenarios, ${barred.length - missed.length} are reached`
  if (missed.length === 0) return `${reached}.`
  const list = missed.map(({ scenario, metric }) => `${metric.name} (\`${scenario}\`)`)
  return `${reached}. Missed: ${list.join('; ')}.`
}

function resultSection(result: Result): string {
  const { scenario, title, takenAt, command, environment, metrics, notes } = result
  const lines = [
    `### ${scenario}`,
    `${title[0]?.toUpperCase()}${title.slice(1)}.`,
    `\`${command}\`, ${takenAt.slice(0, 10)}, load average ${environment.loadBefore} before it; ${environmentText(result)}`,
    ...metricsText(metrics),
    ...(notes.length === 0 ? [] : [notes.map((note) => `- ${note}`).join('\n')]),
  ]
  return lines.join('\n\n')
}

/** A table of so many rows is read; of a longer one, what has no figure to reach is folded away. */
const MOST_ROWS = 16

const metricTable = (metrics: readonly Metric[]): string => markdownTable([METRIC_HEAD, ...metrics.map(metricRow)])

function metricsText(metrics: readonly Metric[]): readonly string[] {
  const barred = metrics.filter(({ bar }) => bar !== undefined)
  if (metrics.length <= MOST_ROWS || barred.length === 0) return [metricTable(metrics)]
  const rest = metricTable(metrics.filter(({ bar }) => bar === undefined))
  return [metricTable(barred), folded('All other figures', [rest])]
}

const folded = (title: string, parts: readonly string[]): string =>
  [`<details><summary>${title}</summary>`, ...parts, '</details>'].join('\n\n')

/** Every environment once, with its scenarios where there are several. */
function machinesText(results: readonly Result[]): string {
  const scenarios = new Map<string, string[]>()
  for (const { scenario, environment } of results) {
    const text = `${withoutSpread(environment)}; load average ${environment.loadBefore} before it began`
    const key = [...scenarios.keys()].find((known) => known.startsWith(withoutSpread(environment))) ?? text
    scenarios.set(key, [...(scenarios.get(key) ?? []), scenario])
  }
  if (scenarios.size === 1) return [...scenarios.keys()].map((text) => `All: ${text}.`).join('')
  return [...scenarios].map(([text, names]) => `- ${names.join(', ')}: ${text}.`).join('\n')
}

export function environmentText({ environment, stolenPercent }: Result): string {
  const stolen = stolenPercent === undefined ? '' : `; ${stolenPercent} % of the processor time stolen by the host`
  return `${withoutSpread(environment)}; 4 KiB written and fdatasync ${environment.fsyncMs} ms${stolen}.`
}

function withoutSpread({ commit, ...facts }: Environment): string {
  return `commit ${commit}, ${machineText(facts)}`
}
