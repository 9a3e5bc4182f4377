/** Counts events in total, by name and for each round. */
import type { ObservedRound } from '../faults/rounds.ts'

export type RoundSpan = Pick<ObservedRound, 'startMs' | 'endMs' | 'lastTerm'>

/** The first round that overlaps the period. -1 if there is none. */
export const roundWithin = (rounds: readonly RoundSpan[], fromMs: number, untilMs: number): number =>
  rounds.findIndex(({ startMs, endMs }) => startMs <= untilMs && endMs >= fromMs)

/** The last round that had begun, because an application may take longer to recover than the group. */
export const roundAt = (rounds: readonly RoundSpan[], atMs: number): number =>
  rounds.findLastIndex(({ startMs }) => startMs <= atMs)

export class Tally<Field extends string> {
  readonly total: Record<Field, number>
  readonly rounds: readonly Record<Field, number>[]
  readonly #spans: readonly RoundSpan[]
  readonly #zero: Readonly<Record<Field, number>>
  readonly #named = new Map<string, { readonly counts: Record<Field, number>; lastMs?: number }>()
  #lastMs: number | undefined

  constructor(zero: Readonly<Record<Field, number>>, spans: readonly RoundSpan[]) {
    this.#zero = zero
    this.#spans = spans
    this.total = { ...zero }
    this.rounds = spans.map(() => ({ ...zero }))
  }

  /** The time of the last `mark`. */
  get lastMs(): number | undefined {
    return this.#lastMs
  }

  of(name: string): Record<Field, number> {
    return this.#entryOf(name).counts
  }

  add(field: Field, name: string, round: number, count = 1): void {
    const ofRound = this.rounds[round]
    this.total[field] += count
    this.of(name)[field] += count
    if (ofRound !== undefined) ofRound[field] += count
  }

  /**
   * Keeps the longest time between two calls in `field`. A gap belongs to every round that it overlaps, from the
   * round's start: what came before is the application's own pause, or the gap of an earlier round.
   */
  mark(field: Field, name: string, atMs: number): void {
    const named = this.#entryOf(name)
    const lastMs = this.#lastMs ?? atMs
    const keep = (counts: Record<Field, number>, fromMs: number): void => {
      counts[field] = Math.max(counts[field], Math.round(atMs - fromMs))
    }
    keep(named.counts, named.lastMs ?? atMs)
    keep(this.total, lastMs)
    for (const [at, { startMs, endMs }] of this.#spans.entries()) {
      const counts = this.rounds[at]
      if (counts !== undefined && startMs <= atMs && endMs >= lastMs) keep(counts, Math.max(startMs, lastMs))
    }
    named.lastMs = atMs
    this.#lastMs = atMs
  }

  #entryOf(name: string): { readonly counts: Record<Field, number>; lastMs?: number } {
    return this.#named.getOrInsertComputed(name, () => ({ counts: { ...this.#zero } }))
  }
}
