/** Renders charts as static SVG with Observable Plot. This module is slow to load, so the CLI imports it on demand. */
import { barY, dot, lineY, plot, ruleX, ruleY, text } from '@observablehq/plot'
import type { Markish, ScaleOptions } from '@observablehq/plot'
import { parseHTML } from 'linkedom'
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
  /** A horizontal reference line, such as a target. */
  readonly bar?: { readonly value: number; readonly text: string }
}

/** A colorblind-safe palette (after Okabe and Ito) that is legible on light and dark backgrounds. */
const PALETTE = ['#0072b2', '#d55e00', '#009e73', '#cc79a7', '#8c6bb1', '#e69f00', '#56b4e9', '#999999'] as const
/** Above these counts, value labels overlap and point markers hide the line. */
const MAX_LABELED_BARS = 12
const MAX_MARKED_POINTS = 20

export const seriesColor = (index: number): string => PALETTE[index % PALETTE.length] ?? PALETTE[0]

const compactFormat = new Intl.NumberFormat('en-US', { notation: 'compact', maximumSignificantDigits: 3 })
const compact = (value: number): string => compactFormat.format(value)

/** Returns an `<svg>` element, or an empty string if the chart has no data. */
export function renderChart(chart: Chart): string {
  if (chart.series.every(({ points }) => points.length === 0)) return ''
  const { categories = [], bar: reference } = chart
  const { document } = parseHTML('<html></html>')
  const scales =
    chart.kind === 'bars'
      ? {
          fx: { domain: categories, label: axisLabel(chart.x), axis: 'bottom' as const, tickSize: 0 },
          x: { type: 'band' as const, domain: chart.series.map((_, index) => index), axis: null },
        }
      : { x: scale(chart.x) }
  const svg: unknown = plot({
    document,
    width: 520,
    height: 300,
    marginLeft: 60,
    marginBottom: 44,
    ariaLabel: chart.title,
    color: { type: 'identity' },
    ...scales,
    y: scale(chart.y),
    marks: [
      ...(chart.kind === 'bars' ? barMarks(chart) : lineMarks(chart)),
      reference && ruleY([reference.value], { stroke: 'var(--bad)', strokeDasharray: '5 4' }),
      reference &&
        text([reference], {
          y: 'value',
          text: 'text',
          fx: chart.kind === 'bars' ? () => categories.at(-1) : null,
          frameAnchor: 'right',
          dy: -7,
          fill: 'var(--bad)',
        }),
    ],
  })
  return String(svg)
}

const axisLabel = ({ label, unit }: Axis): string => (unit === '' ? label : `${label} (${unit})`)

function scale(axis: Axis): ScaleOptions {
  const common = { label: axisLabel(axis), labelAnchor: 'center', labelArrow: 'none', grid: true } as const
  if (axis.isLog === true) return { ...common, type: 'log' }
  const tickFormat = (value: number): string =>
    axis.isInteger === true && !Number.isInteger(value) ? '' : compact(value)
  return { ...common, type: 'linear', zero: true, nice: true, ticks: 5, tickFormat }
}

function barMarks({ series, categories = [], y: axis }: Chart): Markish[] {
  const bars = series.flatMap(({ name, points, ranges: spreads = [] }, index) =>
    points.map(([x, value]) => {
      const [, min, max] = spreads.find(([spreadX]) => spreadX === x) ?? []
      const category = categories[x] ?? ''
      const title = `${name === '' ? '' : `${name}, `}${category}: ${formatNumber(value)} ${axis.unit}`.trimEnd()
      return {
        index,
        category,
        value,
        min,
        max,
        top: max ?? value,
        label: compact(value),
        color: seriesColor(index),
        title,
      }
    }),
  )
  const position = { fx: 'category', x: 'index' }
  // A log scale has no zero, so its bars start below the smallest value.
  const baseline = axis.isLog === true ? Math.min(...bars.map(({ min, value }) => min ?? value)) / 2 : 0
  const ranges = bars.filter(({ max }) => max !== undefined)
  return [
    barY(bars, { ...position, y1: baseline, y2: 'value', fill: 'color', title: 'title' }),
    ruleX(ranges, { ...position, y1: 'min', y2: 'max', strokeWidth: 1.5 }),
    bars.length <= MAX_LABELED_BARS ? text(bars, { ...position, y: 'top', text: 'label', dy: -8 }) : null,
  ]
}

function lineMarks({ series, x: xAxis, y: yAxis }: Chart): Markish[] {
  return series.flatMap(({ name, points }, index) => {
    const data = points.map(([x, y]) => ({
      x,
      y,
      title: `${name}: ${formatNumber(y)} ${yAxis.unit} at ${formatNumber(x)} ${xAxis.unit}`.trim(),
    }))
    const color = seriesColor(index)
    return [
      lineY(data, { x: 'x', y: 'y', stroke: color, strokeWidth: 2 }),
      data.length <= MAX_MARKED_POINTS ? dot(data, { x: 'x', y: 'y', fill: color, title: 'title' }) : null,
    ]
  })
}
