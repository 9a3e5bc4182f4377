/** One run of one system: start it, apply all workloads from one load generator, stop it. */
import { systemClock } from '../../src/lib/clock.ts'
import { errorMessage } from '../../src/lib/errors.ts'
import { CpuPerMessage, type CpuOfRole } from '../load/cpu-per-message.ts'
import { runLoad } from '../load/load-process.ts'
import type { LoadResult, Workload } from '../load/workload.ts'
import { memoryOf, type Memory, threadsOf } from '../process-usage.ts'
import { startStealTimeMeter } from '../stolen-time.ts'
import { compilingFromNow, untilCompiled } from './compilers.ts'
import type { Contender, Running, RunContext } from './contender.ts'

export interface WorkloadResult {
  readonly stats: LoadResult
  readonly cpu: readonly CpuOfRole[]
  /** CPU steal time. Alternating runs cancels drift, but not a host that is busy during only one of them. */
  readonly stolenPercent: number | undefined
  /** The JIT compilers' share of the CPU time of the nodes and the generator. */
  readonly compilingPercent: number | undefined
}

export interface RunResult {
  readonly workloads: ReadonlyMap<string, WorkloadResult>
  /** Memory per node after the load. */
  readonly memory: readonly Memory[]
}

const TOPIC = 'PeersBench'

interface Loads {
  readonly workloads: readonly Workload[]
  /** Whether the named workload extends its warm-up until the JIT compilers are idle. */
  readonly waitsForCompilers: (name: string) => boolean
}

export async function runContender(contender: Contender, loads: Loads, turn: RunContext): Promise<RunResult> {
  const running = await contender.start(turn)
  try {
    const measured = await load(contender, { ...loads, turn, running })
    const nodes = await running.nodes()
    return { workloads: measured, memory: nodes.flatMap(({ pid }) => memoryOf(pid) ?? []) }
  } catch (error) {
    throw new Error(`${contender.title}: ${errorMessage(error)}\n${running.output()}`.trim(), { cause: error })
  } finally {
    await running.close()
  }
}

async function load(
  contender: Contender,
  { workloads, waitsForCompilers, turn, running }: Loads & { turn: RunContext; running: Running },
): Promise<ReadonlyMap<string, WorkloadResult>> {
  const nodes = await running.nodes()
  const cpu = new CpuPerMessage(nodes)
  const threadsWith = (loadPid: number) => () => [loadPid, ...nodes.map(({ pid }) => pid)].flatMap(threadsOf)
  const results = new Map<string, WorkloadResult>()
  let stolen = startStealTimeMeter()
  let compiling: (() => number | undefined) | undefined
  await runLoad({
    spawn: (command, args, options) => turn.children.start(command, args, options),
    program: await contender.load(),
    address: running.address,
    topic: TOPIC,
    workloads,
    async untilWarm(name, pid) {
      if (waitsForCompilers(name)) await untilCompiled(threadsWith(pid), systemClock)
    },
    onBegin(_name, pid) {
      cpu.begin()
      stolen = startStealTimeMeter()
      compiling = compilingFromNow(threadsWith(pid))
    },
    onEnd: (name, stats) =>
      results.set(name, {
        stats,
        cpu: cpu.end(stats.messages),
        stolenPercent: stolen(),
        compilingPercent: compiling?.(),
      }),
  })
  return results
}
