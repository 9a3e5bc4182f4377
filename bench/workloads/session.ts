/**
 * Measures rows on running systems. A load generator reads one command per line, with tabs between its words,
 * and answers each with a `Report`:
 *
 * | Command | Effect |
 * | --- | --- |
 * | `open KEY=VALUE…` | Starts the clients of a row, and waits until every consumer has received a message from each queue. |
 * | `start`, `stop` | Starts the sending threads, or waits for their last sends |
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
import { Generator, Window } from '../end-to-end/generator.ts'
import { CpuPerMessage, meanOfRole } from '../load/cpu-per-message.ts'
import { jsonBodies } from '../load/json-bodies.ts'
import type { LoadCommand } from '../load/loads.ts'
import { compilersOf, compilingFromNow, WARM_PERCENT } from '../peers/compilers.ts'
import { threadsOf } from '../process-usage.ts'
import type { Measurement } from './cells.ts'
import { evict } from './machine.ts'
import { APPLICATION, createResources, PREFIX } from './resources.ts'
import type { ClientName, Row } from './rows.ts'
import type { System } from './systems.ts'

const Report = z.extend(Window, {
  sendP99: z.number(),
  /** Since `open`. */
  duplicates: z.number(),
  /** The messages that were read from the backlog. */
  oldMessages: z.number(),
})
type Report = z.infer<typeof Report>

const BODY_BYTES = 1_024
/**
 * Seconds of warm-up. A row continues beyond `min` while JVMs are compiling. The first row of each client on a system
 * also warms up the code that all of its rows share. It needs `calmSteps` steps in a row with little compilation,
 * because a JVM that is far from warm has such a step now and then.
 */
const WARM_UP = {
  remoting: { min: 16, max: 150, calmSteps: 8 },
  grpc: { min: 10, max: 70, calmSteps: 4 },
  ownCode: { min: 4, max: 24, calmSteps: 2 },
  further: { min: 2, max: 8, calmSteps: 2 },
}
const WARM_STEP_MS = 2_000
/** Long enough for a retry, and beyond that for a consumer that kept up. */
const DRAIN_MS = 2_000
const COMPILER_PRIORITY = -15

export type Programs = Partial<Record<ClientName, LoadCommand>>

/** One JVM for each client, which serves all systems and so stays warm. It has no clients between rows. */
export class Generators {
  readonly #children: Children
  readonly #programs: Programs
  readonly #running = new Map<ClientName, Generator<Report>>()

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

  close(): void {
    for (const generator of this.#running.values()) generator.kill()
  }
}

export interface SessionDeps {
  readonly system: System
  /** The system's data directory. */
  readonly dir: string
  readonly generators: Generators
  readonly isDeployed: boolean
  readonly seconds: number
  readonly warmUpFactor: number
  /** Where the CPU profiles of the nodes go, if they take any. */
  readonly profileDir: string | undefined
}

let opened = 0

export class Session {
  readonly #deps: SessionDeps
  /** A generator that replaces a failed one is cold again. */
  readonly #warmGenerators = new Set<Generator<Report>>()

  constructor(deps: SessionDeps) {
    this.#deps = deps
  }

  async measure(row: Row): Promise<Measurement> {
    const { system, generators } = this.#deps
    const generator = generators.of(row.client)
    const { address, proxyPids } = await system.endpoint(row.client)
    try {
      await this.#open(row, generator, address)
      await generator.run('start')
      await this.#warmUp(row, generator, [...system.pids, ...proxyPids, generator.pid])
      const measured = await this.#sample(row, generator, proxyPids)
      let last = await generator.run('stop')
      const isDrained = async (): Promise<boolean> => {
        last = await generator.run('report')
        return last.backlog === 0
      }
      await eventually(isDrained, { withinMs: row.delayMs + DRAIN_MS, everyMs: 50 })
      await generator.run('close')
      return { undelivered: last.backlog, duplicates: last.duplicates, ...measured }
    } catch (error) {
      generator.kill()
      throw error
    }
  }

