/** The README's chart. For each body size: the delivered rate at saturation, and p99 latency against the offered rate. */
import { seriesColor } from '../../src/tools/report/chart.ts'
import { Plot } from '../../src/tools/report/plot.ts'
import { categoryScale, compact, linearScale, logScale } from '../../src/tools/report/scale.ts'
import type { Point } from './measure.ts'
import { distinct, sizeText } from './tables.ts'

const [BARS_WIDTH, LINES_WIDTH, ROW_HEIGHT, HEADER_HEIGHT, TITLE_HEIGHT] = [450, 400, 244, 64, 22]
const PLOT = { height: ROW_HEIGHT - 14, fontSize: 12 }

type ColorOf = (variant: string) => string

/** Returns a standalone SVG document. */
export function chartOf(all: readonly Point[]): string {
  const points = all.filter(({ delivered }) => delivered > 0)
  const variants = distinct(all, 'variant')
  const colorOf: ColorOf = (variant) => seriesColor(variants.indexOf(variant))
  const sizes = distinct(points, 'bodyBytes')
  const rows = sizes.flatMap((size, row) => {
    const top = HEADER_HEIGHT + row * (TITLE_HEIGHT + ROW_HEIGHT)
    const ofSize = points.filter(({ bodyBytes }) => bodyBytes === size)
    return [
      panel(0, top, `${sizeText(size)}: messages delivered per second at saturation`, bars(ofSize, colorOf)),
      panel(BARS_WIDTH, top, `${sizeText(size)}: p99 latency from publish to handler`, lines(ofSize, colorOf)),
    ]
  })
  const [width, height] = [BARS_WIDTH + LINES_WIDTH, HEADER_HEIGHT + sizes.length * (TITLE_HEIGHT + ROW_HEIGHT)]
  return `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${width} ${height}" width="${width}" height="${height}" font-family="system-ui, sans-serif" font-size="13" color="#1f2328" fill="#1f2328">
<title>End-to-end throughput and latency</title>
<rect width="100%" height="100%" rx="8" fill="#fff"/>
<text x="16" y="26" font-size="16" font-weight="600">End-to-end throughput and latency</text>
<text x="16" y="46" fill="#57606a">Three nodes, a producer and a consumer on one machine. Each system uses its own client. Rings mark saturation.</text>
${rows.join('\n')}
</svg>
`
}

function panel(left: number, top: number, title: string, svg: string): string {
  const heading = `<text x="16" y="14" font-weight="600">${title}</text>`
  return `<g transform="translate(${left} ${top})">${heading}<g transform="translate(0 ${TITLE_HEIGHT})">${svg}</g></g>`
}

function bars(points: readonly Point[], colorOf: ColorOf): string {
  // The y axis points up, and the first variant goes on top.
  const peaks = points.filter(({ offered }) => offered === 0).toReversed()
  const plot = new Plot({
    ...PLOT,
    title: 'Throughput',
    width: BARS_WIDTH,
    margins: [20, 50, 30, 200],
    x: { ...linearScale(peaks.map(({ delivered }) => delivered)), ticks: [], label: '' },
    y: { ...categoryScale(peaks.map(({ variant }) => variant)), label: '' },
  })
  for (const [row, { variant, delivered }] of peaks.entries()) {
    plot.rectangle([0, row - 0.375], [delivered, row + 0.375], { fill: colorOf(variant) })
    plot.text([delivered, row], compact(delivered), { 'text-anchor': 'start', dx: 5 })
  }
  return plot.render()
}

const rate = ({ offered, acknowledged }: Point): number => (offered === 0 ? acknowledged : offered)
const position = (point: Point): readonly [number, number] => [rate(point), point.p99]

function lines(points: readonly Point[], colorOf: ColorOf): string {
  const sorted = points.filter((point) => rate(point) > 0 && point.p99 > 0).toSorted((a, b) => rate(a) - rate(b))
  const plot = new Plot({
    ...PLOT,
    title: 'Latency',
    width: LINES_WIDTH,
    margins: [8, 20, 44, 56],
    x: { ...logScale(sorted.map(rate)), label: 'offered messages per second' },
    y: { ...logScale(sorted.map(({ p99 }) => p99)), label: 'ms' },
  })
  for (const variant of distinct(points, 'variant')) {
    plot.line(sorted.filter((point) => point.variant === variant).map(position), { stroke: colorOf(variant) })
  }
  for (const point of sorted) {
    const color = colorOf(point.variant)
    plot.dot(position(point), point.offered === 0 ? { r: 4.5, stroke: color, fill: '#fff' } : { fill: color })
  }
  return plot.render()
}
