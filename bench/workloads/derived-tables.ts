/** The tables that are derived from CPU times: those of the scenarios `cores`, `sizing` and `scaling`. */
import { present } from '../../src/lib/assert.ts'
import { capacityOf, proposedGroups } from '../../src/tools/init/capacity.ts'
import { median } from '../../src/tools/report/statistics.ts'
import { markdownTable } from '../../src/tools/report/text.ts'
import { type Ceiling, ceilingOf, type Costs, costsOf } from './ceilings.ts'
import { type Cell, cellsAt, type Measurement, measurementsAt, type Place, ratiosOf } from './cells.ts'
import { IO_THREADS, pointOf, type Row, rowOf, SCALING_LIMIT, SYSTEMS } from './rows.ts'
import {
  coldIn,
  conditionsOf,
  notesOf,
  placesOf,
  rangeOf,
  ratioRange,
  rounded,
  tableOf,
  titleOf,
  valuesOf,
  whole,
} from './tables.ts'

const HOSTS = { hosts: 3, cores: 8 }
const PROPOSED_GROUPS = proposedGroups({ ...HOSTS, replicas: 3 })
const OURS = ['raftmq', 'io-2', 'io-4'] as const

const threeDigits = rounded(3)
const ratio = (value: number): string => (Number.isFinite(value) ? value.toFixed(2) : '')

/** A send whose delivery is still owed has not cost its full price. This factor charges for complete messages only. */
const completing =
  (row: string) =>
  ({ sent, delivered }: Measurement): number =>
    Math.max(1, (sent * (rowOf(row).row?.deliveriesPerSend ?? 1)) / delivered)

/** The CPU times from which the ceilings are derived. Only `buildsTableOf` shows the other build. */
export const costsTableOf = (cells: readonly Cell[]): string =>
  tableOf(
    cells.filter(({ system }) => system !== 'other'),
    ['sent', 'delivered', 'leaderMicros', 'followerMicros', 'proxyMicros', 'busiestThreadMicros'],
  )

/** What I/O threads add to the CPU time of all servers, and how this build compares with the other. */
export function buildsTableOf(cells: readonly Cell[]): string {
  const lines = placesOf(cells).map((place) => {
    const total = (system: string): number =>
      median(valuesOf(measurementsAt(cells, { ...place, system }), 'serversMicros'))
    return [
      titleOf(place),
      ratio(total('io-2') / total('raftmq')),
      ratio(total('raftmq') / total('other')),
      ratioRange(ratiosOf(cells, { ...place, system: 'raftmq' }, 'other')),
    ]
  })
  const heads = ['CPU time: two I/O threads against none', 'CPU time against the other build', 'Deliveries against it']
  return markdownTable([['Workload', ...heads], ...lines])
}

const stockRate = (groups: number, costs: Costs | undefined): number =>
  costs === undefined ? Number.NaN : ceilingOf(costs, { ...HOSTS, groups, replicas: 2 }).rate

const ceilingText = ({ rate, limit }: Ceiling): string => `${threeDigits(rate)} (${limit})`

/**
 * Both doubts are decided for RocketMQ. Its thread pools grow with the cores, so the ratios assume that it uses them
 * all, and it is not charged for deliveries that it still owes.
 */
export function ceilingsTableOf(cells: readonly Cell[], moreGroups = PROPOSED_GROUPS): string {
  const lines = placesOf(cells).flatMap((place) => {
    const stockRounds = measurementsAt(cells, { ...place, system: 'pair' })
    const stock = costsOf(stockRounds)
    const cold = rangeOf(coldIn(stockRounds))
    const stockTitle = SYSTEMS.pair + (cold && `, **not warm (JIT ${cold}%): the ratios are too high**`)
    const onAllCores = stock && { ...stock, busiestThread: 0 }
    const against = (groups: number, { rate }: Ceiling): string => ratio(rate / stockRate(groups, onAllCores))
    const own = OURS.flatMap((system) => {
      const costs = costsOf(measurementsAt(cells, { ...place, system }), completing(place.row))
      if (costs === undefined) return []
      const one = ceilingOf(costs, { ...HOSTS, groups: 1, replicas: 3 })
      const proposed = ceilingOf(costs, { ...HOSTS, groups: moreGroups, replicas: 3 })
      const ofOne = [ceilingText(one), against(1, one), against(HOSTS.hosts, one)]
      return [[SYSTEMS[system], ...ofOne, ceilingText(proposed), against(HOSTS.hosts, proposed)]]
    })
    const range = (groups: number): string =>
      rangeOf([stockRate(groups, stock), stockRate(groups, onAllCores)], threeDigits)
    const all = stock === undefined ? own : [...own, [stockTitle, range(1), '', '', range(HOSTS.hosts), '']]
    return all.map((line, at) => [at === 0 ? titleOf(place) : ''].concat(line))
  })
  const ofOne = ['Derived: one group', '× one master', '× three masters']
  const ofAll = [`Derived: the ${moreGroups} groups that init proposes, or three masters`, '× three masters']
  return markdownTable([['Workload', 'System', ...ofOne, ...ofAll], ...lines])
}

/** Each deployment of the README, with RocketMQ's masters on the same hosts. */
const DEPLOYED = [
  { groups: 1, masters: 1 },
  { groups: PROPOSED_GROUPS, masters: HOSTS.hosts },
]

