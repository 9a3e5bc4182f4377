/** Runs a load generator as a child process and collects its results. */
import type { ChildProcess, SpawnOptions } from 'node:child_process'
import { createInterface } from 'node:readline'
import { fileURLToPath } from 'node:url'
import { type LoadResult, readLoadLine, type Workload } from './workload.ts'

/** The command line of a load generator. The address, topic and workloads are appended. */
export interface LoadCommand {
  readonly command: string
  readonly args: readonly string[]
}

/**
 * The load generator that uses the RaftMQ client. It has up to 128,000 messages in flight, which would survive a
 * default 16 MB young generation and be copied repeatedly.
 */
export const ownLoad: LoadCommand = {
  command: process.execPath,
  args: ['--max-semi-space-size=256', fileURLToPath(new URL('./own-load.js', import.meta.url))],
}

export interface LoadRun {
  readonly spawn: (command: string, args: readonly string[], options: SpawnOptions) => ChildProcess
  readonly program: LoadCommand
  readonly address: string
  readonly topic: string
  readonly workloads: readonly Workload[]
  /** Called when the measured phase of a workload begins. */
  readonly onBegin?: (name: string, pid: number) => void
  readonly onEnd?: (name: string, stats: LoadResult, pid: number) => void
}

/** A generator that prints nothing for this long beyond a workload's duration is considered hung. */
const HANG_TIMEOUT_MS = 300_000
const STDERR_TAIL_CHARS = 4_096

/**
 * Resolves with the results by workload name. Rejects with the generator's stderr if it fails, hangs or omits a result.
 */
export async function runLoad(run: LoadRun): Promise<ReadonlyMap<string, LoadResult>> {
  const { program, address, topic, workloads } = run
  const args = [...program.args, address, topic, ...workloads.map((workload) => JSON.stringify(workload))]
  const child = run.spawn(program.command, args, { stdio: ['ignore', 'pipe', 'pipe'] })
  const results = new Map<string, LoadResult>()
  const longestMs = Math.max(0, ...workloads.map(({ seconds, warmSeconds }) => (seconds + warmSeconds) * 1_000))
  const watch = (): NodeJS.Timeout => setTimeout(() => child.kill('SIGKILL'), HANG_TIMEOUT_MS + longestMs).unref()
  let timer = watch()
  let stderr = ''
  child.stderr?.on('data', (chunk: Buffer) => {
    stderr = (stderr + chunk.toString()).slice(-STDERR_TAIL_CHARS)
  })
  if (child.stdout === null) throw new Error('the load generator has no stdout')
  createInterface({ input: child.stdout }).on('line', (text) => {
    clearTimeout(timer)
    timer = watch()
    const line = readLoadLine(text)
    if (line?.event === 'begin') run.onBegin?.(line.name, child.pid ?? 0)
    if (line?.event !== 'end') return
    results.set(line.name, line.stats)
    run.onEnd?.(line.name, line.stats, child.pid ?? 0)
  })
  const code = await new Promise<number | null>((resolve, reject) => {
    child.once('error', reject)
    child.once('close', resolve)
  }).finally(() => clearTimeout(timer))
  const missing = workloads.find(({ name }) => !results.has(name))
  if (code !== 0 || missing !== undefined) {
    throw new Error(`the load generator exited with code ${code}: ${stderr.trim()}`)
  }
  return results
}
