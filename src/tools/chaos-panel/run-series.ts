/** The chart points of a whole run. Whenever there are too many, their resolution is halved. */
import type { ChaosState } from '../../http-api/api/chaos.ts'

interface Interval {
  readonly endMs: number
  readonly lengthMs: number
  readonly acknowledged: number
  readonly p99Ms: number | null
}

/** About one for each pixel of a chart. */
export const MAX_POINTS = 600

export class RunSeries {
  #intervals: Interval[] = []
  /** How many samples a point has, and how many more the last one takes. */
  #samplesPerPoint = 1
  #missing = 0

  get points(): ChaosState['series'] {
    return this.#intervals.map(({ endMs, lengthMs, acknowledged, p99Ms }) => ({
      atMs: endMs,
      acknowledgedPerSecond: Math.round((acknowledged * 1_000) / lengthMs),
      p99Ms,
    }))
  }

  add(sample: Interval): void {
    if (this.#missing > 0) {
      this.#missing -= 1
      this.#intervals.push(joined(this.#intervals.pop(), sample))
      return
    }
    if (this.#intervals.length === MAX_POINTS) {
      this.#intervals = this.#intervals.flatMap((second, at, all) => (at % 2 === 0 ? [] : joined(all[at - 1], second)))
      this.#samplesPerPoint *= 2
    }
    this.#intervals.push(sample)
    this.#missing = this.#samplesPerPoint - 1
  }
}

/** Keeps the higher latency, so that the peak of a fault stays visible however long the run is. */
function joined(first: Interval | undefined, second: Interval): Interval {
  if (first === undefined) return second
  return {
    endMs: second.endMs,
    lengthMs: first.lengthMs + second.lengthMs,
    acknowledged: first.acknowledged + second.acknowledged,
    p99Ms: first.p99Ms === null ? second.p99Ms : Math.max(first.p99Ms, second.p99Ms ?? 0),
  }
}
