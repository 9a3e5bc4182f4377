/** Measures one system: at saturation, then at fixed rates below its peak. */
import { setTimeout as sleep } from 'node:timers/promises'
import * as z from 'zod/mini'
import { errorMessage } from '../../src/lib/errors.ts'
import { eventually } from '../children.ts'
import { CpuPerMessage, type NamedProcess } from '../load/cpu-per-message.ts'
import { compilingFromNow } from '../peers/compilers.ts'
import type { RunContext } from '../peers/contender.ts'
import { rssMegabytesOf, threadsOf } from '../process-usage.ts'
import type { Bench } from '../scenario.ts'
import { Generator } from './generator.ts'
import type { System, Variant } from './systems.ts'

/** One measurement. Rates are per second, latencies in milliseconds. */
export const Point = z.object({
  variant: z.string(),
  bodyBytes: z.number(),
  /** 0 at saturation. */
  offered: z.number(),
  acknowledged: z.number(),
  delivered: z.number(),
  /** The number of failed sends. */
  failed: z.number(),
  p50: z.number(),
  p99: z.number(),
  /** CPU time per delivered message, of all nodes and of the generator. */
  nodesMicros: z.number(),
  clientMicros: z.number(),
  /** Of the largest node. */
  rssMegabytes: z.number(),
  compilingPercent: z.optional(z.number()),
})
export type Point = z.infer<typeof Point>

export interface Plan {
  /** The fixed rates for a body size. Called after the system's own peak was recorded. */
  rates(bodyBytes: number): readonly number[]
  record(point: Point): void
}

const READY_WITHIN_MS = 90_000
const DRAIN_WITHIN_MS = 3_000
const POLL_MS = 50

/** Records each point as soon as it is measured, so that a failure keeps the earlier ones. */
export async function measureSystem(bench: Bench, run: RunContext, system: System, plan: Plan): Promise<void> {
  const { sizes, warmUpFactor, isSaturatedOnly } = bench.settings
  const program = await system.contender.load()
  const running = await system.contender.start(run)
  const generator = new Generator(run.children, program, running.address)
  try {
    const nodes = await running.nodes()
    for (const variant of system.variants) {
      const session = new Session({ bench, generator, nodes, variant, inFlight: system.inFlight })
      await session.open()
      await session.warmUp(variant.warmSeconds * warmUpFactor)
      for (const bodyBytes of sizes) {
        const peak = await session.measure(bodyBytes, 0)
        plan.record(peak)
        const rates = isSaturatedOnly ? [] : plan.rates(bodyBytes).filter((rate) => rate < 0.9 * peak.acknowledged)
        for (const rate of rates) plan.record(await session.measure(bodyBytes, rate))
      }
    }
  } catch (error) {
    throw new Error(`${errorMessage(error)}\n${running.output()}`.trim(), { cause: error })
  } finally {
    generator.kill()
    await running.close()
  }
}

interface SessionDeps {
  readonly bench: Bench
  readonly generator: Generator
  readonly nodes: readonly NamedProcess[]
  readonly variant: Variant
  readonly inFlight: number
}

class Session {
  readonly #deps: SessionDeps
  #topics = 0

  constructor(deps: SessionDeps) {
    this.#deps = deps
  }

  /** Switches to a new topic, and waits until its consumer receives what is sent. */
  async open(): Promise<void> {
    const { generator, variant } = this.#deps
    await generator.run('open', `EndToEnd_${variant.mode}_${this.#topics++}`, variant.mode)
    await generator.run('start', 128, 200, 16)
    const wait = { withinMs: READY_WITHIN_MS, everyMs: POLL_MS }
    const isReceiving = await eventually(async () => (await generator.run('report')).delivered > 0, wait)
    if (!isReceiving || !(await this.#drain(READY_WITHIN_MS))) {
      throw new Error(`the consumer did not receive its messages within ${READY_WITHIN_MS / 1_000} s`)
    }
  }

  async warmUp(seconds: number): Promise<void> {
    const { generator, inFlight, bench } = this.#deps
    if (seconds === 0) return
    await generator.run('start', bench.settings.sizes[0] ?? 128, 0, inFlight)
    await sleep(seconds * 1_000)
    await this.#stop()
  }

  async measure(bodyBytes: number, offered: number): Promise<Point> {
    const { bench, generator, nodes, variant, inFlight } = this.#deps
    const processes = [...nodes, { role: 'client', pid: generator.pid }]
    const durationMs = bench.settings.seconds * (offered === 0 ? 2_000 : 1_000)
    await generator.run('start', bodyBytes, offered, inFlight)
    await sleep(durationMs / 3)
    await generator.run('report')
    const cpu = new CpuPerMessage(processes)
    cpu.begin()
    const compiling = compilingFromNow(() => processes.flatMap(({ pid }) => threadsOf(pid)))
    await sleep(durationMs)
    const { seconds, acknowledged, delivered, failed, p50, p99 } = await generator.run('report')
    const used = cpu.end(delivered)
    const micros = (isClient: boolean): number =>
      used.reduce((sum, { role, micros: one }) => sum + ((role === 'client') === isClient ? one : 0), 0)
    const point: Point = {
      variant: variant.title,
      bodyBytes,
      offered,
      acknowledged: Math.round(acknowledged / seconds),
      delivered: Math.round(delivered / seconds),
      failed,
      p50,
      p99,
      nodesMicros: micros(false),
      clientMicros: micros(true),
      rssMegabytes: Math.max(0, ...nodes.map(({ pid }) => rssMegabytesOf(pid) ?? 0)),
      compilingPercent: compiling(),
    }
    await this.#stop()
    return point
  }

  /** Abandons a backlog that does not drain quickly, so that it cannot affect the next measurement. */
  async #stop(): Promise<void> {
    if (!(await this.#drain(DRAIN_WITHIN_MS))) await this.open()
  }

  async #drain(withinMs: number): Promise<boolean> {
    const { generator } = this.#deps
    await generator.run('stop')
    return eventually(async () => (await generator.run('report')).backlog <= 0, { withinMs, everyMs: POLL_MS })
  }
}
