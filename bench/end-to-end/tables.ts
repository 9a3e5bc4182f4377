/** Formats end-to-end results as Markdown. */
import { formatNumber, markdownTable } from '../../src/tools/report/text.ts'
import type { Point } from './measure.ts'

export const sizeText = (bytes: number): string => (bytes % 1_024 === 0 ? `${bytes / 1_024} KiB` : `${bytes} B`)

export const distinct = <K extends keyof Point>(points: readonly Point[], key: K): Point[K][] => [
  ...new Set(points.map((point) => point[key])),
]

export function pointName({ variant, bodyBytes, offered }: Point): string {
  return `${variant}, ${sizeText(bodyBytes)}, ${offered === 0 ? 'saturated' : `${formatNumber(offered)}/s offered`}`
}

export function tablesOf(points: readonly Point[]): string {
  return distinct(points, 'bodyBytes')
    .flatMap((size) => {
      const ofSize = points.filter(({ bodyBytes }) => bodyBytes === size)
      const paced = ofSize.filter(({ offered }) => offered > 0)
      return [
        `**${sizeText(size)}, at saturation:**`,
        saturatedTable(ofSize.filter(({ offered }) => offered === 0)),
        ...(paced.length === 0 ? [] : [`**${sizeText(size)}, p50 / p99 in ms by offered rate:**`, pacedTable(paced)]),
      ]
    })
    .join('\n\n')
}

const latencyText = ({ delivered, p50, p99 }: Point): string =>
  delivered === 0 ? 'nothing delivered' : `${formatNumber(p50)} / ${formatNumber(p99)}`
const failedText = ({ failed }: Point): string => (failed === 0 ? '' : ` (${formatNumber(failed)} sends failed)`)

function saturatedTable(points: readonly Point[]): string {
  return markdownTable([
    [
      'System',
      'Delivered/s',
      'Acknowledged/s',
      'p50 / p99 (ms)',
      'CPU µs per message: nodes + client',
      'RSS per node (MB)',
      'JIT share of CPU',
    ],
    ...points.map((point) => [
      point.variant,
      formatNumber(point.delivered),
      formatNumber(point.acknowledged) + failedText(point),
      latencyText(point),
      `${formatNumber(point.nodesMicros)} + ${formatNumber(point.clientMicros)}`,
      formatNumber(Math.round(point.rssMegabytes)),
      point.compilingPercent === undefined ? '' : `${point.compilingPercent}%`,
    ]),
  ])
}

function pacedTable(points: readonly Point[]): string {
  const rates = distinct(points, 'offered').toSorted((a, b) => a - b)
  const cell = (variant: string, rate: number): string => {
    const point = points.find((one) => one.variant === variant && one.offered === rate)
    if (point === undefined) return '–'
    const shortfall = point.delivered < 0.95 * rate ? ` (only ${formatNumber(point.delivered)}/s)` : ''
    return latencyText(point) + shortfall + failedText(point)
  }
  return markdownTable([
    ['System', ...rates.map((rate) => `${formatNumber(rate)}/s`)],
    ...distinct(points, 'variant').map((variant) => [variant, ...rates.map((rate) => cell(variant, rate))]),
  ])
}
