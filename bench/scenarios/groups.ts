/**
 * Scenario `groups`: several broker groups on this host, and what a message costs in each number of them.
 *
 * Four groups run throughout, and a turn's topic lies on as many of them as are measured. So all turns meet the same
 * processes, as warm, within a minute of each other. Clusters begun anew for each number would be minutes apart, and one
 * group's nodes are compiled long before those of four: V8 compiles by how often code has run.
 */
import { Admin } from '../../src/client/index.ts'
import { IN_FLIGHT, saturating } from '../load/loads.ts'
import { quickWorkload, type Workload } from '../load/workload.ts'
import { keepingNothing, NodeCluster, TOPIC } from '../node-cluster.ts'
import { needsRound, ratiosOf } from '../rounds.ts'
import type { Bar, Bench, Measured, Scenario } from '../scenario.ts'
import { cpuMicrosOf } from '../process-usage.ts'
import { median } from '../../src/tools/report/statistics.ts'

const COUNTS = [1, 2, 3, 4]
const GROUPS = 4
const QUEUES_OF_A_GROUP = 4
const SEGMENT_MEBIBYTES = 256
const OF_ONE: Bar = { kind: 'most', value: 1.15, of: 'median' }
/** All groups, before the first round. What a message costs meanwhile is told by itself. */
const NEW_SECONDS = 120
/** A virtual machine that gives memory back every 16 s has new pages at three times the price for half of that time. */
const TURN_SECONDS = 16

export const groups: Scenario = {
  name: 'groups',
  title:
    '1 to 4 broker groups of 3 nodes on this host, one topic over all of them, 128 B, sync flush, sync replication',
  run: measure,
}

interface Row {
  readonly count: number
  readonly rates: number[]
  /** Processor time of these groups' nodes for a message. */
  readonly micros: number[]
}

async function measure(bench: Bench): Promise<Measured> {
  const properties = keepingNothing(SEGMENT_MEBIBYTES)
  const cluster = await NodeCluster.start({ nodes: 3, brokers: GROUPS, dir: bench.dir, flush: 'sync', properties })
  try {
    const all = cluster.brokers
    const time = { warmSeconds: 0, seconds: NEW_SECONDS }
    const whileNew = await takeTurn(bench, cluster, { topic: TOPIC, brokers: all, time })
    bench.say(`${GROUPS} groups, new: ${turnText(whileNew)}`)
    const rows: readonly Row[] = COUNTS.map((count) => ({ count, rates: [], micros: [] }))
    const judged = () => rows.slice(1).map((row) => ({ ratios: ofOne(row, rows), bar: OF_ONE }))
    for (let round = 0; needsRound(round, judged(), bench.isQuick ? 1 : undefined); round++) {
      for (const { count, rates, micros } of rows) {
        // Each round begins with another group: none gets warmer than the others.
        const brokers = [...all, ...all].slice(round % GROUPS).slice(0, count)
        const topic = `${TOPIC}-${count}-${round}`
        const turn = await takeTurn(bench, cluster, { topic, brokers, time: { seconds: TURN_SECONDS } })
        rates.push(turn.rate)
        micros.push(turn.microsPerMessage)
        bench.say(`${count} groups, round ${round + 1}: ${turnText(turn)}`)
      }
    }
    return measured(rows, whileNew)
  } finally {
    await cluster.close()
  }
}

const ofOne = ({ micros }: Row, [one]: readonly Row[]): readonly number[] => ratiosOf(micros, one?.micros ?? [])

interface Turn {
  readonly rate: number
  readonly microsPerMessage: number
}

const turnText = ({ rate, microsPerMessage }: Turn): string =>
  `${Math.round(rate)}/s, ${microsPerMessage.toFixed(1)} µs a message`

interface TurnDeps {
  /** A new one. */
  readonly topic: string
  /** The groups that it lies on. The others are idle, and not counted. */
  readonly brokers: readonly string[]
  readonly time: Partial<Pick<Workload, 'warmSeconds' | 'seconds'>>
}

async function takeTurn(bench: Bench, cluster: NodeCluster, { topic, brokers, time }: TurnDeps): Promise<Turn> {
  const admin = new Admin({ namesrv: cluster.namesrv })
  try {
    for (const broker of brokers) await admin.createTopic({ topic, broker, queues: QUEUES_OF_A_GROUP })
  } finally {
    admin.close()
  }
  const nodes = cluster.named.filter(({ broker }) => brokers.includes(broker))
  const cpu = (): number => nodes.reduce((sum, { pid }) => sum + (cpuMicrosOf(pid) ?? Number.NaN), 0)
  let [before, after] = [0, 0]
  // As deep for each group: what is measured is the group, not how thin one load is spread.
  const workload = saturating('saturated', { inFlight: IN_FLIGHT * brokers.length, ...time })
  const figures = await cluster.load(bench, {
    topic,
    workloads: [bench.isQuick ? quickWorkload(workload) : workload],
    onBegin: () => (before = cpu()),
    onEnd: () => (after = cpu()),
  })
  const { messages = 0, seconds = 1 } = figures.get(workload.name) ?? {}
  return { rate: messages / seconds, microsPerMessage: (after - before) / messages }
}

function measured(rows: readonly Row[], whileNew: Turn): Measured {
  const whenNew = {
    name: `${GROUPS} groups, in their first ${NEW_SECONDS} s: processor time of all nodes for a message`,
    unit: 'µs',
    values: [whileNew.microsPerMessage],
  }
  const ofRows = rows.flatMap((row) => {
    const { count, rates, micros } = row
    const ratio = { name: `${count} groups: processor time for a message, of one group's`, unit: '×', bar: OF_ONE }
    return [
      { name: `${count} groups: acknowledged`, unit: '/s', values: rates },
      { name: `${count} groups: processor time of all nodes for a message`, unit: 'µs', values: micros },
      ...(count === 1 ? [] : [{ values: ofOne(row, rows), ...ratio }]),
    ]
  })
  return {
    metrics: [...ofRows, whenNew],
    notes: [],
    plots: [
      {
        title: 'Throughput against broker groups on this host',
        kind: 'lines',
        x: { label: 'groups of 3 nodes', unit: '' },
        y: { label: 'acknowledged', unit: 'messages/s' },
        series: [{ name: '', points: rows.map(({ count, rates }) => [count, median(rates)]) }],
      },
      {
        title: 'Processor time of all nodes for a message against broker groups',
        kind: 'lines',
        x: { label: 'groups of 3 nodes', unit: '' },
        y: { label: 'processor time', unit: 'µs' },
        series: [{ name: '', points: rows.map(({ count, micros }) => [count, median(micros)]) }],
      },
    ],
  }
}
