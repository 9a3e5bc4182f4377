/** Chart definitions, which `page.ts` renders, and helpers for data series. */

export interface Axis {
  readonly label: string
  readonly unit: string
  /** Use a logarithmic scale. All values must be positive. */
  readonly isLog?: boolean
  /** Show only integer ticks. */
  readonly isWhole?: boolean
}

export interface Series {
  readonly name: string
  /** Sorted by x. */
  readonly points: readonly (readonly [x: number, y: number])[]
  /** For bar charts: the minimum and maximum of each bar, drawn as an error bar. */
  readonly spreads?: readonly (readonly [x: number, low: number, high: number])[]
}

export interface Plot {
  readonly title: string
  /** In a bar chart, the x value of a point is an index into `categories`. */
  readonly kind: 'lines' | 'bars'
  readonly x: Axis
  readonly y: Axis
  readonly categories?: readonly string[]
  readonly series: readonly Series[]
  /** A horizontal reference line, such as a target. */
  readonly bar?: { readonly value: number; readonly text: string }
}

/** The slope of the least-squares line through the points; 0 for fewer than two points. */
export function slopeOf(points: Series['points']): number {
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
export function thinned(points: Series['points'], most: number): Series['points'] {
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
