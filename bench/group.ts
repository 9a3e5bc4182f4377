/** Runs workloads against a fresh three-node broker group. */
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { fileURLToPath } from 'node:url'
import { ProcessCluster, type ProcessClusterOptions } from '../src/local-cluster/process-cluster.ts'
import type { NodeProcess } from '../src/local-cluster/node-process.ts'
import { present } from '../src/lib/assert.ts'
import { systemClock } from '../src/lib/clock.ts'
import { distDir } from '../testkit/paths.ts'
import { numberAt } from './json-path.ts'
import type { PacedSends } from './load/loads.ts'
import type { Bench } from './scenario.ts'

export const TOPIC = 'RaftmqBench'

/** Settings with which retention deletes every full segment, as it does on a node in its steady state. */
export const EXPIRE_AT_ONCE = Object.entries({
  fileReservedTime: '0',
  deleteWhen: Array.from({ length: 24 }, (_, hour) => String(hour).padStart(2, '0')).join(';'),
})

/** Calls `use` with a running group, then kills it and removes its data. Defaults: sync flush, sync replication. */
export async function withGroup<T>(
  bench: Bench,
  options: Partial<ProcessClusterOptions>,
  use: (cluster: ProcessCluster) => Promise<T>,
): Promise<T> {
  const dir = mkdtempSync(join(bench.dir, 'group-'))
  const defaults = { nodes: 3, dir, flush: 'sync', replication: 'sync', disk: 'plain', distDir } as const
  const cluster = await ProcessCluster.start({ ...defaults, ...options })
  try {
    return await use(cluster)
  } finally {
    await cluster.kill()
    rmSync(dir, { recursive: true, force: true })
  }
}

/** A load generator that runs this much longer than it should is considered hung. */
const HANG_TIMEOUT_MS = 300_000

/** Sends at a fixed rate from another process. The latencies are in milliseconds. */
export async function sendPaced(
  bench: Bench,
  { namesrv }: ProcessCluster,
  load: Omit<PacedSends, 'namesrv' | 'warmSeconds'>,
): Promise<{ readonly p50: number; readonly p99: number; readonly failed: number }> {
  const seconds = bench.isQuick ? Math.min(2, load.seconds) : load.seconds
  const sends: PacedSends = { ...load, namesrv, seconds, warmSeconds: bench.isQuick ? 1 : 2 }
  const program = fileURLToPath(new URL('load/paced-sends.ts', import.meta.url))
  // The sends in flight would survive the default young generation, and be copied repeatedly.
  const child = bench.children.start(process.execPath, ['--max-semi-space-size=256', program, JSON.stringify(sends)], {
    stdio: ['ignore', 'pipe', 'inherit'],
    timeout: HANG_TIMEOUT_MS + seconds * 1_000,
    killSignal: 'SIGKILL',
  })
  const [report] = await Promise.all([text(present(child.stdout, 'a pipe')), once(child, 'close')])
  if (child.exitCode !== 0) throw new Error(`the load generator exited with ${child.exitCode ?? child.signalCode}`)
  const value = (...path: string[]): number => numberAt(report, ...path)
  const p99 = value('latencyMs', 'p99')
  const failed = value('failed') + value('indeterminate')
  bench.log(`sends: ${Math.round(value('acknowledged') / value('seconds'))}/s, p99 ${p99} ms, ${failed} failed`)
  return { p50: value('latencyMs', 'p50'), p99, failed }
}

/** The running nodes, named for plots. */
export function processesOf({ nodes }: ProcessCluster): readonly { name: string; role: string; pid: number }[] {
  return nodes.flatMap(({ id, status, pid }) => {
    const role = status?.role ?? 'starting'
    return pid === undefined ? [] : [{ name: `${id} (${role})`, role, pid }]
  })
}

/** The highest value of a per-process statistic; undefined if the platform does not report it. */
export function maxOfNodes(cluster: ProcessCluster, read: (pid: number) => number | undefined): number | undefined {
  const values = processesOf(cluster).flatMap(({ pid }) => read(pid) ?? [])
  return values.length === 0 ? undefined : Math.max(...values)
}

/** Restarts a node and returns the milliseconds from process start until the whole group is ready. */
export async function timeRestart(cluster: ProcessCluster, node: NodeProcess, how: 'stop' | 'kill'): Promise<number> {
  await node[how]()
  const startMs = systemClock.monotonicMs()
  node.start()
  await cluster.waitUntilServing()
  return systemClock.monotonicMs() - startMs
}