  async #open(row: Row, generator: Generator<Report>, address: string): Promise<void> {
    const { system, dir, isDeployed } = this.#deps
    const name = `${PREFIX}${opened++}`
    const bodies = join(dir, 'bodies')
    if (!existsSync(bodies)) writeFileSync(bodies, jsonBodies(BODY_BYTES))
    await createResources(system.admin, name, row)
    const settings = { ...row, kind: row.name, name, address, bodies, ...(isDeployed && APPLICATION) }
    await generator.run(['open', ...Object.entries(settings).map((pair) => pair.join('='))].join('\t'))
    if (row.backlog !== undefined) await evict(dir, system.pids)
  }

  async #warmUp(
    { client, delayMs, hasOwnCode }: Row,
    generator: Generator<Report>,
    pids: readonly number[],
  ): Promise<void> {
    const { warmUpFactor } = this.#deps
    const further = hasOwnCode === true ? 'ownCode' : 'further'
    const { min, max, calmSteps } = WARM_UP[this.#warmGenerators.has(generator) ? further : client]
    this.#warmGenerators.add(generator)
    // Deliveries must have reached their steady rate, however short the warm-up is.
    const minMs = Math.max(Math.min(min, max * warmUpFactor) * 1_000, delayMs + 1_000)
    const endMs = performance.now() + max * warmUpFactor * 1_000
    const threads = (): ReturnType<typeof threadsOf> => pids.flatMap(threadsOf)
    // Among hundreds of busy threads, the compilers would get so little time that a cold JVM would look warm.
    const compilers = compilersOf(threads())
    prioritize(compilers, COMPILER_PRIORITY)
    let stepMs = Math.min(minMs, WARM_STEP_MS)
    await sleep(minMs - stepMs)
    for (let calm = 0; calm < calmSteps && stepMs > 0; stepMs = Math.min(WARM_STEP_MS, endMs - performance.now())) {
      const compiling = compilingFromNow(threads)
      await sleep(stepMs)
      calm = (compiling() ?? 0) <= WARM_PERCENT ? calm + 1 : 0
    }
    prioritize(compilers, getPriority())
  }

  async #sample(
    row: Row,
    generator: Generator<Report>,
    proxyPids: readonly number[],
  ): Promise<Omit<Measurement, 'undelivered' | 'duplicates'>> {
    const { system, seconds, profileDir } = this.#deps
    const leaderPid = await system.leaderPid()
    const brokers = system.pids.map((pid) => ({ role: pid === leaderPid ? 'leader' : 'follower', pid }))
    const processes = [
      ...brokers,
      ...proxyPids.map((pid) => ({ role: 'proxy', pid })),
      { role: 'client', pid: generator.pid },
    ]
    const cpu = new CpuPerMessage(processes)
    if (profileDir !== undefined) for (const { pid } of brokers) process.kill(pid, 'SIGUSR2')
    const compiling = compilingFromNow(() => processes.flatMap(({ pid }) => threadsOf(pid)))
    await generator.run('begin')
    cpu.begin()
    const report = await generator.run(`measure\t${Math.round(seconds * 1_000)}`)
    const micros = cpu.end(report.acknowledged)
    const compilingPercent = compiling()
    if (profileDir !== undefined) await this.#saveProfiles(profileDir, row, brokers)
    if (leaderPid === undefined || leaderPid !== (await system.leaderPid())) {
      throw new Error('the group did not keep one leader during the measurement')
    }
    return {
      sent: report.acknowledged / report.seconds,
      delivered: report.delivered / report.seconds,
      failures: report.failures,
      sendP99Ms: report.sendP99,
      delayP50Ms: report.p50,
      delayP99Ms: report.p99,
      leaderMicros: meanOfRole(micros, /leader/)[0],
      followerMicros: meanOfRole(micros, /follower/)[0],
      proxyMicros: meanOfRole(micros, /proxy/)[0],
      clientMicros: meanOfRole(micros, /client/)[0],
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
