/** The tables of the workload matrix and of `scaling`. A range is that of the rounds. */
import { median } from '../../src/tools/report/statistics.ts'
import { formatNumber, markdownTable } from '../../src/tools/report/text.ts'
import { countOf, failureList, sumOf } from '../end-to-end/failures.ts'
import { WARM_PERCENT } from '../peers/compilers.ts'
import { type Cell, cellsAt, type Measurement, measurementsAt, ratiosOf, sustainedOf } from './cells.ts'
import { COUNTS, delaysTitle, LAYOUTS, ROWS, SCALING_LIMIT, SERIES, SYSTEMS, withSenders } from './rows.ts'

const whole = (value: number): string => formatNumber(Math.round(value))
const rounded = (digits: number) => (value: number) => whole(Number(value.toPrecision(digits)))

function rangeOf(values: readonly number[], format = whole): string {
  return values.length === 0 ? '' : [...new Set([Math.min(...values), Math.max(...values)].map(format))].join('–')
}

const precise = (value: number): string => (value < 100 ? value.toFixed(1) : whole(value))

const ratioRange = (ratios: readonly number[]): string => rangeOf(ratios, (ratio) => ratio.toFixed(2))

type NumberKey = {
  [Key in keyof Measurement]-?: Measurement[Key] extends number | undefined ? Key : never
}[keyof Measurement]
const valuesOf = (all: readonly Measurement[], key: NumberKey): number[] => all.flatMap((one) => one[key] ?? [])

const COLUMNS: readonly (readonly [head: string, NumberKey])[] = [
  ['Sent/s', 'sent'],
  ['Delivered/s', 'delivered'],
  ['Send p50 (ms)', 'sendP50Ms'],
  ['Send p99 (ms)', 'sendP99Ms'],
  ['Delay p50 (ms)', 'delayP50Ms'],
  ['Delay p99 (ms)', 'delayP99Ms'],
  ['Leader (µs)', 'leaderMicros'],
  ['Its main thread (µs)', 'mainThreadMicros'],
  ['Follower (µs)', 'followerMicros'],
  ['Proxy (µs)', 'proxyMicros'],
  ['Client (µs)', 'clientMicros'],
  ['JIT (%)', 'compilingPercent'],
]

function notesOf(cells: readonly Cell[]): string {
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
  return `${place}: ${[...values, notesOf([cell])].filter(Boolean).join(', ')}`
}

/** The build, which all published cells share, and each run. The rows are named if they come from several runs. */
function conditionsOf(cells: readonly Cell[]): string {
  const [first] = cells
  if (first === undefined) return 'Nothing has been measured.'
  const runs = [...new Set(cells.map(({ conditions }) => conditions))]
  const rowsOf = (run: string): string =>
    [
      ...new Set(
        cells
          .filter(({ conditions }) => conditions === run)
          .map(({ layout, row }) => (layout === 'loopback' ? row : `${row} (${layout})`)),
      ),
    ].join(', ')
  const texts = runs.map((run) => (runs.length === 1 ? run : `${rowsOf(run)}: ${run}`))
  return `${[`Commit ${first.build.commit}`, first.build.machine, ...texts].join('; ')}.`
}

const LAYOUT_SUFFIXES = new Map(
  Object.entries(LAYOUTS).map(([layout, title]) => [layout, layout === 'loopback' ? '' : `, ${title}`]),
)

/** The rows and layouts of `slow-disks` are their own titles. */
function titleOf(layout: string, row: string): string {
  return (ROWS.find(({ name }) => name === row)?.title ?? row) + (LAYOUT_SUFFIXES.get(layout) ?? `, ${layout}`)
}

const coldIn = (all: readonly Measurement[]): number[] =>
  valuesOf(all, 'compilingPercent').filter((percent) => percent > WARM_PERCENT)

const distinct = (some: readonly Cell[], key: 'layout' | 'row'): string[] => [...new Set(some.map((one) => one[key]))]
const rank = (row: string): number => ROWS.findIndex(({ name }) => name === row)

