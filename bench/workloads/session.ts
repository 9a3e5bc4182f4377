/**
 * Measures rows on running systems. A load generator reads one command per line, with tabs between its words,
 * and answers each with a `Report`:
 *
 * | Command | Effect |
 * | --- | --- |
 * | `open KEY=VALUE…` | Starts the clients of a row, and waits until every consumer has a message from each queue |
 * | `start SENDERS`, `stop` | Starts that many sending threads for each group, or waits for their last sends |
 * | `begin` | Waits until the reader of a backlog, if there is one, has resumed |
 * | `measure MS` | Waits for that time, or until the backlog has been read |
 * | `report` | None |
 * | `close` | Closes the clients |
 */
import { copyFileSync, existsSync, mkdirSync, rmSync, writeFileSync } from 'node:fs'
import { getPriority, setPriority } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import * as z from 'zod/mini'
import { present } from '../../src/lib/assert.ts'
import { type Children, eventually } from '../children.ts'
import { type CpuLimit, withCpuLimit } from '../cpu-limit.ts'
import { Generator, Window } from '../end-to-end/generator.ts'
import { jsonBodies } from '../load/json-bodies.ts'
import type { LoadCommand } from '../load/loads.ts'
import { allCompilersOf, compilingFromNow, WARM_PERCENT } from '../../src/local-cluster/rocketmq/compilers.ts'
import { threadsOf } from '../../src/process/threads.ts'
import type { Measurement } from './cells.ts'
import { cpuTimesOf, type Member, usageOf } from './cpu-times.ts'
import { evict, untilIdle } from './machine.ts'
import { APPLICATION, createResources, PREFIX } from './resources.ts'
import type { ClientName, Row } from './rows.ts'
import type { System } from './system.ts'

const Report = z.extend(Window, {
  sendP50: z.number(),
  sendP99: z.number(),
  /** Since `open`. */
  duplicates: z.number(),
  /** The messages that were read from the backlog. */
  oldMessages: z.number(),
})
type Report = z.infer<typeof Report>

/**
 * Seconds of warm-up. A row continues beyond `min` while code is compiled. The first row of each client on a system
 * also warms up the code that all of its rows share. It needs `calmSteps` steps in a row with little compilation,
 * because a JVM that is far from warm has such a step now and then.
 */
const WARM_UP = {
  remoting: { min: 16, max: 150, calmSteps: 8 },
  grpc: { min: 10, max: 70, calmSteps: 4 },
  /** For Node.js, with a warm load generator. */
  nodes: { min: 12, max: 60, calmSteps: 3 },
  ownCode: { min: 4, max: 24, calmSteps: 2 },
  further: { min: 2, max: 8, calmSteps: 2 },
  repeated: { min: 2, max: 4, calmSteps: 1 },
}
type WarmUp = (typeof WARM_UP)[ClientName]
const WARM_STEP_MS = 2_000
/** Long enough for a retry, and beyond that for a consumer that kept up. */
const DRAIN_MS = 2_000
const IDLE_WITHIN_MS = 8_000
/** Queues and batches take this long to adjust to a CPU limit. */
const LIMIT_SETTLE_MS = 1_500
const COMPILER_PRIORITY = -15

export type Programs = Partial<Record<ClientName, LoadCommand>>

/** One JVM for each client, which serves all systems and so stays warm. It has no clients between rows. */
export class Generators {
  readonly #children: Children
  readonly #programs: Programs
  readonly #running = new Map<ClientName, Generator<Report>>()
  readonly #warm = new Set<number>()

  constructor(children: Children, programs: Programs) {
    this.#children = children
    this.#programs = programs
  }

