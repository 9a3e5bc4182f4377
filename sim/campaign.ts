/** Runs a range of seeds in parallel worker processes, so that a crashing seed affects only its own chunk. */
import { fork, type ChildProcess } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { availableParallelism } from 'node:os'
import type { ChunkReport, RunSettings } from './chunk.ts'
import type { Mutant } from './mutants/mutant.ts'

export interface CampaignDeps {
  /** A bug that the workers apply to the sources. */
  readonly mutant?: Mutant
  readonly settings: RunSettings
  readonly from: number
  readonly count: number
  readonly jobs?: number | undefined
  readonly chunkSeeds: number
  /** Called with each chunk's report. Return false to stop the campaign. */
  readonly onChunk: (report: ChunkReport) => boolean
}

/** A seed needs about a second and tens of megabytes. A worker that exceeds these limits is considered runaway. */
const CHUNK_MS_MAX = 300_000
const WORKER_HEAP_MB = 1024
const POLL_INTERVAL_MS = 1_000

/** Resolves when all seeds have run or `onChunk` returns false. A worker exit counts as a failure of its chunk. */
export async function runCampaign(deps: CampaignDeps): Promise<void> {
  const { from, count, chunkSeeds } = deps
  const endSeed = from + count
  const jobs = Math.min(deps.jobs ?? availableParallelism(), Math.ceil(count / chunkSeeds))
  let next = from
  let isStopped = false
  const work = async (): Promise<void> => {
    let worker = start(deps.mutant)
    while (next < endSeed && !isStopped) {
      const first = next
      next = Math.min(first + chunkSeeds, endSeed)
      const chunk = { settings: deps.settings, from: first, count: next - first }
      const report = await sendRequest(worker, chunk)
      isStopped = !deps.onChunk(report ?? crashedChunkReport(first, chunk.count)) || isStopped
      if (report === undefined) worker = start(deps.mutant)
    }
    worker.disconnect()
  }
  await Promise.all(Array.from({ length: jobs }, work))
}

const V8_OPTIONS = [
  `--max-old-space-size=${WORKER_HEAP_MB}`,
  // With the default 16 MB semi-space, too many objects survive each scavenge.
  '--max-semi-space-size=32',
  // The workers already use every CPU, so V8's background threads would only compete with them.
  '--single-threaded',
  // Limit inlining: JIT compilation takes a third of the first 30 s, and mutant workers rarely run longer.
  '--max-inlined-bytecode-size-cumulative=100',
  '--min-semi-space-size=32',
  '--no-allocation-site-pretenuring',
]

function start(mutant: Mutant | undefined): ChildProcess {
  const preload = mutant === undefined ? [] : ['--import', import.meta.resolve('./mutants/preload.ts')]
  const env = { ...process.env, MUTANT: JSON.stringify(mutant) }
  return fork(new URL('worker.ts', import.meta.url), { execArgv: [...V8_OPTIONS, ...preload], env })
}

/** Runs a chunk on a worker. Resolves with undefined if the worker exits first. */
function sendRequest(worker: ChildProcess, chunk: object): Promise<ChunkReport | undefined> {
  return new Promise((resolve) => {
    const startMs = timeExcludingCpuWaitMs(worker)
    const timer = setInterval(() => {
      if (timeExcludingCpuWaitMs(worker) - startMs >= CHUNK_MS_MAX) worker.kill('SIGKILL')
    }, POLL_INTERVAL_MS)
    const onExit = (): void => {
      clearInterval(timer)
      resolve(undefined)
    }
    worker.once('exit', onExit)
    worker.once('message', (report: ChunkReport) => {
      worker.off('exit', onExit)
      clearInterval(timer)
      resolve(report)
    })
    worker.send(chunk)
  })
}

/**
 * Monotonic time minus the time the worker spent waiting for a CPU, so that machine load does not cause timeouts. On
 * Linux the wait is the second field of `schedstat`, in nanoseconds; elsewhere it is ignored.
 */
function timeExcludingCpuWaitMs({ pid }: ChildProcess): number {
  try {
    return performance.now() - Number(readFileSync(`/proc/${pid}/schedstat`, 'latin1').split(' ')[1]) / 1e6
  } catch {
    return performance.now()
  }
}

function crashedChunkReport(seed: number, seeds: number): ChunkReport {
  const message = `a worker crashed, ran out of memory or timed out while running ${seeds} seeds starting at ${seed}`
  return { seeds, simulatedMs: 0, leaders: 0, commits: 0, faults: {}, failures: [{ seed, rule: 'process', message }] }
}