/** One table, with the systems of a row below each other, and then the conditions. The data file has all columns. */
export function tableOf(cells: readonly Cell[]): string {
  const lines = distinct(cells, 'layout').flatMap((layout) =>
    distinct(cellsAt(cells, { layout }), 'row')
      .toSorted((a, b) => rank(a) - rank(b) || a.localeCompare(b, 'en', { numeric: true }))
      .flatMap((row) =>
        Object.entries(SYSTEMS).flatMap(([system, name]) => {
          const own = cellsAt(cells, { layout, row, system })
          const ratios = system === 'raftmq' ? [] : ratiosOf(cells, { layout, row, system: 'raftmq' }, system)
          return own.length === 0 ? [] : { title: titleOf(layout, row), name, own, ratios }
        }),
      ),
  )
  const columns = COLUMNS.filter(([, key]) => ['sent', 'delivered', 'sendP99Ms', 'leaderMicros'].includes(key))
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

/** The rows of the README. */
const COMPARED = [
  ...[
    { row: 'plain', en: 'Plain', zh: '普通消息' },
    { row: 'retries', en: '10% retries', zh: '10% 重试' },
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
    heads: ['Workload', 'RaftMQ, delivered/s'],
    bases: { pair: '× master/slave', controller: '× controller' },
    summary: (rounds: string, commit: string, node: string) =>
      `Ranges of ${rounds} rounds on commit ${commit}, Node.js ${node}.`,
    cold: (count: number, of: number) => `RocketMQ's JVMs were still compiling in ${count} of ${of} measurements.`,
    disturbed: (count: number) => `Failed or disturbed measurements: ${count}.`,
  },
  zh: {
    heads: ['负载', 'RaftMQ 每秒投递数'],
    bases: { pair: '相对主从的倍数', controller: '相对 Controller 模式的倍数' },
    summary: (rounds: string, commit: string, node: string) =>
      `表中为 ${rounds} 轮测量的范围，提交 ${commit}，Node.js ${node}。`,
    cold: (count: number, of: number) => `RocketMQ 的 ${of} 次测量中有 ${count} 次 JVM 仍在编译。`,
    disturbed: (count: number) => `失败或受到干扰的测量：${count} 次。`,
  },
}

/** The README's table, from the cells of `workloads` and `slow-disks`. It leaves out what has not been measured. */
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

/** The leader's cost per message for the sizing guide, and the rates that follow from its highest value. */
export function sizingTableOf(cells: readonly Cell[]): string {
  const own = cellsAt(cells, { system: 'raftmq' })
  const lines = Object.keys(LAYOUTS).flatMap((layout) =>
    ROWS.flatMap(({ name: row, deliveriesPerSend }) => {
      // A send whose delivery is still owed has not cost its full price, so only complete messages count.
      const micros = measurementsAt(own, { layout, row }).flatMap(({ mainThreadMicros, sent, delivered }) =>
        mainThreadMicros === undefined || delivered === 0
          ? []
          : mainThreadMicros * Math.max(1, (sent * deliveriesPerSend) / delivered),
      )
      if (micros.length === 0) return []
      const perCore = 1e6 / Math.max(...micros)
      return [[titleOf(layout, row), rangeOf(micros), ...[perCore, perCore / 2].map(rounded(2))]]
    }),
  )
  const heads = ["Measured: the leader's main thread, µs per message", 'Derived: messages/s on a core of its own']
  return `${markdownTable([['Workload', ...heads, 'Plan for, per group'], ...lines])}\n\n${conditionsOf(own)}`
}

/** For the sizing guide. */
export function scalingTableOf(cells: readonly Cell[]): string {
  const { cores, periodMs } = SCALING_LIMIT
  const lines = SERIES.flatMap(({ name: row, title, counts }) =>
    COUNTS.flatMap((count) => {
      const place = { row, system: String(count) }
      const own = cellsAt(cells, place)
      const all = measurementsAt(own, {})
      if (own.length === 0) return []
      const usage = all.map((one) => (one[counts === 'groups' ? 'leaderMicros' : 'proxyMicros'] ?? 0) * one.sent)
      return [
        [
          title,
          place.system,
          rangeOf(valuesOf(all, 'delivered')),
          count === 1 ? '' : ratioRange(ratiosOf(cells, place, '1')),
          all.length === 0 ? '' : `${whole(median(usage) / cores / 1e4)}%`,
          notesOf(own),
        ],
      ]
    }),
  )
  const heads = ['Added', 'Number', 'Delivered/s', 'Times one', 'Share used by a leader or worker', 'Notes']
  const limit = `Each process was limited to ${cores} cores, in periods of ${periodMs} ms.`
  return `${markdownTable([heads, ...lines])}\n\n${limit} ${conditionsOf(cells)}`
}
