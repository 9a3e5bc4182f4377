/**
 * Schedules the random steps of a run. Each step has a separate random generator, so the shrinker can skip one without
 * changing the others.
 */
import { seededRandom, type Random } from '../../src/lib/prng.ts'
import type { Scheduler } from './scheduler.ts'

export interface StepsDeps<Name extends string> {
  readonly scheduler: Scheduler
  readonly seed: number
  readonly durationMs: number
  /** Mean time between steps. */
  readonly everyMs: number
  /** The relative frequency of each action. Omitted actions never run. */
  readonly weights: Readonly<Partial<Record<Name, number>>>
  readonly without: ReadonlySet<number>
  readonly act: (name: Name, step: number, random: Random) => void
}

/** Lower numbers are reserved for settings that apply to the whole run. */
const FIRST_STEP = 10

export function stepRandom(seed: number, step: number): Random {
  return seededRandom(Math.imul(seed, 0x9e3779b1) + step)
}

export class Steps<Name extends string> {
  readonly #deps: StepsDeps<Name>
  readonly #weights: readonly (readonly [name: Name, weight: number])[]
  readonly #total: number
  /** No step runs at or after this time. */
  readonly endMs: number
  #last = FIRST_STEP - 1

  constructor(deps: StepsDeps<Name>) {
    this.#deps = deps
    const names = Object.keys(deps.weights).filter((name): name is Name => name in deps.weights)
    this.#weights = names.map((name) => [name, deps.weights[name] ?? 0])
    this.#total = this.#weights.reduce((sum, [, weight]) => sum + weight, 0)
    this.endMs = deps.scheduler.nowMs + deps.durationMs
    this.#next()
  }

  /** The number of the last step so far. */
  get last(): number {
    return this.#last
  }

  #next(): void {
    const { scheduler, seed, everyMs, without, act } = this.#deps
    if (scheduler.nowMs >= this.endMs) return
    const step = ++this.#last
    const random = stepRandom(seed, step)
    let at = random.next() * this.#total
    const drawn = this.#weights.find(([, weight]) => {
      at -= weight
      return at < 0
    })
    scheduler.after(random.next() * 2 * everyMs, () => this.#next())
    if (drawn !== undefined && !without.has(step)) act(drawn[0], step, random)
  }
}
