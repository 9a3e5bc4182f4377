/** Counts events in at most 400 steps, for a chart. */

const MAX_STEPS = 400
const STEP_UNIT_MS = 250

export class Timeline<Series extends string> {
  readonly stepMs: number
  readonly #startMs: number
  readonly #steps: number
  readonly #series = new Map<Series, number[]>()

  constructor({ startMs, endMs }: { readonly startMs: number; readonly endMs: number }) {
    this.stepMs = Math.max(1, Math.ceil((endMs - startMs) / MAX_STEPS / STEP_UNIT_MS)) * STEP_UNIT_MS
    this.#startMs = startMs
    this.#steps = Math.ceil((endMs - startMs) / this.stepMs)
  }

  /** An event outside the period counts in the nearest step. */
  count(name: Series, atMs: number, count = 1): void {
    const series = this.of(name)
    const step = Math.min(series.length - 1, Math.max(0, Math.floor((atMs - this.#startMs) / this.stepMs)))
    series[step] = (series[step] ?? 0) + count
  }

  of(name: Series): number[] {
    return this.#series.getOrInsertComputed(name, () => Array.from({ length: this.#steps }, () => 0))
  }
}
