/** Many seeds, in worker processes: each has a processor of its own, and one that breaks takes no other with it. */
import { fork, type ChildProcess } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { availableParallelism } from 'node:os'
import type { ChunkReport, World } from './chunk.ts'

export interface CampaignDeps {
  /** The program of a worker (`worker.js` of a tree that was built). */
  readonly worker: string
  readonly world: World
  readonly from: number
  readonly count: number
  readonly jobs?: number | undefined
  readonly chunkSeeds: number
  /** Told of every chunk; false: enough. */
  readonly onChunk: (report: ChunkReport, from: number) => boolean
}

/** A seed takes a second or so and tens of megabytes: one that takes more than these has lost its way. */
const CHUNK_MS_MAX = 300_000
const WORKER_HEAP_MB = 1024
const LOOK_EVERY_MS = 1_000

/** Resolves when all seeds were run, or enough. A worker that ends by itself counts as a failure of its chunk. */
export async function runCampaign(deps: CampaignDeps): Promise<void> {
  const { from, count, chunkSeeds } = deps
  const endSeed = from + count
  const jobs = Math.min(deps.jobs ?? availableParallelism(), Math.ceil(count / chunkSeeds))
  let next = from
  let isEnough = false
  const work = async (): Promise<void> => {
    let worker = start(deps.worker)
    while (next < endSeed && !isEnough) {
      const first = next
      next = Math.min(first + chunkSeeds, endSeed)
      const chunk = { world: deps.world, from: first, count: next - first }
      const report = await ask(worker, chunk)
      isEnough = !deps.onChunk(report ?? brokenChunk(first, chunk.count), first) || isEnough
      if (report === undefined) worker = start(deps.worker)
    }
    worker.disconnect()
  }
  await Promise.all(Array.from({ length: jobs }, work))
}

const V8_OPTIONS = [
  `--max-old-space-size=${WORKER_HEAP_MB}`,
  // A young heap of 16 MB is full of what still lives.
  '--max-semi-space-size=32',
  // Workers take all processors: V8's own threads would only take turns with them.
  '--single-threaded',
  // A third of a worker's first half minute is the compiler's, and one that hunts a mutant lives no longer.
  '--max-inlined-bytecode-size-cumulative=100',
  '--min-semi-space-size=32',
  '--no-allocation-site-pretenuring',
]

const start = (program: string): ChildProcess => fork(program, { execArgv: V8_OPTIONS })

/** Undefined when the worker ended instead. */
function ask(worker: ChildProcess, chunk: object): Promise<ChunkReport | undefined> {
  return new Promise((resolve) => {
    const beganMs = ownTimeMs(worker)
    const timer = setInterval(() => {
      if (ownTimeMs(worker) - beganMs >= CHUNK_MS_MAX) worker.kill('SIGKILL')
    }, LOOK_EVERY_MS)
    const onEnd = (): void => {
      clearInterval(timer)
      resolve(undefined)
    }
    worker.once('exit', onEnd)
    worker.once('message', (report: ChunkReport) => {
      worker.off('exit', onEnd)
      clearInterval(timer)
      resolve(report)
    })
    worker.send(chunk)
  })
}

/**
 * A clock that stands while the worker waits for a processor, where the system tells that (Linux: the second number of
 * `schedstat`, in nanoseconds). One that gives way to other work has not lost its own.
 */
function ownTimeMs({ pid }: ChildProcess): number {
  try {
    return performance.now() - Number(readFileSync(`/proc/${pid}/schedstat`, 'latin1').split(' ')[1]) / 1e6
  } catch {
    return performance.now()
  }
}

function brokenChunk(seed: number, seeds: number): ChunkReport {
  const message = `a worker ended, or had no memory or time left, while it ran ${seeds} seeds from ${seed} on`
  return { seeds, simulatedMs: 0, leaders: 0, commits: 0, faults: {}, failures: [{ seed, rule: 'process', message }] }
}
