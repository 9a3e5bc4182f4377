/** The README's chart. For each body size: the delivered rate at saturation, and p99 latency against the offered rate. */
import { barX, dot, line, plot, type PlotOptions, text } from '@observablehq/plot'
import { parseHTML } from 'linkedom'
import { seriesColor } from '../../src/tools/report/chart.ts'
import type { Point } from './measure.ts'
import { distinct, sizeText } from './tables.ts'

const [BARS_WIDTH, LINES_WIDTH, ROW_HEIGHT, HEADER_HEIGHT, TITLE_HEIGHT] = [450, 400, 244, 64, 22]
const compactFormat = new Intl.NumberFormat('en-US', { notation: 'compact', maximumSignificantDigits: 3 })
const compact = (value: number): string => compactFormat.format(value)

/** Returns a standalone SVG document. */
export function chartOf(all: readonly Point[]): string {
  const points = all.filter(({ delivered }) => delivered > 0)
  const variants = distinct(all, 'variant')
  const color = { domain: variants, range: variants.map((_, at) => seriesColor(at)) }
  const sizes = distinct(points, 'bodyBytes')
  const rows = sizes.flatMap((size, row) => {
    const top = HEADER_HEIGHT + row * (TITLE_HEIGHT + ROW_HEIGHT)
    const ofSize = points.filter(({ bodyBytes }) => bodyBytes === size)
    return [
      panel(0, top, `${sizeText(size)}: messages delivered per second at saturation`, { color, ...bars(ofSize) }),
      panel(BARS_WIDTH, top, `${sizeText(size)}: p99 latency from publish to handler`, { color, ...lines(ofSize) }),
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

function panel(left: number, top: number, title: string, options: PlotOptions): string {
  const { document } = parseHTML('<html></html>')
  const svg: unknown = plot({ document, height: ROW_HEIGHT - 14, style: { fontSize: '12px' }, ...options })
  const heading = `<text x="16" y="14" font-weight="600">${title}</text>`
  return `<g transform="translate(${left} ${top})">${heading}<g transform="translate(0 ${TITLE_HEIGHT})">${String(svg)}</g></g>`
}

function bars(points: readonly Point[]): PlotOptions {
  const peaks = points.filter(({ offered }) => offered === 0)
  const position = { x: 'delivered', y: 'variant' }
  return {
    width: BARS_WIDTH,
    marginLeft: 200,
    marginRight: 50,
    marginBottom: 30,
    x: { axis: null },
    y: { domain: distinct(peaks, 'variant'), label: null, tickSize: 0, padding: 0.25 },
    marks: [
      barX(peaks, { ...position, fill: 'variant' }),
      text(peaks, { ...position, text: ({ delivered }: Point) => compact(delivered), textAnchor: 'start', dx: 5 }),
    ],
  }
}

const x = ({ offered, acknowledged }: Point): number => (offered === 0 ? acknowledged : offered)

const scale = (label: string, values: readonly number[]): NonNullable<PlotOptions['x']> => {
  const [min, max] = [Math.min(...values) / 1.3, Math.max(...values) * 1.3]
  const ticks = [-1, 0, 1, 2, 3, 4, 5, 6].flatMap((power) => [10 ** power, 3 * 10 ** power])
  const visible = ticks.filter((tick) => tick >= min && tick <= max)
  const style = { labelAnchor: 'center', labelArrow: 'none', grid: true, tickFormat: compact } as const
  return { type: 'log', label, domain: [min, max], ticks: visible, ...style }
}

function lines(points: readonly Point[]): PlotOptions {
  const sorted = points.toSorted((a, b) => x(a) - x(b))
  const position = { x, y: 'p99', stroke: 'variant' }
  return {
    width: LINES_WIDTH,
    marginLeft: 56,
    marginTop: 8,
    marginBottom: 44,
    x: scale('offered messages per second', sorted.map(x)),
    y: scale(
      'ms',
      sorted.map(({ p99 }) => p99),
    ),
    marks: [
      line(sorted, { ...position, z: 'variant', strokeWidth: 2 }),
      dot(
        sorted.filter(({ offered }) => offered > 0),
        { ...position, fill: 'variant', r: 2 },
      ),
      dot(
        sorted.filter(({ offered }) => offered === 0),
        { ...position, fill: '#fff', r: 4.5, strokeWidth: 2 },
      ),
    ],
  }
}
