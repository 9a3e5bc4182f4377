/** A model of a machine, on which the schedule of a speed step runs in simulated time. */
import { type Random, seededRandom } from '../../../src/lib/prng.ts'
import { type Parameters, QUICK } from '../../../src/tools/compare/plan.ts'
import type { Comparison } from '../../../src/tools/compare/results.ts'
import { type Setup, setupsOf } from '../../../src/tools/compare/setups.ts'
import { type Deadlines, type Meter, speedRounds } from '../../../src/tools/compare/speed-rounds.ts'
import { present } from '../../../src/lib/assert.ts'
import { comparisonOf } from './results.ts'

/** Returns by how many times the machine is slower for a measurement that begins at `atSeconds`. */
export type Background = (random: Random) => (atSeconds: number) => number

export interface Model {
  readonly background?: Background
  readonly parameters?: Partial<Parameters>
  /** By how many times the latency of a setup really is lower. By default, all are one mode under different names. */
  readonly speedup?: (setup: Setup) => number
  /** The messages per second that a setup sustains. */
  readonly capacity?: (setup: Setup) => number
  readonly switchMs?: number
  readonly deadlines?: Deadlines
}

export class Machine implements Meter {
  nowMs = 0
  readonly #model: Model
  readonly #slowdownAt: (atSeconds: number) => number
  readonly #parameters: Parameters
  #setup: Setup

  constructor(model: Model, seed = 0) {
    this.#model = model
    this.#slowdownAt = model.background?.(seededRandom(seed)) ?? (() => 1)
    this.#parameters = { ...QUICK, kills: 0, ...model.parameters }
    this.#setup = present(setupsOf(this.#parameters)[0], 'the default mode')
  }

  async switchTo(setup: Setup): Promise<void> {
    this.#setup = setup
    this.nowMs += this.#model.switchMs ?? 50
  }

  async sustainedRate(offeredPerSecond: number): Promise<number> {
    this.nowMs += this.#capacity < offeredPerSecond ? 5_000 : 1_000
    return Math.min(this.#capacity, offeredPerSecond)
  }

  async measure(seconds: number, ratePerSecond: number | undefined): ReturnType<Meter['measure']> {
    const slowdown = this.#slowdownAt(this.nowMs / 1_000)
    const p50Ms = (10 * slowdown) / (this.#model.speedup?.(this.#setup) ?? 1)
    const acknowledged = seconds * (ratePerSecond ?? this.#capacity / slowdown)
    this.nowMs += seconds * 1_000
    const latencies = { p50Ms, p99Ms: 2 * p50Ms, p999Ms: 9, maxMs: 20, deliveryP50Ms: 2 * p50Ms }
    return { seconds, acknowledged, failed: 0, ...latencies, bytesWritten: 1 }
  }

  /** Runs one speed step. */
  async compare(): Promise<Comparison> {
    const parameters = this.#parameters
    const setup = this.#setup
    const { deadlines = { plannedMs: Infinity, latestMs: Infinity } } = this.#model
    const clock = { monotonicMs: () => this.nowMs }
    const speed = await speedRounds(this, { clock, parameters, deadlines, round: 1, print() {} })
    return {
      ...comparisonOf(() => [], []),
      parameters: { ...parameters, ratePerSecond: speed.ratePerSecond },
      results: [{ ...speed, kind: 'speed', round: 1, setup, bytesFrom: 'logs' }],
    }
  }

  get #capacity(): number {
    return this.#model.capacity?.(this.#setup) ?? 50_000
  }
}
