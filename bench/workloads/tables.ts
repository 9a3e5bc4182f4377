/** The tables of the workload matrix. A range is that of the rounds. */
import { formatNumber, markdownTable } from '../../src/tools/report/text.ts'
import { countOf, failureList, sumOf } from '../end-to-end/failures.ts'
import { WARM_PERCENT } from '../../src/local-cluster/rocketmq/compilers.ts'
import { type Cell, cellsAt, type Measurement, measurementsAt, ratiosOf, sustainedOf } from './cells.ts'
import { delaysTitle, LAYOUTS, rowOf, ROWS, SYSTEMS, withSenders } from './rows.ts'

export const whole = (value: number): string => formatNumber(Math.round(value))
export const rounded = (digits: number) => (value: number) => whole(Number(value.toPrecision(digits)))

export function rangeOf(values: readonly number[], format = whole): string {
  return values.length === 0 ? '' : [...new Set([Math.min(...values), Math.max(...values)].map(format))].join('–')
}

const precise = (value: number): string => (value < 100 ? value.toFixed(1) : whole(value))

export const ratioRange = (ratios: readonly number[]): string => rangeOf(ratios, (ratio) => ratio.toFixed(2))

type NumberKey = {
  [Key in keyof Measurement]-?: Measurement[Key] extends number | undefined ? Key : never
}[keyof Measurement]
export const valuesOf = (all: readonly Measurement[], key: NumberKey): number[] => all.flatMap((one) => one[key] ?? [])

const COLUMNS: readonly (readonly [head: string, NumberKey])[] = [
  ['Sent/s', 'sent'],
  ['Delivered/s', 'delivered'],
  ['Send p50 (ms)', 'sendP50Ms'],
  ['Send p99 (ms)', 'sendP99Ms'],
  ['Delay p50 (ms)', 'delayP50Ms'],
  ['Delay p99 (ms)', 'delayP99Ms'],
  ['All servers (µs)', 'serversMicros'],
  ['Leader (µs)', 'leaderMicros'],
  ['Follower (µs)', 'followerMicros'],
  ['Proxy (µs)', 'proxyMicros'],
  ['Busiest thread (µs)', 'busiestThreadMicros'],
  ['Main thread (µs)', 'mainThreadMicros'],
  ['Busiest I/O thread (µs)', 'ioThreadMicros'],
  ['Client (µs)', 'clientMicros'],
  ['JIT (%)', 'compilingPercent'],
]

export function notesOf(cells: readonly Cell[]): string {
  const all = measurementsAt(cells, {})
  const sum = (key: NumberKey): number => valuesOf(all, key).reduce((total, value) => total + value, 0)
  const failedSends = countOf(sumOf(all.map(({ failures }) => failures)))
  const counts = { undelivered: sum('undelivered'), duplicates: sum('duplicates'), 'failed sends': failedSends }
  return [
    ...(sum('backlogRate') === 0 ? [] : [`backlog read at ${rangeOf(valuesOf(all, 'backlogRate'))}/s`]),
    ...Object.entries(counts).flatMap(([name, count]) => (count === 0 ? [] : `${whole(count)} ${name}`)),
    ...cells.flatMap(({ round, outcome }) => {
      if (typeof outcome !== 'string') {
        return outcome.notIdle === undefined ? [] : `**not idle** before round ${round}: ${outcome.notIdle}`
      }
      return `**round ${round} failed:** \`${outcome.split('\n')[0]?.replaceAll('`', "'")}\``
    }),
  ].join('; ')
}

/** One line of progress output. */
export function cellText(cell: Cell): string {
  const { layout, row, system, round, outcome } = cell
  const place = `${layout}, ${row}, ${system}, round ${round}`
  if (typeof outcome === 'string') return `${place}: FAILED: ${outcome}`
  const values = COLUMNS.flatMap(([head, key]) => valuesOf([outcome], key).map((value) => `${head} ${precise(value)}`))
  return `${place}: ${[...values, outcome.busiestThread && `busiest is ${outcome.busiestThread}`, notesOf([cell])].filter(Boolean).join(', ')}`
}

