/** The opening chart of a comparison: the latency of each mode against what it lost and what it may lose. */
import { dot, plot, ruleX, ruleY, text } from '@observablehq/plot'
import { parseHTML } from 'linkedom'
import { seriesColor } from '../report/chart.ts'
import { spreadOf } from '../report/statistics.ts'
import { formatNumber } from '../report/text.ts'
import type { Parameters } from './plan.ts'
import { messagesIn, modeName } from './setups.ts'
import { type SetupSummary, worstFault } from './summary.ts'

/**
 * Returns an `<svg>` element, or an empty string without data. Single nodes appear only if there is no group, because
 * they would look fast and safe: the fault that hurts them, a lost disk, is not injected.
 */
export function tradeoffChart(all: readonly SetupSummary[], { nodes, ratePerSecond }: Parameters): string {
  const modes = all
    .filter(({ setup, p50Ms, power }) => setup.nodes === nodes && p50Ms.length > 0 && power.outcomes.length > 0)
    .map((summary) => {
      const { lost, windowMs } = worstFault(summary)
      const bound = messagesIn(windowMs, ratePerSecond)
      const latency = spreadOf(summary.p50Ms)
      const loss =
        bound === 0 ? `lost ${lost}, may lose none` : `lost ${formatNumber(lost)}, may lose ${formatNumber(bound)}`
      const label = `${modeName(summary.setup)}\n${formatNumber(latency.median)} ms; ${loss}`
      return { ...latency, lost, bound, label, color: seriesColor(all.indexOf(summary)) }
    })
  if (modes.length === 0) return ''
  // Every mode has a different bound, so labels at that height do not overlap each other.
  const maxMs = Math.max(...modes.map(({ median }) => median)) * 1.25
  const maxLost = Math.max(...modes.flatMap(({ lost, bound }) => [lost, bound]), 1) * 1.15
  const label = {
    x: 'median',
    y: 'bound',
    text: 'label',
    lineHeight: 1.2,
    stroke: 'var(--page, #fff)',
    strokeWidth: 5,
    fill: 'currentColor',
  }
  const axis = { labelAnchor: 'center', labelArrow: 'none', grid: true, ticks: 6 } as const
  const svg: unknown = plot({
    document: parseHTML('<html></html>').document,
    width: 680,
    height: 450,
    marginLeft: 68,
    marginBottom: 50,
    insetBottom: 44,
    style: { fontSize: '13px' },
    ariaLabel: 'Latency against message loss',
    color: { type: 'identity' },
    x: { ...axis, domain: [0, maxMs], label: `median send latency at ${formatNumber(ratePerSecond)} messages/s (ms)` },
    y: { ...axis, domain: [0, maxLost], label: 'acknowledged messages lost in the worst fault' },
    marks: [
      ruleX(modes, { x: 'median', y1: 'lost', y2: 'bound', stroke: 'color', strokeDasharray: '3 4' }),
      ruleY(modes, { y: 'lost', x1: 'min', x2: ({ max }) => Math.min(max, maxMs), stroke: 'color', strokeWidth: 2 }),
      dot(modes, { x: 'median', y: 'bound', r: 7, stroke: 'color', strokeWidth: 2, fill: 'var(--page, #fff)' }),
      dot(modes, { x: 'median', y: 'lost', r: 7, fill: 'color', title: 'label' }),
      // The label of the lossless mode goes below the zero line, where it cannot cover another mode's point.
      ...modes.map((mode) => {
        const isLeft = mode.median < maxMs / 2
        const side = { textAnchor: isLeft ? 'start' : 'end', dx: isLeft ? 14 : -14 } as const
        return text([mode], { ...label, ...side, dy: mode.bound === 0 ? 24 : -14 })
      }),
    ],
  })
  return String(svg)
}
