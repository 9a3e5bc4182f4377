/** The results of the workload matrix, and their tables. */
import * as z from 'zod/mini'
import { formatNumber, markdownTable } from '../../src/tools/report/text.ts'
import { countOf, failureList, Failures } from '../end-to-end/failures.ts'
import { FLUSH_MS, ROUND_TRIP_MS } from './machine.ts'
import { LAYOUTS, ROWS, SYSTEMS } from './rows.ts'

/** Rates are per second. CPU times are per acknowledged send. */
export const Measurement = z.object({
  sent: z.number(),
  /** The first successful delivery of a message to each group. */
  delivered: z.number(),
  failures: Failures,
  sendP99Ms: z.number(),
  /** From the time at which a message is due to its handler. */
  delayP50Ms: z.number(),
  delayP99Ms: z.number(),
  leaderMicros: z.optional(z.number()),
  /** The mean of the followers. */
  followerMicros: z.optional(z.number()),
  /** RocketMQ's proxy, or the balancer of the stable address. */
  proxyMicros: z.optional(z.number()),
  clientMicros: z.optional(z.number()),
  /** The rate at which the backlog was read. */
  backlogRate: z.optional(z.number()),
  /** Of the whole row, with its warm-up: the deliveries that were still due at its end, and the repeated ones. */
  undelivered: z.number(),
  duplicates: z.number(),
  compilingPercent: z.optional(z.number()),
})
export type Measurement = z.infer<typeof Measurement>

export const Cell = z.object({
  layout: z.string(),
  system: z.string(),
  row: z.string(),
  /** The command's options, and the date, commit and machine. */
  conditions: z.string(),
  /** A measurement, or why there is none. */
  outcome: z.union([Measurement, z.string()]),
})
export type Cell = z.infer<typeof Cell>

/** Replaces the earlier result of the same layout, system and row. */
export const withCell = (cells: readonly Cell[], cell: Cell): Cell[] => [
  ...cells.filter(({ layout, system, row }) => layout !== cell.layout || system !== cell.system || row !== cell.row),
  cell,
]

const whole = (value: number | undefined): string => (value === undefined ? '' : formatNumber(Math.round(value)))

const COLUMNS: readonly (readonly [head: string, cell: (measurement: Measurement) => string])[] = [
  ['Sent/s', ({ sent }) => whole(sent)],
  ['Delivered/s', ({ delivered }) => whole(delivered)],
  ['Send p99 (ms)', ({ sendP99Ms }) => whole(sendP99Ms)],
  ['Delay p50 / p99 (ms)', (one) => (one.delivered === 0 ? '' : `${whole(one.delayP50Ms)} / ${whole(one.delayP99Ms)}`)],
  ['Leader (µs)', ({ leaderMicros }) => whole(leaderMicros)],
  ['Follower (µs)', ({ followerMicros }) => whole(followerMicros)],
  ['Proxy (µs)', ({ proxyMicros }) => whole(proxyMicros)],
  ['Client (µs)', ({ clientMicros }) => whole(clientMicros)],
  ['JIT (%)', ({ compilingPercent }) => whole(compilingPercent)],
  ['Notes', notesOf],
]

function notesOf({ backlogRate, undelivered, duplicates, failures }: Measurement): string {
  const counts = { undelivered, duplicates, 'failed sends': countOf(failures) }
  return [
    ...(backlogRate === undefined ? [] : [`backlog read at ${whole(backlogRate)}/s`]),
    ...Object.entries(counts).flatMap(([name, count]) => (count === 0 ? [] : `${whole(count)} ${name}`)),
  ].join('; ')
}

/** One line of progress output. */
export function cellText({ layout, system, row, outcome }: Cell): string {
  if (typeof outcome === 'string') return `${layout}, ${system}, ${row}: FAILED: ${outcome}`
  const values = COLUMNS.flatMap(([head, cell]) => (cell(outcome) === '' ? [] : `${head} ${cell(outcome)}`))
  return `${layout}, ${system}, ${row}: ${values.join(', ')}`
}

