import { addReports, emptyReport, type ChunkReport } from './chunk.ts'

/**
 * Releases chunk reports in seed order, although workers finish in any order. An interrupted campaign can then resume
 * at `nextSeed` without counting a seed twice.
 */
export class ChunksInOrder {
  readonly #ahead = new Map<number, ChunkReport>()
  #nextSeed: number

  constructor(firstSeed: number) {
    this.#nextSeed = firstSeed
  }

  /** All lower seeds have been released. */
  get nextSeed(): number {
    return this.#nextSeed
  }

  /** Adds the report of the chunk starting at `first`. Returns the sum of the reports that this releases. */
  take(first: number, report: ChunkReport): ChunkReport {
    this.#ahead.set(first, report)
    let sum = emptyReport
    for (let next = this.#ahead.get(this.#nextSeed); next !== undefined; next = this.#ahead.get(this.#nextSeed)) {
      this.#ahead.delete(this.#nextSeed)
      this.#nextSeed += next.seeds
      sum = addReports(sum, next)
    }
    return sum
  }
}
