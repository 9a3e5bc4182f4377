/** What the backup and slaves scopes share: one group under the recovery load, from startup to the report. */
import type { Driver } from '../../testkit/workloads/driver.ts'
import { type Expectation, RecoveryLoad, type RecoveryLoadOptions } from '../../testkit/workloads/recovery.ts'
import { ClientHost } from '../node/client-host.ts'
import type { Cluster } from '../node/cluster.ts'
import { simulatedDriver } from '../node/driver.ts'
import { environmentSteps, scheduleFaults } from '../node/fault-schedule.ts'
import type { Fault } from '../node/faults.ts'
import { tearDown } from '../node/harness.ts'
import { Operator } from '../node/operator.ts'
import { runWithTimeout } from '../node/recovery-phase.ts'
import { reportOf } from '../node/scope/run-seed.ts'
import type { SeedReport, SeedRequest } from '../seed-run.ts'

export type RecoveryRunOptions = Pick<RecoveryLoadOptions, 'onAcknowledged' | 'mayBeLost' | 'isRevived'>

/** Longer than a node keeps the backup of a client that has vanished. */
const TIMEOUT_MS = 90_000

export class RecoveryRun {
  readonly cluster: Cluster
  readonly host: ClientHost
  readonly operator: Operator
  readonly driver: Driver
  readonly load: RecoveryLoad
  readonly #request: SeedRequest
  #rounds = 0
  #lastStep = 0

  constructor(cluster: Cluster, request: SeedRequest, options: RecoveryRunOptions = {}) {
    this.cluster = cluster
    this.#request = request
    this.host = new ClientHost(cluster)
    this.operator = new Operator(cluster, this.host)
    this.driver = { ...simulatedDriver(cluster, this.host), pauseMs: 200 }
    this.load = new RecoveryLoad(this.driver, { longestDelayMs: 10_000, patienceMs: 15_000, ...options })
  }

  /** Starts the group and the load, and runs `phases`. */
  async report(phases: () => Promise<void>, close: () => void = () => {}): Promise<SeedReport> {
    const { cluster, host, load } = this
    let violation: unknown
    try {
      await cluster.startNameServers()
      for (const machine of cluster.machines) cluster.boot(machine)
      await this.complete('the group bootstraps and creates a topic', load.prepare())
      await phases()
    } catch (error) {
      violation = error
    }
    const messages = { history: { totals: load }, close: () => load.stop() }
    const report = reportOf(
      { cluster, messages },
      { seed: this.#request.seed, steps: { last: this.#lastStep }, violation },
    )
    await tearDown({ cluster, host, messages, features: [], tables: { stop: close } })
    return report
  }

  complete<T>(description: string, work: Promise<T>): Promise<T> {
    this.cluster.log(`-- waiting until ${description}`)
    return runWithTimeout(this.cluster, TIMEOUT_MS, description, work)
  }

  until(description: string, condition: () => boolean | Promise<boolean>): Promise<void> {
    const poll = async (): Promise<void> => {
      while (!(await condition())) await this.host.sleep(100)
    }
    return this.complete(description, poll())
  }

  async wait(delayMs: number): Promise<void> {
    await this.cluster.run(this.cluster.scheduler.nowMs + delayMs)
  }

  /** Runs one period of faults, and does not heal them. */
  async injectFaults<Target extends { readonly cluster: Cluster }, Name extends string>(
    faults: Readonly<Record<NoInfer<Name>, Fault<Target>>>,
    frequencies: Readonly<Record<Name, readonly [runs: number, weight: number]>>,
    harness: Target,
  ): Promise<void> {
    const { seed, without = new Set() } = this.#request
    const schedule = { faults, frequencies, runLongSteps: environmentSteps }
    const steps = scheduleFaults<Target, Name>(schedule, { harness, seed: seed + this.#rounds++ * 2 ** 24, without })
    try {
      await this.cluster.run(steps.endMs + 1)
    } finally {
      this.#lastStep = Math.max(this.#lastStep, steps.last)
    }
  }

  async verify(expectation: Expectation): Promise<void> {
    const verified = await this.complete('the messages are verified', this.load.verify(expectation))
    this.cluster.log(`verified: ${JSON.stringify(verified)}`)
  }
}
