/** Scenarios that vary one parameter: offered rate, body size, topic count or connection count. */
import { Admin } from '../../src/client/index.ts'
import type { Axis, Chart } from '../../src/tools/report/chart.ts'
import { median } from '../../src/tools/report/statistics.ts'
import { maxOfNodes, runWorkload, timeRestart, TOPIC, withGroup } from '../group.ts'
import { IN_FLIGHT, paced, saturating } from '../load/loads.ts'
import { topicNames } from '../load/topic-names.ts'
import { rssMegabytesOf } from '../process-usage.ts'
import { type Bench, type Measured, Samples, type Scenario } from '../scenario.ts'
import { openFilesOf } from '../usage-sampler.ts'

interface Sweep {
  readonly x: Axis
  readonly points: readonly number[]
  /** Measures one point and reports each value through `record`. */
  readonly measure: (
    point: number,
    record: (metric: string, unit: string, ...values: readonly (number | undefined)[]) => void,
  ) => Promise<void>
}

/** Visits every point once per round, so that drift affects all points alike. Draws one plot per unit. */
async function sweep(bench: Bench, { x, points: all, measure }: Sweep): Promise<Measured> {
  const points = bench.isQuick ? all.slice(0, 2) : all
  const samples = new Samples()
  const units = new Map<string, string>()
  const nameOf = (point: number, metric: string): string =>
    `${x.label} ${`${point.toLocaleString('en-US')} ${x.unit}`.trim()}: ${metric}`
  for (let round = 0; round < bench.rounds; round++) {
    for (const point of points) {
      await measure(point, (metric, unit, ...values) => {
        units.set(metric, unit)
        samples.add(nameOf(point, metric), unit, ...values)
      })
    }
  }
  const plots = [...new Set(units.values())].map((unit): Chart => {
    const names = [...units.keys()].filter((metric) => units.get(metric) === unit)
    const series = names.map((name) => ({
      name,
      points: points
        .map((point) => [point, median(samples.values(nameOf(point, name)))] as const)
        .filter(([, y]) => !Number.isNaN(y)),
    }))
    return {
      title: `${names.join(', ')} by ${x.label}`,
      kind: 'lines',
      x: { ...x, isLog: true },
      y: { label: '', unit },
      series,
    }
  })
  return { metrics: samples.metrics, notes: [], plots: plots.filter(({ series }) => series[0]?.points.length !== 0) }
}

export const curve: Scenario = {
  name: 'curve',
  title: 'latency at fixed offered rates from 1,000/s to 100,000/s, 128 B',
  run: (bench) =>
    withGroup(bench, {}, (cluster) =>
      sweep(bench, {
        x: { label: 'offered rate', unit: '/s' },
        points: [1_000, 3_000, 10_000, 30_000, 50_000, 100_000],
        async measure(offered, record) {
          const { rate, p50, p99, p999 } = await runWorkload(bench, cluster, paced(`at${offered}`, offered))
          record('throughput', '/s', rate)
          record('p50', 'ms', p50)
          record('p99', 'ms', p99)
          record('p99.9', 'ms', p999)
        },
      }),
    ),
}

export const sizes: Scenario = {
  name: 'sizes',
  title: 'throughput with bodies of 128 B to 64 KiB',
  run: (bench) =>
    sweep(bench, {
      x: { label: 'body size', unit: 'B' },
      points: [128, 512, 1_024, 4_096, 16_384, 65_536],
      measure: (bodyBytes, record) =>
        withGroup(bench, {}, async (cluster) => {
          const workload = saturating(`size${bodyBytes}`, { bodyBytes, warmSeconds: 2, seconds: 5 })
          const { rate } = await runWorkload(bench, cluster, workload)
          record('throughput', '/s', rate)
          record('payload', 'MB/s', (rate * bodyBytes) / 1e6)
        }),
    }),
}

export const topics: Scenario = {
  name: 'topics',
  title: 'throughput, memory and restart time with 1 to 10,000 topics of four queues',
  run: (bench) =>
    sweep(bench, {
      x: { label: 'topics', unit: '' },
      points: [1, 100, 1_000, 10_000],
      measure: (count, record) =>
        withGroup(bench, {}, async (cluster) => {
          const pattern = `${TOPIC}*${count}`
          await createTopics(cluster.namesrv, topicNames(pattern))
          // The JIT needs longer to optimize the code paths for many topics.
          const { rate } = await runWorkload(bench, cluster, saturating(`topics${count}`, { warmSeconds: 10 }), pattern)
          record('throughput', '/s', rate)
          record('RSS of the largest node', 'MB', maxOfNodes(cluster, rssMegabytesOf))
          record('open files', '', maxOfNodes(cluster, openFilesOf))
          for (const node of cluster.nodes) record('restart', 'ms', await timeRestart(cluster, node, 'stop'))
        }),
    }),
}

async function createTopics(namesrv: string, names: readonly string[]): Promise<void> {
  const concurrency = 64
  const admin = new Admin({ namesrv })
  try {
    for (let at = 0; at < names.length; at += concurrency) {
      await Promise.all(names.slice(at, at + concurrency).map((topic) => admin.createTopic({ topic, queues: 4 })))
    }
  } finally {
    admin.close()
  }
}

export const connections: Scenario = {
  name: 'connections',
  title: 'throughput with 1 to 2,000 producer connections, 128 B',
  run: (bench) =>
    withGroup(bench, {}, (cluster) =>
      sweep(bench, {
        x: { label: 'connections', unit: '' },
        points: [1, 10, 100, 500, 2_000],
        async measure(clients, record) {
          for (const [name, inFlight] of [
            ['64 in flight per connection', 64],
            [`${IN_FLIGHT} in flight in total`, Math.ceil(IN_FLIGHT / clients)],
          ] as const) {
            const workload = saturating(`connections${clients}x${inFlight}`, { clients, inFlight })
            record(name, '/s', (await runWorkload(bench, cluster, workload)).rate)
          }
        },
      }),
    ),
}
