/** Renders line and bar charts as static SVG. */
import { type Band, Plot } from './plot.ts'
import { categoryScale, compact, linearScale, logScale, type Scale } from './scale.ts'
import type { Points } from './statistics.ts'
import { formatNumber } from './text.ts'

export interface Axis {
  readonly label: string
  readonly unit: string
  /** Use a logarithmic scale. All values must be positive. */
  readonly isLog?: boolean
  /** Show only integer ticks. */
  readonly isInteger?: boolean
}

export interface Series {
  readonly name: string
  /** Sorted by x. */
  readonly points: Points
  /** For bar charts: the minimum and maximum of each bar, drawn as an error bar. */
  readonly ranges?: readonly (readonly [x: number, low: number, high: number])[]
}

export interface Chart {
  readonly title: string
  /** In a bar chart, the x value of a point is an index into `categories`. */
  readonly kind: 'lines' | 'bars'
  readonly x: Axis
  readonly y: Axis
  readonly categories?: readonly string[]
  readonly series: readonly Series[]
  /** For a chart that has the width of the page to itself. */
  readonly isWide?: boolean
  /** Shaded ranges of x, such as faults. */
  readonly marks?: readonly Band[]
  /** A horizontal reference line, such as a target. */
  readonly bar?: { readonly value: number; readonly text: string }
}

/** A colorblind-safe palette (after Okabe and Ito) that is legible on light and dark backgrounds. */
const PALETTE = ['#0072b2', '#d55e00', '#009e73', '#cc79a7', '#8c6bb1', '#e69f00', '#56b4e9', '#999999'] as const
/** Above these counts, value labels overlap and point markers hide the line. */
const MAX_LABELED_BARS = 12
const MAX_MARKED_POINTS = 20

export const seriesColor = (index: number): string => PALETTE[index % PALETTE.length] ?? PALETTE[0]

/** Returns an `<svg>` element, or an empty string if the chart has no data. */
export function renderChart(given: Chart): string {
  const isDrawable = ([x, y]: Points[number]): boolean =>
    (given.kind === 'bars' || fits(given.x, x)) && fits(given.y, y)
  const chart = { ...given, series: given.series.map((one) => ({ ...one, points: one.points.filter(isDrawable) })) }
  const { title, kind, categories = [], series, marks = [], bar: reference } = chart
  const points = series.flatMap((one) => one.points)
  if (points.length === 0) return ''
  const xValues = [...points.map(([x]) => x), ...marks.map(({ to }) => to)]
  const yValues = [
    ...points.map(([, y]) => y),
    ...series.flatMap(({ ranges = [] }) => ranges.flatMap(([, low, high]) => [low, high])),
    ...(reference === undefined ? [] : [reference.value]),
  ]
  // A log scale has no zero, so its bars start below the smallest value.
  const baseline = kind === 'bars' && chart.y.isLog === true ? Math.min(...yValues) / 2 : 0
  const plot = new Plot({
    title,
    width: chart.isWide === true ? 1_040 : 520,
    height: 300,
    fontSize: 10,
    margins: [20, 20, 44, 60],
    x: { label: axisLabel(chart.x), ...(kind === 'bars' ? categoryScale(categories) : scaleOf(chart.x, xValues)) },
    y: { label: axisLabel(chart.y), ...scaleOf(chart.y, [baseline, ...yValues]) },
  })
  for (const [at, mark] of marks.entries()) plot.band(mark, marks[at + 1]?.from, 'var(--bad)')
  if (kind === 'bars') drawBars(plot, chart, baseline)
  else drawLines(plot, chart)
  if (reference !== undefined) plot.referenceLine(reference.value, reference.text, 'var(--bad)')
  return plot.render()
}

const fits = ({ isLog }: Axis, value: number): boolean => Number.isFinite(value) && (isLog !== true || value > 0)

const axisLabel = ({ label, unit }: Axis): string => (unit === '' ? label : `${label} (${unit})`)

function scaleOf(axis: Axis, all: readonly number[]): Scale {
  const values = all.filter((value) => fits(axis, value))
  return axis.isLog === true ? logScale(values) : linearScale(values, axis.isInteger)
}

function drawBars(plot: Plot, { series, categories = [], y: axis }: Chart, baseline: number): void {
  const hasLabels = series.flatMap(({ points }) => points).length <= MAX_LABELED_BARS
  // The bars of a category stand side by side in 80% of its band.
  const step = 0.8 / series.length
  for (const [index, { name, points, ranges = [] }] of series.entries()) {
    for (const [category, value] of points) {
      const x = category - 0.4 + (index + 0.5) * step
      const title = `${name === '' ? '' : `${name}, `}${categories[category]}: ${formatNumber(value)} ${axis.unit}`
      const style = { fill: seriesColor(index), title: title.trimEnd() }
      plot.rectangle([x - 0.45 * step, baseline], [x + 0.45 * step, value], style)
      const [, ...range] = ranges.find(([rangeCategory]) => rangeCategory === category) ?? []
      const ends = range.map((y) => [x, y] as const)
      if (ends.length > 0) plot.line(ends, { stroke: 'currentColor', 'stroke-width': 1.5 })
      if (hasLabels) plot.text(ends.at(-1) ?? [x, value], compact(value), { dy: -8 })
    }
  }
}

function drawLines(plot: Plot, { series, x: xAxis, y: yAxis }: Chart): void {
  for (const [index, { name, points }] of series.entries()) {
    plot.line(points, { stroke: seriesColor(index) })
    if (points.length > MAX_MARKED_POINTS) continue
    for (const [x, y] of points) {
      const title = `${name}: ${formatNumber(y)} ${yAxis.unit} at ${formatNumber(x)} ${xAxis.unit}`.trim()
      plot.dot([x, y], { fill: seriesColor(index), title })
    }
  }
}
