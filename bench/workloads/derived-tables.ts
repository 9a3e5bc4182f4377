/** The tables that are derived from CPU times: those of the scenarios `cores`, `sizing` and `scaling`. */
import { proposedGroups } from '../../src/tools/init/capacity.ts'
import { median } from '../../src/tools/report/statistics.ts'
import { markdownTable } from '../../src/tools/report/text.ts'
import { type Ceiling, ceilingOf, type Costs, costsOf } from './ceilings.ts'
import { type Cell, cellsAt, type Measurement, measurementsAt, type Place, ratiosOf } from './cells.ts'
import { IO_THREADS, pointOf, rowOf, SCALING_LIMIT, SYSTEMS, withSenders } from './rows.ts'
import {
  coldIn,
  conditionsOf,
  notesOf,
  placesOf,
  rangeOf,
  ratioRange,
  rounded,
  titleOf,
  valuesOf,
  whole,
} from './tables.ts'

const HOSTS = { hosts: 3, cores: 8 }
const PROPOSED_GROUPS = proposedGroups({ ...HOSTS, replicas: 3 })
const OURS = ['other', 'raftmq', 'io-2', 'io-4'] as const

const threeDigits = rounded(3)
const ratio = (value: number): string => (Number.isFinite(value) ? value.toFixed(2) : '')

/** A send whose delivery is still owed has not cost its full price. This factor charges for complete messages only. */
const completing =
  (row: string) =>
  ({ sent, delivered }: Measurement): number =>
    Math.max(1, (sent * (rowOf(row).row?.deliveriesPerSend ?? 1)) / delivered)

/** The leader's main thread relative to the plain row of the other build, and what threads add to the total. */
export function mainThreadTableOf(cells: readonly Cell[]): string {
  const at = (place: Place, key: 'mainThreadMicros' | 'serversMicros'): number =>
    median(valuesOf(measurementsAt(cells, place), key))
  const systems = OURS.filter((system) => cellsAt(cells, { system }).length > 0)
  const lines = placesOf(cells).map((place) => {
    const plain = withSenders({ title: 'Plain' }, rowOf(place.row).senders)
    const base = at({ layout: 'loopback', row: plain, system: 'other' }, 'mainThreadMicros')
    const total = (system: string): number => at({ ...place, system }, 'serversMicros')
    return [
      titleOf(place),
      ...systems.map((system) => ratio(at({ ...place, system }, 'mainThreadMicros') / base)),
      ratio(total('io-2') / total('raftmq')),
      ratio(total('raftmq') / total('other')),
    ]
  })
  const totals = ['All servers: two I/O threads against none', 'All servers: none against the other build']
  return markdownTable([['Workload', ...systems.map((system) => SYSTEMS[system]), ...totals], ...lines])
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
