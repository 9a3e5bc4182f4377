/**
 * Minimizes the steps of a failing seed while it violates the same rule (delta debugging, Zeller and Hildebrandt 2002).
 */
import type { RunSeed, SeedReport, SeedRequest } from './seed-run.ts'

export interface ShrinkOptions {
  readonly run: RunSeed
  readonly request: SeedRequest
  readonly failed: SeedReport
  /** The maximum number of runs. */
  readonly runsMax: number
}

/** Returns the step numbers to skip. */
export async function shrink(options: ShrinkOptions): Promise<ReadonlySet<number>> {
  const search = new Search(options)
  // Halve the range size down to single steps, then repeat until no step can be removed.
  for (let size = Math.ceil(options.failed.steps / 2); size > 0 && !search.isExpired; size = Math.ceil(size / 2)) {
    const hasShrunk = await search.removeRanges(size)
    if (size === 1 && !hasShrunk) break
  }
  return search.without
}

class Search {
  readonly #deps: ShrinkOptions
  #without: Set<number>
  #kept: number[]
  #runs = 0

  constructor(deps: ShrinkOptions) {
    this.#deps = deps
    this.#without = new Set(deps.request.without)
    this.#kept = Array.from({ length: deps.failed.steps + 1 }, (_, at) => at).filter((step) => !this.#without.has(step))
  }

  get without(): ReadonlySet<number> {
    return this.#without
  }

  get isExpired(): boolean {
    return this.#runs >= this.#deps.runsMax
  }

  /** Tries removing each range of `size` steps, last range first. Returns whether any was removed. */
  async removeRanges(size: number): Promise<boolean> {
    const before = this.#kept.length
    for (let end = this.#kept.length; end > 0 && !this.isExpired; end -= size) {
      const range = this.#kept.slice(Math.max(0, end - size), end)
      const candidate = new Set([...this.#without, ...range])
      if (!(await this.#stillFails(candidate))) continue
      this.#without = candidate
      this.#kept = this.#kept.filter((step) => !candidate.has(step))
    }
    return this.#kept.length < before
  }

  async #stillFails(without: ReadonlySet<number>): Promise<boolean> {
    this.#runs++
    const { run, request, failed } = this.#deps
    return (await run({ ...request, without, trace: undefined })).violation?.rule === failed.violation?.rule
  }
}
