/** The opening chart of a comparison: the latency of each mode against what it lost and what it may lose. */
import { seriesColor } from '../report/chart.ts'
import { Plot } from '../report/plot.ts'
import { linearScale } from '../report/scale.ts'
import { spreadOf } from '../report/statistics.ts'
import { formatNumber } from '../report/text.ts'
import type { Parameters } from './plan.ts'
import { messagesIn, modeName, untestedFaults } from './setups.ts'
import { type SetupSummary, testedFaults, worstFault } from './summary.ts'

const BACKGROUND = 'var(--page, #fff)'
/** Keeps a label legible where it crosses a line. */
const HALO = { stroke: BACKGROUND, 'stroke-width': 5, 'stroke-linejoin': 'round', 'paint-order': 'stroke' }

/** Returns an `<svg>` element, or an empty string without data. */
export function tradeoffChart(all: readonly SetupSummary[], { ratePerSecond }: Parameters): string {
  const modes = all
    .filter(({ p50Ms }) => p50Ms.length > 0)
    .filter((summary) => summary.faults.every((fault) => summary[fault].outcomes.length > 0))
    .map((summary) => {
      const { lost, windowMs } = worstFault(summary)
      const bound = messagesIn(windowMs, ratePerSecond)
      const latency = spreadOf(summary.p50Ms)
      const isUntested =
        summary.faults.length === 0 || (lost === 0 && untestedFaults(summary.setup, testedFaults(summary)).length > 0)
      const observed = isUntested ? 'loss not tested' : `lost ${formatNumber(lost)}`
      const loss = `${observed}, may lose ${bound === 0 ? 'none' : formatNumber(bound)}`
      const label = [modeName(summary.setup), `${formatNumber(latency.median)} ms; ${loss}`]
      return { ...latency, lost, bound, isUntested, label, color: seriesColor(all.indexOf(summary)) }
    })
  if (modes.length === 0) return ''
  const maxMs = Math.max(...modes.map(({ median }) => median)) * 1.2
  const maxLost = Math.max(...modes.flatMap(({ lost, bound }) => [lost, bound]), 1)
  const x = linearScale([maxMs])
  const y = linearScale([maxLost], true)
  const plot = new Plot({
    title: 'Latency against message loss',
    width: 680,
    height: 450,
    fontSize: 13,
    margins: [20, 20, 54, 68],
    x: { ...x, label: `median send latency at ${formatNumber(ratePerSecond)} messages/s (ms)` },
    y: {
      ...y,
      // Leave room for a label below zero and above the highest bound.
      fraction: (value) => 0.12 + 0.84 * y.fraction(value),
      label: 'acknowledged messages lost in the worst fault',
    },
  })
  for (const { median, min, max, lost, bound, isUntested, label, color } of modes) {
    const toBound = [lost, bound].map((count) => [median, count] as const)
    const range = [min, Math.min(max, maxMs)].map((ms) => [ms, isUntested ? bound : lost] as const)
    if (!isUntested) plot.line(toBound, { stroke: color, 'stroke-width': 1, 'stroke-dasharray': '3 4' })
    plot.line(range, { stroke: color })
    plot.dot([median, bound], { r: 7, stroke: color, fill: BACKGROUND })
    if (!isUntested) plot.dot([median, lost], { r: 7, fill: color, title: label.join('\n') })
  }
  // Every mode has a different bound, so labels at that height do not overlap each other.
  for (const { median, bound, label } of modes) {
    const side = x.fraction(median) < 0.5 ? { 'text-anchor': 'start', dx: 14 } : { 'text-anchor': 'end', dx: -14 }
    // The label of the lossless mode goes below the zero line, where it cannot cover another mode's point.
    const top = bound === 0 ? 16 : -22
    for (const [row, text] of label.entries()) {
      plot.text([median, bound], text, { ...side, ...HALO, dy: top + 16 * row })
    }
  }
  return plot.render()
}