  of(client: ClientName): Generator<Report> {
    const earlier = this.#running.get(client)
    if (earlier?.isAlive === true) return earlier
    const generator = new Generator(this.#children, present(this.#programs[client], `the ${client} program`), Report)
    this.#running.set(client, generator)
    return generator
  }

  /** Whether the generator has run a row before. The next call returns true. */
  wasWarm({ pid }: Generator<Report>): boolean {
    return this.#warm.size === this.#warm.add(pid).size
  }

  close(): void {
    for (const generator of this.#running.values()) generator.kill()
  }
}

export interface SessionDeps {
  readonly system: System
  /** The system's data directory. */
  readonly dir: string
  readonly generators: Generators
  readonly isSecured: boolean
  /** The producers, each with its own connections, among which the senders are divided. */
  readonly producers: number
  readonly seconds: number
  readonly warmUpFactor: number
  /** Where the CPU profiles of the nodes go, if they take any. */
  readonly profileDir: string | undefined
  readonly isQuick: boolean
  /** Applies to the servers after the warm-up. */
  readonly limit?: CpuLimit
}

type Sample = Omit<Measurement, 'undelivered' | 'duplicates'>

let opened = 0

export class Session {
  readonly #deps: SessionDeps
  /** The clients and rows that have run. */
  readonly #warm = new Set<string>()

  constructor(deps: SessionDeps) {
    this.#deps = deps
  }

  /** Returns a measurement for each of `senderCounts`. They share the clients, which take seconds to start. */
  async measure(row: Row, senderCounts: readonly number[]): Promise<Measurement[]> {
    const { system, generators, isQuick } = this.#deps
    const generator = generators.of(row.client)
    const { address, proxyPids } = await system.endpoint(row.client)
    const notIdle = await untilIdle(system.allPids(), isQuick ? 0 : IDLE_WITHIN_MS)
    const measurements: Measurement[] = []
    try {
      await this.#open(row, generator, address, Math.max(...senderCounts))
      for (const senders of senderCounts) {
        await generator.run(`start\t${senders}`)
        await this.#warmUp(row, this.#warmUpOf(row, generator), [...system.pids, ...proxyPids, generator.pid])
        const sample = await this.#sampleUnderOneLeader(row, generator, proxyPids)
        let last = await generator.run('stop')
        const isDrained = async (): Promise<boolean> => {
          last = await generator.run('report')
          return last.backlog === 0
        }
        await eventually(isDrained, { withinMs: row.delayMs + DRAIN_MS, everyMs: 50 })
        const duplicates = measurements.reduce((count, earlier) => count - earlier.duplicates, last.duplicates)
        measurements.push({ undelivered: last.backlog, duplicates, notIdle, ...sample })
      }
      await generator.run('close')
    } catch (error) {
      generator.kill()
      throw error
    }
    return measurements
  }

  #warmUpOf({ client, name, hasOwnCode }: Row, generator: Generator<Report>): WarmUp {
    const { system, generators } = this.#deps
    const [isClientWarm, isRowWarm] = [client, name].map((key) => this.#warm.has(key))
    const isGeneratorWarm = generators.wasWarm(generator)
    this.#warm.add(client).add(name)
    if (!isClientWarm) return isGeneratorWarm && system.isJvm !== true ? WARM_UP.nodes : WARM_UP[client]
    // A generator that replaces a failed one is cold again.
    if (!isGeneratorWarm) return WARM_UP.ownCode
    return isRowWarm ? WARM_UP.repeated : hasOwnCode === true ? WARM_UP.ownCode : WARM_UP.further
  }

  async #sampleUnderOneLeader(row: Row, generator: Generator<Report>, proxyPids: readonly number[]): Promise<Sample> {
    const { system, limit } = this.#deps
    const leaders = await system.leaderPids()
    const sample = (): Promise<Sample> => this.#sample(row, generator, leaders, proxyPids)
    const limited = async (share: CpuLimit): Promise<Sample> => {
      // The ceiling of several groups is derived from the CPU times of one.
      const unlimited = system.brokers.length === 1 ? await sample() : undefined
      const pids = [...system.pids, ...proxyPids]
      return { ...(await withCpuLimit(pids, share, () => sleep(LIMIT_SETTLE_MS).then(sample))), unlimited }
    }
    const measured = await (limit === undefined ? sample() : limited(limit))
    if (leaders.length !== system.brokers.length || leaders.join() !== (await system.leaderPids()).join()) {
      throw new Error('a group did not keep one leader during the measurement')
    }
    return measured
  }

  async #open(row: Row, generator: Generator<Report>, address: string, senders: number): Promise<void> {
    const { system, dir, isSecured, producers } = this.#deps
    const name = `${PREFIX}${opened++}`
    const bodies = join(dir, `bodies-${row.bodyBytes}`)
    if (!existsSync(bodies)) writeFileSync(bodies, jsonBodies(row.bodyBytes))
    await createResources(system, name, row)
    const settings = {
      ...row,
      kind: row.name,
      name,
      address,
      bodies,
      brokers: system.brokers.length,
      brokerNames: system.brokers.join(),
      producers: Math.min(producers, senders),
      ...(isSecured && APPLICATION),
    }
    await generator.run(['open', ...Object.entries(settings).map((pair) => pair.join('='))].join('\t'))
    if (row.backlog !== undefined) await evict(dir, system.pids)
  }

