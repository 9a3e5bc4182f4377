/** Scenario `topics`: what many topics cost in throughput, memory, open files and time to start. */
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { Admin } from '../../src/client/index.ts'
import { saturating } from '../load/loads.ts'
import { topicNames } from '../load/topic-names.ts'
import { quickWorkload } from '../load/workload.ts'
import { NodeCluster, TOPIC } from '../node-cluster.ts'
import type { Plot } from '../../src/tools/report/plot.ts'
import { rssMegabytesOf } from '../process-usage.ts'
import { type Judged, needsRound, ratiosOf } from '../rounds.ts'
import type { Bench, Measured, Metric, Scenario } from '../scenario.ts'
import { openFilesOf } from '../usage-sampler.ts'

const BETWEEN = [100, 1_000]
const MOST = 10_000
const QUICK_MOST = 20
/** What the most topics take, of what one takes. */
const SHARE = { kind: 'least', value: 0.5, of: 'median' } as const
/** Code that serves many topics is compiled later than code that serves one. */
const WARM_SECONDS = 10
const QUEUES = 4
/** Topics that are made at the same time. */
const MAKING = 64

export const topics: Scenario = {
  name: 'topics',
  title: `1 to 10,000 topics of ${QUEUES} queues each, sent to in turns, 128 B, 3 nodes, sync flush, sync replication`,
  run: measure,
}

interface Row {
  readonly count: number
  readonly rate: number
  readonly rssMegabytes: number
  readonly openFiles: number
  readonly startMs: readonly number[]
}

async function measure(bench: Bench): Promise<Measured> {
  const rows: Row[] = []
  const most = bench.isQuick ? QUICK_MOST : MOST
  const run = async (count: number): Promise<void> => {
    const row = await rowOf(bench, count)
    rows.push(row)
    const { rate, rssMegabytes, openFiles, startMs } = row
    bench.say(
      `${count} topics: ${Math.round(rate)}/s, ${Math.round(rssMegabytes)} MB, ${openFiles} open files, start ${Math.round(Math.max(...startMs))} ms`,
    )
  }
  const ratesOf = (count: number): number[] => rows.filter((row) => row.count === count).map(({ rate }) => rate)
  const judged = (): Judged[] => [{ ratios: ratiosOf(ratesOf(most), ratesOf(1)), bar: SHARE }]
  for (const count of bench.isQuick ? [] : BETWEEN) await run(count)
  for (let done = 0; needsRound(done, judged(), bench.isQuick ? 1 : undefined); done++) {
    await run(1)
    await run(most)
  }
  const ones = rows.filter(({ count }) => count === 1)
  const counts = [...new Set(rows.map(({ count }) => count))].toSorted((a, b) => a - b)
  const metrics = counts.flatMap((count) => {
    const same = rows.filter((row) => row.count === count)
    return metricsOf(same, ones, count === most)
  })
  return { metrics, notes: [], plots: plotsOf(rows) }
}

async function rowOf(bench: Bench, count: number): Promise<Row> {
  const dir = join(bench.dir, String(count))
  const cluster = await NodeCluster.start({ nodes: 3, dir, flush: 'sync' })
  try {
    const pattern = count === 1 ? TOPIC : `${TOPIC}*${count}`
    await makeTopics(cluster.namesrv, topicNames(pattern))
    const workload = saturating(`topics${count}`, { warmSeconds: WARM_SECONDS })
    const figures = await cluster.loadOne(bench, bench.isQuick ? quickWorkload(workload) : workload, pattern)
    const largest = (of: (pid: number) => number | undefined): number =>
      Math.max(...cluster.processes.map(({ pid }) => of(pid) ?? 0))
    const [rssMegabytes, openFiles] = [largest(rssMegabytesOf), largest(openFilesOf)]
    const startMs = await cluster.restartEach()
    return { count, rate: figures.messages / figures.seconds, rssMegabytes, openFiles, startMs }
  } finally {
    await cluster.close()
    rmSync(dir, { recursive: true, force: true })
  }
}

async function makeTopics(namesrv: string, names: readonly string[]): Promise<void> {
  const admin = new Admin({ namesrv })
  try {
    for (let at = 0; at < names.length; at += MAKING) {
      await Promise.all(names.slice(at, at + MAKING).map((topic) => admin.createTopic({ topic, queues: QUEUES })))
    }
  } finally {
    admin.close()
  }
}

/** `same`: of one number of topics; `ones`: those of one topic, as often as the most were measured. */
function metricsOf(same: readonly Row[], ones: readonly Row[], isMost: boolean): readonly Metric[] {
  const [first] = same
  const name = (what: string): string => `${first?.count.toLocaleString('en-US')} × ${QUEUES}: ${what}`
  const bar = (kind: 'least' | 'most', value: number, of: 'median' | 'max'): Pick<Metric, 'bar'> =>
    isMost ? { bar: { kind, value, of } } : {}
  const ratios = same.map(({ rate }, n) => rate / (ones[n]?.rate ?? Number.NaN))
  const each = (of: (row: Row) => number): readonly number[] => same.map(of)
  return [
    { name: name('acknowledged'), unit: '/s', values: each(({ rate }) => rate) },
    { name: name('of what one topic takes'), unit: '×', values: ratios, ...(isMost ? { bar: SHARE } : {}) },
    {
      name: name('memory of the largest node (RSS)'),
      unit: 'MB',
      values: each((row) => row.rssMegabytes),
      ...bar('most', 400, 'max'),
    },
    {
      name: name('open files and sockets of a node'),
      unit: '',
      values: each((row) => row.openFiles),
      ...bar('most', 200, 'max'),
    },
    {
      name: name('start → ready after a clean stop'),
      unit: 'ms',
      values: same.flatMap(({ startMs }) => startMs),
      ...bar('most', 5_000, 'max'),
    },
  ]
}

function plotsOf(rows: readonly Row[]): readonly Plot[] {
  const x = { label: `topics of ${QUEUES} queues`, unit: '', isLog: true }
  const one = (title: string, y: Plot['y'], of: (row: Row) => number): Plot => ({
    title,
    kind: 'lines',
    x,
    y,
    series: [{ name: '', points: rows.map((row) => [row.count, of(row)] as const).toSorted(([a], [b]) => a - b) }],
  })
  return [
    one('Throughput against topics', { label: 'acknowledged', unit: 'messages/s' }, ({ rate }) => rate),
    one('Memory of a node against topics', { label: 'RSS', unit: 'MB' }, (row) => row.rssMegabytes),
  ]
}
