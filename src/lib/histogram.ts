/** A latency histogram with fixed buckets. Recording allocates nothing, so it can be used for every message. */

/** Upper bounds of the buckets, inclusive. A last, unbounded bucket follows. */
export const BOUNDS_MS: readonly number[] = [
  0.1, 0.2, 0.3, 0.5, 0.75, 1, 1.5, 2, 3, 5, 7.5, 10, 15, 20, 30, 50, 75, 100, 150, 200, 300, 500, 750, 1_000, 2_000,
  3_000, 4_000, 5_000, 10_000, 30_000, 60_000, 300_000,
]

export class Histogram {
  /** Observations per bucket since start-up; not cumulative over buckets. */
  readonly counts: Float64Array = new Float64Array(BOUNDS_MS.length + 1)
  sumMs = 0
  maxMs = 0

  record(ms: number, count = 1): void {
    let bucket = 0
    while (ms > (BOUNDS_MS[bucket] ?? Infinity)) bucket++
    this.counts[bucket] = (this.counts[bucket] ?? 0) + count
    this.sumMs += ms * count
    if (ms > this.maxMs) this.maxMs = ms
  }
}

/** The observations made between two readings of `counts`. */
export function countsSince(now: ArrayLike<number>, before: ArrayLike<number>): number[] {
  return Array.from(now, (count, bucket) => Math.max(0, count - (before[bucket] ?? 0)))
}

/** Interpolates within a bucket, like Prometheus's `histogram_quantile`. Undefined without observations. */
export function quantileMs(counts: readonly number[], quantile: number): number | undefined {
  let rank = quantile * counts.reduce((sum, count) => sum + count, 0)
  for (const [bucket, count] of counts.entries()) {
    if (count > 0 && rank <= count) {
      const lower = BOUNDS_MS[bucket - 1] ?? 0
      return lower + (((BOUNDS_MS[bucket] ?? lower) - lower) * rank) / count
    }
    rank -= count
  }
  return undefined
}