  async #warmUp({ delayMs }: Row, { min, max, calmSteps }: WarmUp, pids: readonly number[]): Promise<void> {
    const { warmUpFactor } = this.#deps
    // Deliveries must have reached their steady rate, however short the warm-up is.
    const minMs = Math.max(Math.min(min, max * warmUpFactor) * 1_000, delayMs + 1_000)
    const endMs = performance.now() + max * warmUpFactor * 1_000
    const threads = (): ReturnType<typeof threadsOf> => pids.flatMap(threadsOf)
    // Among hundreds of busy threads, the compilers would get so little time that a cold JVM would look warm.
    const compilers = allCompilersOf(threads())
    prioritize(compilers, COMPILER_PRIORITY)
    let stepMs = Math.min(minMs, WARM_STEP_MS)
    await sleep(minMs - stepMs)
    for (let calm = 0; calm < calmSteps && stepMs > 0; stepMs = Math.min(WARM_STEP_MS, endMs - performance.now())) {
      const compiling = compilingFromNow(threads, allCompilersOf)
      await sleep(stepMs)
      calm = (compiling() ?? 0) <= WARM_PERCENT ? calm + 1 : 0
    }
    prioritize(compilers, getPriority())
  }

  async #sample(
    row: Row,
    generator: Generator<Report>,
    leaders: readonly number[],
    proxyPids: readonly number[],
  ): Promise<Sample> {
    const { system, seconds, profileDir } = this.#deps
    const brokers = system.pids.map((pid): Member => ({ role: leaders.includes(pid) ? 'leader' : 'follower', pid }))
    const processes: Member[] = [
      ...brokers,
      ...proxyPids.map((pid): Member => ({ role: 'proxy', pid })),
      { role: 'client', pid: generator.pid },
    ]
    if (profileDir !== undefined) for (const { pid } of brokers) process.kill(pid, 'SIGUSR2')
    const compiling = compilingFromNow(() => processes.flatMap(({ pid }) => threadsOf(pid)))
    await generator.run('begin')
    const before = usageOf(processes)
    // Reading hundreds of threads takes a while on a busy machine. Both readings follow a report, so the
    // messages are counted over the same length of time.
    const report = await generator.run(`measure\t${Math.round(seconds * 1_000)}`)
    const times = cpuTimesOf(before, usageOf(processes), report.acknowledged)
    const compilingPercent = compiling()
    if (profileDir !== undefined) await this.#saveProfiles(profileDir, row, brokers)
    return {
      sent: report.acknowledged / report.seconds,
      delivered: report.delivered / report.seconds,
      failures: report.failures,
      sendP50Ms: report.sendP50,
      sendP99Ms: report.sendP99,
      delayP50Ms: report.p50,
      delayP99Ms: report.p99,
      ...times,
      backlogRate: row.backlog === undefined ? undefined : report.oldMessages / report.seconds,
      compilingPercent,
    }
  }

  /** The second follower's profile replaces the first's. */
  async #saveProfiles(into: string, row: Row, nodes: readonly { role: string; pid: number }[]): Promise<void> {
    mkdirSync(into, { recursive: true })
    for (const { pid } of nodes) process.kill(pid, 'SIGUSR2')
    for (const { role, pid } of nodes) {
      const file = join(this.#deps.dir, String(pid))
      await eventually(() => existsSync(file), { withinMs: 30_000, everyMs: 20 })
      copyFileSync(file, join(into, `${row.name}-${role}.cpuprofile`))
      rmSync(file)
    }
  }
}

/** On Linux, each thread has its own priority. */
function prioritize(threads: readonly { readonly id: number }[], priority: number): void {
  try {
    for (const { id } of threads) setPriority(id, priority)
  } catch {
    // Raising a priority needs root. Without it, the warm-up only takes longer.
  }
}
