/** The results of a run, and their tables in Markdown. */
import { markdownTable } from 'markdown-table'
import { median } from '../../src/tools/report/statistics.ts'
import type { ClientName } from './clients.ts'
import { PARTIAL, TOTAL } from './matrices.ts'
import type { PeriodCounts } from './periods.ts'

/** What one client experienced from a fault until after its repair. */
export interface Sample {
  readonly client: ClientName
  readonly sendGapMs: number
  readonly deliveryGapMs: number
  /** The client recovered only after the fault was ended, so its gaps are lower bounds. */
  readonly isStalled: boolean
}

/** One round of one cell. */
export interface Outcome {
  readonly title: string
  readonly samples: readonly Sample[]
  readonly failedSends: number
  /** By how much the term has grown. */
  readonly elections: number
  /** The causes that `raftmq status` gave. */
  readonly diagnosis: string
  /** The cell has passed if there are none. */
  readonly problems: string[]
}

/** With the counts from its fault until the next, which are known only when the consumers have finished. */
export interface Result extends Outcome {
  readonly samples: readonly (Sample & PeriodCounts)[]
}

const seconds = (ms: number, digits = ms < 9_995 ? 2 : 1): string => (ms / 1_000).toFixed(digits)

const gap = (values: number[]): string => `${seconds(median(values))} / ${seconds(Math.max(...values))}`

const verdictOf = ({ problems }: Outcome): string =>
  problems.length === 0 ? 'passed' : `**failed:** ${problems.join('; ')}`

export function progressLine(outcome: Outcome): string {
  const gaps = outcome.samples.map((one) => `${one.client} ${seconds(one.sendGapMs)} / ${seconds(one.deliveryGapMs)} s`)
  return `${outcome.title}: ${[...gaps, verdictOf(outcome)].join(', ')}`
}

const HEADER = [
  'Client',
  'Fault',
  'Rounds',
  'Send gap (s)',
  'Delivery gap (s)',
  'Acknowledged',
  'Failed sends',
  'Duplicates',
  'Lost',
  'Reordered',
]

const tableOf = (rows: readonly string[][]): string => markdownTable(rows, { alignDelimiters: false })

/** One row per result, and one column per client. */
export function partialTable(results: readonly Outcome[]): string {
  const titles = results[0]?.samples.map(({ client }) => PARTIAL.titles[client] ?? client) ?? []
  const rows = results.map((result) => [
    result.title,
    ...result.samples.map(({ sendGapMs, deliveryGapMs }) => `${seconds(sendGapMs, 1)} / ${seconds(deliveryGapMs, 1)}`),
    String(result.failedSends),
    String(result.elections),
    result.diagnosis,
    verdictOf(result),
  ])
  return tableOf([['Fault', ...titles, 'Failed sends', 'Elections', 'Diagnosis', 'Result'], ...rows])
}

/** One row per client and fault, which sums up the rounds. */
export const matrixTable = (results: readonly Result[]): string => tableOf([HEADER, ...rowsOf(results)])

/**
 * Replaces the measured rows of a recorded matrix, and keeps the others. Its last column numbers the run, and a list
 * below it describes each run, as `description` does this one.
 */
export function recordedMatrix(recorded: string, results: readonly Result[], description: string): string {
  const lines = recorded.split('\n')
  const descriptions = lines.flatMap((line) => /^\d+\. (.*)/.exec(line)?.[1] ?? [])
  const kept = lines
    .filter((line) => line.startsWith('| '))
    .slice(2)
    .map((line) => line.slice(2, -2).split(' | '))
  const all = [
    ...kept.map((cells) => ({ cells: cells.slice(0, -1), run: descriptions[Number(cells.at(-1)) - 1] ?? '' })),
    ...rowsOf(results).map((cells) => ({ cells, run: description })),
  ]
  const rows = [...new Map(all.map((row) => [row.cells.slice(0, 2).join(), row])).values()]
  const runs = [...new Set([...descriptions, description])].filter((run) => rows.some((row) => row.run === run))
  const table = tableOf([
    [...HEADER, 'Run'],
    ...rows.map(({ cells, run }) => [...cells, String(runs.indexOf(run) + 1)]),
  ])
  return `\n${table}\n\n${runs.map((run, at) => `${at + 1}. ${run}`).join('\n')}\n\n`
}

function rowsOf(results: readonly Result[]): string[][] {
  const samples = results.flatMap((result) => result.samples.map((sample) => ({ fault: result.title, ...sample })))
  return Object.entries(TOTAL.titles).flatMap(([name, title]) => {
    const own = samples.filter(({ client }) => client === name)
    return [...new Set(own.map(({ fault }) => fault))].map((text) => {
      const cell = own.filter(({ fault }) => fault === text)
      const stalls = cell.filter(({ isStalled }) => isStalled).length
      const counts = (['acknowledged', 'failedSends', 'duplicates', 'lost', 'reordered'] as const).map((key) =>
        String(cell.reduce((sum, sample) => sum + sample[key], 0)),
      )
      const rounds = stalls === 0 ? String(cell.length) : `${cell.length} (${stalls} stalled)`
      return [
        title,
        text,
        rounds,
        gap(cell.map((one) => one.sendGapMs)),
        gap(cell.map((one) => one.deliveryGapMs)),
        ...counts,
      ]
    })
  })
}