/** The build, which all published cells share, and each run. Several runs name their rows, or a whole layout. */
export function conditionsOf(cells: readonly Cell[]): string {
  const [first] = cells
  if (first === undefined) return 'Nothing has been measured.'
  const runs = [...new Set(cells.map(({ conditions }) => conditions))]
  const nameOf = ({ layout, row, conditions }: Cell): string => {
    if (layout === 'loopback') return row
    return cellsAt(cells, { layout }).every((other) => other.conditions === conditions) ? layout : `${row} (${layout})`
  }
  const rowsOf = (run: string): string =>
    [...new Set(cells.filter(({ conditions }) => conditions === run).map(nameOf))].join(', ')
  const texts = runs.map((run) => (runs.length === 1 ? run : `${rowsOf(run)}: ${run}`))
  return `${[`Commit ${first.build.commit}`, first.build.machine, ...texts].join('; ')}.`
}

const LAYOUT_SUFFIXES = new Map(
  Object.entries(LAYOUTS).map(([layout, title]) => [layout, layout === 'loopback' ? '' : `, ${title}`]),
)

/** Rows with a number of senders, and the layouts of `slow-disks`, are their own titles. */
export function titleOf({ layout, row }: Pick<Cell, 'layout' | 'row'>): string {
  return (ROWS.find(({ name }) => name === row)?.title ?? row) + (LAYOUT_SUFFIXES.get(layout) ?? `, ${layout}`)
}

export const coldIn = (all: readonly Measurement[]): number[] =>
  valuesOf(all, 'compilingPercent').filter((percent) => percent > WARM_PERCENT)

const distinct = (some: readonly Cell[], key: 'layout' | 'row'): string[] => [...new Set(some.map((one) => one[key]))]
const rank = (name: string): number => ROWS.findIndex((row) => row === rowOf(name).row)

/** The rows of each layout, in the order of the tables. */
export const placesOf = (cells: readonly Cell[]): Pick<Cell, 'layout' | 'row'>[] =>
  distinct(cells, 'layout').flatMap((layout) =>
    distinct(cellsAt(cells, { layout }), 'row')
      .toSorted((a, b) => rank(a) - rank(b) || rowOf(a).senders - rowOf(b).senders)
      .map((row) => ({ layout, row })),
  )

const USUAL_COLUMNS: readonly NumberKey[] = ['sent', 'delivered', 'sendP99Ms', 'leaderMicros']

/** One table, with the systems of a row below each other, and then the conditions. The data file has all columns. */
export function tableOf(cells: readonly Cell[], shown = USUAL_COLUMNS): string {
  const lines = placesOf(cells).flatMap((place) =>
    Object.entries(SYSTEMS).flatMap(([system, name]) => {
      const own = cellsAt(cells, { ...place, system })
      const ratios = system === 'raftmq' ? [] : ratiosOf(cells, { ...place, system: 'raftmq' }, system)
      return own.length === 0 ? [] : { title: titleOf(place), name, own, ratios }
    }),
  )
  const measured = measurementsAt(cells, {})
  const columns = COLUMNS.filter(([, key]) => shown.includes(key) && valuesOf(measured, key).length > 0)
  const table = markdownTable([
    ['Workload', 'System', 'RaftMQ delivers, times', ...columns.map(([head]) => head), 'Notes'],
    ...lines.map(({ title, name, own, ratios }, at) => {
      const all = measurementsAt(own, {})
      const cold = rangeOf(coldIn(all))
      const notes = [notesOf(own), cold && `JIT ${cold}%`].filter(Boolean).join('; ')
      const ranges = columns.map(([, key]) => rangeOf(valuesOf(all, key)))
      return [title === lines[at - 1]?.title ? '' : title, name, ratioRange(ratios), ...ranges, notes]
    }),
  ])
  const failures = lines.map(
    ({ title, name, own }) => [`${title}, ${name}`, sumOf(measurementsAt(own, {}).map((one) => one.failures))] as const,
  )
  return [table, ...failureList(failures), conditionsOf(cells)].join('\n\n')
}

