/** Benchmark results: terminal output and comparison with an earlier run. */
import { machineText } from '../src/tools/report/machine.ts'
import { median } from '../src/tools/report/statistics.ts'
import { formatNumber, spreadText } from '../src/tools/report/text.ts'
import type { Environment } from './environment.ts'
import type { Measured } from './scenario.ts'

export interface Result extends Measured {
  readonly scenario: string
  readonly title: string
  readonly takenAt: string
  readonly isQuick: boolean
  readonly environment: Environment
  /** CPU steal time during the run, where the platform reports it. */
  readonly stolenPercent?: number | undefined
  readonly skipped?: string
}

export function environmentText({
  environment,
  stolenPercent,
  isQuick,
}: Pick<Result, 'environment' | 'stolenPercent' | 'isQuick'>): string {
  return [
    `commit ${environment.commit}`,
    machineText(environment),
    `4 KiB write and fdatasync ${environment.fsyncMs} ms`,
    `load average ${environment.loadBefore}`,
    ...(stolenPercent === undefined ? [] : [`CPU steal ${stolenPercent}%`]),
    ...(isQuick ? ['quick run: the numbers are not meaningful'] : []),
  ].join('; ')
}

export function resultText(result: Result): string {
  const { scenario, metrics, notes, skipped, failed } = result
  if (skipped !== undefined) return `${scenario}: SKIPPED: ${skipped}`
  const failure = failed === undefined ? [] : [`${scenario}: FAILED: ${failed}`]
  if (failed !== undefined && metrics.length === 0) return failure.join('')
  const rows = metrics.map((metric) => [metric.name, `${spreadText(metric)}, n=${metric.values.length}`] as const)
  return [`${scenario}: ${environmentText(result)}`, twoColumns(rows), ...notes, ...failure].join('\n')
}

export function twoColumns(rows: readonly (readonly [string, string])[]): string {
  const width = Math.max(...rows.map(([left]) => left.length))
  return rows.map(([left, right]) => `  ${left.padEnd(width)}  ${right}`).join('\n')
}

/** Reads a file written by `--json`. */
export function parseResults(text: string): readonly Result[] {
  const results: unknown = JSON.parse(text)
  if (!Array.isArray(results) || !results.every(isResult)) throw new Error('--compare needs a file written by --json')
  return results
}

const isResult = (value: unknown): value is Result =>
  typeof value === 'object' && value !== null && 'metrics' in value && 'environment' in value

/** Even identical clusters differ by more than a tenth, so smaller changes are treated as noise. */
const REGRESSION_FACTOR = 1.25

/** A throughput or CPU cost has regressed if every new sample is 1.25 times slower than the old median. */
export function compareResults(before: Result, after: Result): { text: string; regressions: readonly string[] } {
  const machineOf = ({ environment }: Result): string => `${environment.machine.cpu}, Node.js ${environment.node}`
  const isComparable = machineOf(before) === machineOf(after) && before.isQuick === after.isQuick
  const regressions: string[] = []
  const rows = after.metrics.flatMap(({ name, unit, values }) => {
    const old = median(before.metrics.find((metric) => metric.name === name)?.values ?? [])
    if (!(old > 0)) return []
    const isSlower = (value: number): boolean =>
      unit.endsWith('/s') ? value * REGRESSION_FACTOR < old : unit === 'ns' && value > old * REGRESSION_FACTOR
    const hasRegressed = isComparable && values.every(isSlower)
    if (hasRegressed) regressions.push(name)
    const change = `${formatNumber(old)} → ${formatNumber(median(values))} ${unit} (${(median(values) / old).toFixed(2)}×)`
    return [[name, hasRegressed ? `${change} REGRESSION` : change] as const]
  })
  const caveat = isComparable ? '' : '; the CPU, Node.js version or --quick differs, so regressions are not checked'
  return { text: `${after.scenario} against ${before.environment.commit}${caveat}\n${twoColumns(rows)}`, regressions }
}
