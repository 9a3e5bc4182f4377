/** Tail latency: end-to-end latency over time at half of the peak rate, with the cause of every spike (`spikes.ts`). */
import { mkdirSync, readdirSync, readFileSync } from 'node:fs'
import { basename, join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import type { ProcessCluster } from '../../src/local-cluster/process-cluster.ts'
import type { Chart } from '../../src/tools/report/chart.ts'
import { formatNumber, markdownTable } from '../../src/tools/report/text.ts'
import { eventually } from '../children.ts'
import { countOf, failureList } from '../end-to-end/failures.ts'
import { Generator, Window } from '../end-to-end/generator.ts'
import { OWN_WARM_SECONDS, ownGenerator } from '../end-to-end/systems.ts'
import { EXPIRE_AT_ONCE, withGroup } from '../group.ts'
import { IN_FLIGHT } from '../load/loads.ts'
import { type Bench, type Measured, Samples, type Scenario } from '../scenario.ts'
import { compactionsIn, findSpikes, lengthOf, type Probed, type Spike } from '../spikes.ts'
import { FLUSH_MS, type Interval, LATE_MS, machineMs, readProbeRecords, STALLS_DIR } from '../stall-probe.ts'
import { recordSteal } from '../stolen-time.ts'

const DEFAULT_MINUTES = 5
const WAIT = { withinMs: 60_000, everyMs: 50 }

/** The part of the run with one body size. */
interface Phase extends Interval {
  readonly title: string
  readonly peak: number
  /** The whole phase. */
  readonly total: Window
}

export const tail: Scenario = {
  name: 'tail',
  title: 'end-to-end latency at half of peak throughput, and the cause of every spike',
  async run(bench) {
    if (process.platform !== 'linux') return { skipped: 'it needs /proc' }
    const stalls = join(bench.dir, 'stalls')
    mkdirSync(stalls)
    const probe = new URL('../stall-probe.ts', import.meta.url)
    const NODE_OPTIONS = `${process.env['NODE_OPTIONS'] ?? ''} --import=${probe.href}`
    const options = { environment: () => ({ [STALLS_DIR]: stalls, NODE_OPTIONS }), properties: () => EXPIRE_AT_ONCE }
    return withGroup(bench, options, (cluster) => measure(bench, cluster, stalls))
  },
}

async function measure(bench: Bench, cluster: ProcessCluster, stalls: string): Promise<Measured> {
  const { sizes, seconds, warmUpFactor, minutes = bench.isQuick ? 0.1 : DEFAULT_MINUTES } = bench.settings
  const program = { command: 'env', args: [`${STALLS_DIR}=${stalls}`, ownGenerator.command, ...ownGenerator.args] }
  const generator = new Generator(bench.children, program, Window, cluster.namesrv)
  const load = async (bodyBytes: number, rate: number, settleMs: number, forMs: number): Promise<Window & Interval> => {
    await generator.run('start', bodyBytes, rate, IN_FLIGHT)
    await sleep(settleMs)
    await generator.run('report')
    const startMs = machineMs()
    await sleep(forMs)
    const window = { startMs, endMs: machineMs(), ...(await generator.run('report')) }
    await generator.run('stop')
    await eventually(async () => (await generator.run('report')).backlog <= 0, WAIT)
    return window
  }
  const stopRecordingSteal = recordSteal()
  const phases: Phase[] = []
  try {
    await generator.run('open', 'Tail', 'pull')
    for (const [at, bodyBytes] of sizes.entries()) {
      const saturated = await load(
        bodyBytes,
        0,
        at === 0 ? 1_000 * OWN_WARM_SECONDS * warmUpFactor : 1_000,
        seconds * 1_000,
      )
      const peak = Math.round(saturated.delivered / saturated.seconds)
      if (peak === 0) throw new Error(`no message of ${bodyBytes} bytes was delivered`)
      bench.log(`${bodyBytes} B: the peak is ${peak}/s`)
      const total = await load(bodyBytes, Math.ceil(peak / 2), 2_000 * warmUpFactor, (60_000 * minutes) / sizes.length)
      phases.push({ title: `${formatNumber(bodyBytes)} B`, peak, total, startMs: total.startMs, endMs: total.endMs })
    }
    await sleep(2 * FLUSH_MS)
  } finally {
    generator.kill()
  }
  const processes: Probed[] = [
    { role: 'machine', records: stopRecordingSteal() },
    { role: 'client', records: readProbeRecords(stalls, generator.pid) },
    ...cluster.nodes.map(({ status, pid = 0, plan }) => ({
      role: status?.role ?? 'stopped',
      records: [...readProbeRecords(stalls, pid), ...compactionsUnder(plan.dir)],
    })),
  ]
  const results = phases.map((phase) => ({ ...phase, spikes: findSpikes(processes, phase) }))
  const failures = failureList(results.map(({ title, total }) => [title, total.failures]))
  const tables = [latencyTable(results), causeTable(results), ...failures].join('\n\n')
  const samples = new Samples()
  for (const { title, peak, total } of results) {
    samples.add(`${title}: peak`, '/s', peak)
    samples.add(`${title}: p50`, 'ms', total.p50)
    samples.add(`${title}: p99`, 'ms', total.p99)
    samples.add(`${title}: failed sends`, '', countOf(total.failures))
  }
  bench.log(`\n${tables}`)
  return { metrics: samples.metrics, notes: [], plots: results.map(timeline) }
}

function compactionsUnder(directory: string): Probed['records'] {
  const logs = readdirSync(directory, { recursive: true, encoding: 'utf8' }).filter((path) => basename(path) === 'LOG')
  return logs.flatMap((path) => compactionsIn(readFileSync(join(directory, path), 'latin1'), machineMs() - Date.now()))
}

type Result = Phase & { readonly spikes: readonly Spike[] }

const lateIn = (spikes: readonly Spike[]): number => spikes.reduce((sum, spike) => sum + spike.lateDeliveries, 0)
const slowestOf = (spikes: readonly Spike[]): string => formatNumber(Math.max(...spikes.map(lengthOf)))
const percent = (part: number, whole: number): string => `${((100 * part) / whole).toFixed(2)}%`

function latencyTable(results: readonly Result[]): string {
  return markdownTable([
    ['Body', 'Peak/s', 'Delivered/s', 'Seconds', 'p50 / p99 (ms)', `Later than ${LATE_MS} ms`, 'Failed sends'],
    ...results.map(({ title, peak, total: { delivered, seconds, p50, p99, failures }, spikes }) => [
      title,
      ...[peak, delivered / seconds, Math.round(seconds)].map(formatNumber),
      `${formatNumber(p50)} / ${formatNumber(p99)}`,
      percent(lateIn(spikes), delivered),
      String(countOf(failures)),
    ]),
  ])
}

function causeTable(results: readonly Result[]): string {
  const rows = results.flatMap(({ title, total, spikes }) =>
    [...new Set(spikes.map(({ cause }) => cause))]
      .map((cause) => ({ cause, own: spikes.filter((spike) => spike.cause === cause) }))
      .sort((a, b) => lateIn(b.own) - lateIn(a.own))
      .map(({ cause, own }) => [title, cause, byRole(own), percent(lateIn(own), total.delivered), slowestOf(own)]),
  )
  return markdownTable([['Body', 'Cause', 'Spikes, by process', 'Share of all deliveries', 'Slowest (ms)'], ...rows])
}

function byRole(spikes: readonly Spike[]): string {
  const roles = [...new Set(spikes.map(({ role }) => role))].sort()
  return roles.map((role) => `${role} ${spikes.filter((spike) => spike.role === role).length}`.trim()).join(', ')
}

/** The slowest delivery of each second. Seconds without a spike are drawn at the threshold. */
function timeline({ title, spikes, startMs, endMs }: Result): Chart {
  const slowest = Array.from({ length: Math.ceil((endMs - startMs) / 1_000) }, () => LATE_MS)
  for (const spike of spikes) {
    const second = Math.floor((spike.startMs - startMs) / 1_000)
    slowest[second] = Math.max(slowest[second] ?? 0, lengthOf(spike))
  }
  return {
    title: `Latency spikes, ${title}`,
    kind: 'lines',
    x: { label: 'time', unit: 's' },
    y: { label: 'slowest delivery', unit: 'ms', isLog: true },
    series: [{ name: title, points: [...slowest.entries()] }],
  }
}