function valuesOf(outcome: Cell['outcome']): string[] {
  if (typeof outcome !== 'string') return COLUMNS.map(([, cell]) => cell(outcome))
  const [reason = ''] = outcome.split('\n')
  return COLUMNS.map(([head]) => (head === 'Notes' ? `**Failed:** \`${reason.replaceAll('`', "'")}\`` : ''))
}

/** A table for each layout, with the systems of a row below each other, and then the conditions. */
export function tablesOf(cells: readonly Cell[]): string {
  return Object.entries(LAYOUTS)
    .flatMap(([layout, title]) => {
      const lines = ROWS.flatMap((row) =>
        Object.entries(SYSTEMS)
          .flatMap(([name, system]) =>
            cells
              .filter((cell) => cell.layout === layout && cell.row === row.name && cell.system === name)
              .map((cell) => ({ row, system, cell })),
          )
          .map((line, at) => ({ isFirst: at === 0, ...line })),
      )
      if (lines.length === 0) return []
      const table = markdownTable([
        ['Workload', 'System', ...COLUMNS.map(([head]) => head)],
        ...lines.map(({ row, system, cell, isFirst }) => [isFirst ? row.title : '', system, ...valuesOf(cell.outcome)]),
      ])
      const failures = lines.map(({ row, system, cell: { outcome } }) => {
        return [`${row.title}, ${system}`, typeof outcome === 'string' ? {} : outcome.failures] as const
      })
      return [`**${title}:**`, table, ...failureList(failures), conditionsOf(lines.map(({ cell }) => cell))]
    })
    .join('\n\n')
}

/** One item for each run of a system. The rows are named if they come from several runs. */
function conditionsOf(cells: readonly Cell[]): string {
  return Object.entries(SYSTEMS)
    .flatMap(([name, title]) => {
      const own = cells.filter(({ system }) => system === name)
      const runs = [...new Set(own.map(({ conditions }) => conditions))]
      return runs.map((run) => {
        const rows = own.filter(({ conditions }) => conditions === run).map(({ row }) => row)
        return `- ${title}${runs.length === 1 ? '' : ` (${rows.join(', ')})`}: ${run}`
      })
    })
    .join('\n')
}

/**
 * RaftMQ's rates for the sizing guide, and the rate to plan for: half of the lowest that its consumers kept up with.
 */
export function sizingTableOf(cells: readonly Cell[]): string {
  const own = cells.filter(({ system }) => system === 'raftmq')
  const layouts = Object.entries(LAYOUTS).filter(([name]) => own.some(({ layout }) => layout === name))
  const lines = ROWS.flatMap(({ name, title, deliveriesPerSend }) => {
    const measurements = layouts.map(([layout]) => {
      const outcome = own.find((cell) => cell.layout === layout && cell.row === name)?.outcome
      return typeof outcome === 'string' ? undefined : outcome
    })
    const measured = measurements.filter((one) => one !== undefined)
    if (measured.length === 0) return []
    const lowest = Math.min(...measured.flatMap(({ sent, delivered }) => [sent, delivered / deliveriesPerSend]))
    const rates = measurements.map((one) => (one === undefined ? '' : `${whole(one.sent)} / ${whole(one.delivered)}`))
    const micros = measurements.map((one) => whole(one?.leaderMicros) || '–').join(', ')
    return [[title, ...rates, micros, whole(Number((lowest / 2).toPrecision(2)))]]
  })
  const heads = layouts.map(([, title]) => `${title}: sent / delivered per second`)
  return [
    markdownTable([['Workload', ...heads, "Leader's CPU per send (µs)", 'Plan for sends/s per group'], ...lines]),
    `Measured once with \`npm run bench -- peers\`. As deployed means with TLS, ACLs, the stable address, a ${ROUND_TRIP_MS} ms round trip and a ${FLUSH_MS} ms fsync.`,
  ].join('\n\n')
}
