/** Order statistics and trends for small samples. */

export type Points = readonly (readonly [x: number, y: number])[]

export interface Spread {
  readonly median: number
  readonly min: number
  readonly max: number
}

/** Returns NaN for an empty array. */
export function median(values: readonly number[]): number {
  const sorted = values.toSorted((a, b) => a - b)
  const upper = sorted[sorted.length >> 1] ?? Number.NaN
  const lower = sorted[(sorted.length - 1) >> 1] ?? Number.NaN
  return (lower + upper) / 2
}

/** The nearest-rank percentile for a fraction from 0 to 1. Returns NaN for an empty array. */
export function percentile(values: readonly number[], share: number): number {
  const sorted = values.toSorted((a, b) => a - b)
  return sorted[Math.max(0, Math.ceil(share * sorted.length) - 1)] ?? Number.NaN
}

export function spreadOf(values: readonly number[]): Spread {
  return { median: median(values), min: Math.min(...values), max: Math.max(...values) }
}

/** The slope of the least-squares line through the points; 0 for fewer than two points. */
export function slopeOf(points: Points): number {
  if (points.length < 2) return 0
  const mean = (at: 0 | 1): number => points.reduce((sum, point) => sum + point[at], 0) / points.length
  const [meanX, meanY] = [mean(0), mean(1)]
  let [above, below] = [0, 0]
  for (const [x, y] of points) {
    above += (x - meanX) * (y - meanY)
    below += (x - meanX) ** 2
  }
  return below === 0 ? 0 : above / below
}

/** Downsamples to at most `maxPoints` points by averaging adjacent ones. */
export function thinned(points: Points, most: number): Points {
  const each = Math.ceil(points.length / most)
  if (each <= 1) return points
  const means: [number, number][] = []
  for (let at = 0; at < points.length; at += each) {
    const part = points.slice(at, at + each)
    const mean = (of: 0 | 1): number => part.reduce((sum, point) => sum + point[of], 0) / part.length
    means.push([mean(0), mean(1)])
  }
  return means
}
