/** The most expensive input of each kind (as in PerfFuzz, Lemieux et al. 2018), kept in a directory. */
import { existsSync, readFileSync, renameSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as z from 'zod'
import type { Random } from '../../src/lib/prng.ts'
import { pick } from '../fuzz/mutations.ts'
import { OK } from './client.ts'
import { tokensOf } from './evolution.ts'
import { type Input, InputSchema } from './genes.ts'
import { roleOf, type StepResult } from './runner.ts'

/**
 * The size of an input, in which the fixed cost of a request counts as bytes. Otherwise the smallest request would be
 * the best.
 */
const sizeOf = ({ bytes, requests }: StepResult): number => bytes + 16_384 * (requests + 1)

const objectives = {
  turn: ({ turnMs }: StepResult) => turnMs,
  cpuPerByte: (result: StepResult) => result.cpuMs / sizeOf(result),
  memoryPerByte: (result: StepResult) => result.memoryBytes / sizeOf(result),
}

/**
 * A parent's score falls each time it is chosen, so that an outlier, or an input whose cause has been fixed, gives way.
 */
const DECAY = 0.85
const PARSER_DECAY = 0.97
/** Inputs that take longer to run are chosen less often. */
const CHEAP_RUN_MS = 200
const TOURNAMENT = 12

interface Elite {
  score: number
  /** What running the input has cost, including the fuzzer's own work. */
  readonly runMs: number
  readonly input: Input
}

const Saved = z.array(z.tuple([z.string(), z.object({ score: z.number(), runMs: z.number(), input: InputSchema })]))

// Maintenance mostly waits.
const fitnessOf = ({ score, runMs, input }: Elite): number =>
  score / (1 + runMs / CHEAP_RUN_MS + 2 * input.steps.filter(({ action }) => roleOf(action) === 'maintain').length)

export class Corpus {
  readonly #file: string
  /** By objective, action and whether it succeeded. */
  readonly #elites: Map<string, Elite>

  constructor(dir: string) {
    this.#file = join(dir, 'corpus.json')
    this.#elites = new Map(existsSync(this.#file) ? Saved.parse(JSON.parse(readFileSync(this.#file, 'utf8'))) : [])
  }

  get size(): number {
    return this.#elites.size
  }

  add(input: Input, results: readonly StepResult[], runMs: number): void {
    const offer = (key: string, score: number, at: number): void => {
      if (score > (this.#elites.get(key)?.score ?? -1)) {
        this.#elites.set(key, { score, runMs, input: { ...input, steps: input.steps.slice(0, at + 1) } })
      }
    }
    for (const [at, result] of results.entries()) {
      const kind = `${result.action} ${result.outcome === OK}`
      const role = roleOf(result.action)
      // Each token has a niche of its own, so that one slow token does not hide what others achieve together.
      if (role === 'parse') for (const token of tokensOf(input)) offer(`${result.action}: ${token}`, result.turnMs, at)
      // Maintenance has a large cost even without input.
      else if (role === 'maintain' || role === undefined) offer(`turn ${kind}`, result.turnMs, at)
      else for (const [name, scoreOf] of Object.entries(objectives)) offer(`${name} ${kind}`, scoreOf(result), at)
    }
  }

  /** The best of a few inputs by one objective. */
  choose(random: Random): Input | undefined {
    return this.#best(random, `${pick(random, ['turn', ...Object.keys(objectives)])} `, DECAY)
  }

  chooseForParser(random: Random, action: string): Input | undefined {
    return this.#best(random, `${action}: `, PARSER_DECAY)
  }

  #best(random: Random, prefix: string, decay: number): Input | undefined {
    const elites = [...this.#elites].filter(([key]) => key.startsWith(prefix)).map(([, elite]) => elite)
    if (elites.length === 0) return undefined
    const entrants = Array.from({ length: TOURNAMENT }, () => pick(random, elites))
    const best = entrants.reduce((a, b) => (fitnessOf(b) > fitnessOf(a) ? b : a))
    best.score *= decay
    return best.input
  }

  save(): void {
    writeFileSync(`${this.#file}.new`, JSON.stringify([...this.#elites]))
    renameSync(`${this.#file}.new`, this.#file)
  }
}