const DEPLOYED_TEXTS = {
  en: {
    heads: [
      'Derived',
      'One group, messages/s',
      '× one master',
      `${PROPOSED_GROUPS} groups, messages/s`,
      '× three masters',
    ],
    title: (row: Row, senders: number) => `${row.title}, ${senders} senders`,
    commit: (commit: string) => `Commit ${commit}.`,
    cold: " † RocketMQ's JVMs were still compiling, so the ratios are too high.",
  },
  zh: {
    heads: [
      '推算',
      '一个组，每秒消息数',
      '相对一个主节点的倍数',
      `${PROPOSED_GROUPS} 个组，每秒消息数`,
      '相对三个主节点的倍数',
    ],
    title: (row: Row, senders: number) => `${row.name === 'plain' ? '普通消息' : row.title}，${senders} 个发送线程`,
    commit: (commit: string) => `提交 ${commit}。`,
    cold: '† RocketMQ 的 JVM 仍在编译，因此倍数偏高。',
  },
}

/** The README's first table: the ceilings with TLS and ACLs, and with I/O threads where `init --cores` sets some. */
export function deployedTableOf(cells: readonly Cell[], language: keyof typeof DEPLOYED_TEXTS): string {
  const texts = DEPLOYED_TEXTS[language]
  const secured = cellsAt(cells, { layout: 'secured' })
  const isCold = (place: Place): boolean => coldIn(measurementsAt(secured, { ...place, system: 'pair' })).length > 0
  const lines = placesOf(secured).map((place) => {
    const stock = costsOf(measurementsAt(secured, { ...place, system: 'pair' }))
    const figures = DEPLOYED.flatMap(({ groups, masters }) => {
      const system = capacityOf({ ...HOSTS, replicas: 3 }, groups).ioThreads === 0 ? 'raftmq' : 'io-2'
      const costs = costsOf(measurementsAt(secured, { ...place, system }), completing(place.row))
      if (costs === undefined) return ['–', '–']
      const { rate } = ceilingOf(costs, { ...HOSTS, groups, replicas: 3 })
      const times = rate / stockRate(masters, stock && { ...stock, busiestThread: 0 })
      return [threeDigits(rate), times < 1 ? `**${ratio(times)}**` : ratio(times) || '–']
    })
    const { row, senders } = rowOf(place.row)
    return [texts.title(present(row, place.row), senders) + (isCold(place) ? '†' : '')].concat(figures)
  })
  const commit = texts.commit(secured[0]?.build.commit ?? 'unknown')
  return `${markdownTable([texts.heads, ...lines])}\n\n${commit}${isCold({}) ? texts.cold : ''}`
}

/** The busiest thread's cost per message for the sizing guide, and half of the rate at which it would fill a core. */
export function sizingTableOf(cells: readonly Cell[]): string {
  const systems = [...IO_THREADS].filter(([system]) => cellsAt(cells, { system }).length > 0)
  const lines = placesOf(cells).map((place) =>
    [titleOf({ ...place, layout: 'loopback' })].concat(
      systems.flatMap(([system]) => {
        const rounds = measurementsAt(cells, { ...place, system })
        const micros = rounds.flatMap((one) => costsOf([one], completing(place.row))?.busiestThread ?? [])
        return [rangeOf(micros), micros.length === 0 ? '' : rounded(2)(1e6 / Math.max(...micros) / 2)]
      }),
    ),
  )
  const heads = systems.flatMap(([, threads]) => [
    `${threads === 0 ? 'No' : threads} I/O threads: µs of the busiest thread`,
    'Derived: messages/s to plan for',
  ])
  return `${markdownTable([['Workload, with TLS and ACLs', ...heads], ...lines])}\n\n${conditionsOf(cells)}`
}

/** Compares each point with the first: as simulated, and as derived from one group that runs without a limit. */
export function scalingTableOf(cells: readonly Cell[]): string {
  const { cores, periodMs } = SCALING_LIMIT
  const lines = placesOf(cells).flatMap((place) => {
    const systems = [...new Set(cellsAt(cells, place).map(({ system }) => system))].toSorted((a, b) =>
      a.localeCompare(b, 'en', { numeric: true }),
    )
    const derivedRate = (system: string): number => {
      const { groups, ioThreads } = pointOf(system)
      const ofOne = measurementsAt(cells, { ...place, system: `1:${ioThreads}` })
      const costs = costsOf(ofOne.flatMap(({ unlimited }) => unlimited ?? []))
      // Here each thread has its own share, so no host can run out of cores.
      const deployment = { hosts: 1, cores: Number.POSITIVE_INFINITY, groups, replicas: 3 }
      return costs === undefined ? Number.NaN : ceilingOf(costs, deployment).rate
    }
    const [base = ''] = systems
    return systems.map((system) => {
      const { groups, ioThreads } = pointOf(system)
      const own = cellsAt(cells, { ...place, system })
      const all = measurementsAt(own, {})
      const percents = all.map(({ busiestThreadMicros = 0, sent }) => (busiestThreadMicros * sent) / cores / 1e4)
      return [
        system === base ? titleOf({ ...place, layout: 'secured' }) : '',
        String(groups),
        String(ioThreads),
        rangeOf(valuesOf(all, 'delivered')),
        system === base ? '' : ratioRange(ratiosOf(cells, { ...place, system }, base)),
        system === base ? '' : ratio(derivedRate(system) / derivedRate(base)),
        all.length === 0 ? '' : `${whole(median(percents))}%`,
        notesOf(own),
      ]
    })
  })
  const heads = ['Workload', 'Groups', 'I/O threads', 'Delivered/s', 'Simulated ratio', 'Derived ratio']
  const table = markdownTable([[...heads, 'Share used by the busiest thread', 'Notes'], ...lines])
  return `${table}\n\nEach thread was limited to ${cores} cores, in periods of ${periodMs} ms. ${conditionsOf(cells)}`
}
