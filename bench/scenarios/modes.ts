/** The cost of each combination of flush and replication mode. */
import type { Chart } from '../../src/tools/report/chart.ts'
import { median } from '../../src/tools/report/statistics.ts'
import { maxOfNodes, processesOf, runWorkloads, withGroup } from '../group.ts'
import { CpuPerMessage, meanOfRole } from '../load/cpu-per-message.ts'
import { paced, saturating } from '../load/loads.ts'
import { rssMegabytesOf } from '../process-usage.ts'
import { type Bench, type Measured, Samples, type Scenario } from '../scenario.ts'

const MODES = (['sync', 'async'] as const).flatMap((replication) =>
  (['sync', 'async'] as const).map((flush) => ({
    flush,
    replication,
    name: `${flush} flush, ${replication} replication`,
  })),
)

export const modes: Scenario = {
  name: 'modes',
  title: 'peak throughput and latency at 3,000/s in each flush and replication mode, 128 B',
  run: measure,
}

async function measure(bench: Bench): Promise<Measured> {
  const samples = new Samples()
  for (let round = 1; round <= bench.rounds; round++) {
    for (const { name, ...mode } of MODES) {
      bench.log(`round ${round}: ${name}`)
      await withGroup(bench, mode, async (cluster) => {
        const cpu = new CpuPerMessage(processesOf(cluster))
        await runWorkloads(bench, cluster, {
          workloads: [saturating('peak'), paced('fixed', 3_000)],
          onBegin: () => cpu.begin(),
          onEnd(workload, { messages, seconds, p50, p99 }) {
            if (workload === 'fixed') {
              samples.add(`${name}: p50 at 3,000/s`, 'ms', p50)
              samples.add(`${name}: p99 at 3,000/s`, 'ms', p99)
              return
            }
            const micros = cpu.end(messages)
            samples.add(`${name}: throughput`, '/s', messages / seconds)
            samples.add(`${name}: leader CPU per message`, 'µs', ...meanOfRole(micros, /^leader$/))
            samples.add(`${name}: follower CPU per message`, 'µs', ...meanOfRole(micros, /^follower$/))
          },
        })
        samples.add(`${name}: RSS of the largest node`, 'MB', maxOfNodes(cluster, rssMegabytesOf))
      })
    }
  }
  const plot = (label: string, unit: string): Chart => ({
    title: `${label} by mode`,
    kind: 'bars',
    categories: MODES.map(({ flush, replication }) => `${flush} × ${replication}`),
    x: { label: 'flush × replication', unit: '' },
    y: { label, unit },
    series: [{ name: '', points: MODES.map(({ name }, at) => [at, median(samples.values(`${name}: ${label}`))]) }],
  })
  return { metrics: samples.metrics, notes: [], plots: [plot('throughput', '/s'), plot('p99 at 3,000/s', 'ms')] }
}