/** The measured rows of the README. */
const COMPARED = [
  ...[
    { row: 'plain', en: 'Plain', zh: '普通消息' },
    { row: 'delay-levels', en: 'Delay level', zh: '延时级别' },
    { row: 'timers', en: 'Timers', zh: '定时消息' },
    { row: 'pop', en: 'POP', zh: 'POP' },
    { row: 'grpc-push', en: 'gRPC push', zh: 'gRPC push' },
  ].map((one) => ({ layout: 'loopback', ...one })),
  ...[16, 64].map((senders) => ({
    layout: delaysTitle({ syncMs: 4, roundTripMs: 0 }),
    row: withSenders({ title: 'Plain' }, senders),
    en: `4 ms syncs, ${senders} senders`,
    zh: `4 ms 刷盘，${senders} 个发送线程`,
  })),
  {
    layout: delaysTitle({ syncMs: 4, roundTripMs: 2 }),
    row: withSenders({ title: 'Plain' }, 16),
    en: '4 ms syncs, 2 ms round trips, 16 senders',
    zh: '4 ms 刷盘，2 ms 往返，16 个发送线程',
  },
]

const README_TEXTS = {
  en: {
    heads: ['Measured', 'RaftMQ, delivered/s'],
    bases: { pair: '× master/slave', controller: '× controller' },
    summary: (rounds: string, commit: string, node: string) =>
      `Ranges of ${rounds} rounds on commit ${commit}, Node.js ${node}.`,
    cold: (count: number, of: number) => `RocketMQ's JVMs were still compiling in ${count} of ${of} measurements.`,
    disturbed: (count: number) => `Failed or disturbed measurements: ${count}.`,
  },
  zh: {
    heads: ['实测', 'RaftMQ 每秒投递数'],
    bases: { pair: '相对主从的倍数', controller: '相对 Controller 模式的倍数' },
    summary: (rounds: string, commit: string, node: string) =>
      `表中为 ${rounds} 轮测量的范围，提交 ${commit}，Node.js ${node}。`,
    cold: (count: number, of: number) => `RocketMQ 的 ${of} 次测量中有 ${count} 次 JVM 仍在编译。`,
    disturbed: (count: number) => `失败或受到干扰的测量：${count} 次。`,
  },
}

/** The README's second table, from the cells of `workloads` and `slow-disks`. It leaves out what was not measured. */
export function comparisonOf(cells: readonly Cell[], language: keyof typeof README_TEXTS): string {
  const texts = README_TEXTS[language]
  const rows = COMPARED.filter((place) => cellsAt(cells, place).length > 0)
  const shown = rows
    .flatMap((place) => cellsAt(cells, place))
    .filter(({ system }) => system === 'raftmq' || system in texts.bases)
  const bases = Object.entries(texts.bases).filter(([system]) => cellsAt(shown, { system }).length > 0)
  const lines = rows.map((compared) => {
    const place = { system: 'raftmq', ...compared }
    const rates = rangeOf(
      measurementsAt(shown, place).map((one) => sustainedOf(place.row, one)),
      rounded(2),
    )
    const ratios = bases.map(([base]) => ratiosOf(shown, place, base))
    // A workload in which RaftMQ lost a round must stand out.
    const marked = ratios.map((some) => (Math.min(...some) < 1 ? `**${ratioRange(some)}**` : ratioRange(some)))
    return [compared[language], ...[rates, ...marked].map((text) => text || '–')]
  })
  const rounds = rows.map((place) => cellsAt(shown, { system: 'raftmq', ...place }).length)
  const stock = bases.flatMap(([system]) => measurementsAt(shown, { system }))
  const cold = coldIn(stock).length
  const disturbed = shown.filter(({ outcome }) => typeof outcome === 'string' || outcome.notIdle !== undefined).length
  const builds = (key: 'commit' | 'node'): string => [...new Set(shown.map(({ build }) => build[key]))].join('/')
  const remarks = [
    texts.summary(rangeOf(rounds.filter(Boolean)) || '0', builds('commit'), builds('node')),
    ...(cold === 0 ? [] : [texts.cold(cold, stock.length)]),
    ...(disturbed === 0 ? [] : [texts.disturbed(disturbed)]),
  ]
  return `${markdownTable([[...texts.heads, ...bases.map(([, head]) => head)], ...lines])}\n\n${remarks.join(' ')}`
}
