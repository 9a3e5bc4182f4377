import { markdownTable } from 'markdown-table'
import { median } from '../../src/tools/report/statistics.ts'
import { type Case, CLIENTS, FAULTS, type Sample } from './plan.ts'

const seconds = (ms: number): string => (ms / 1_000).toFixed(ms < 9_995 ? 2 : 1)

const gap = (values: number[]): string => `${seconds(median(values))} / ${seconds(Math.max(...values))}`

function caseText({ fault, target }: Case): string {
  return `${FAULTS[fault]}, ${target === 'leader' ? 'leader' : target === 'java-proxy' ? 'its proxy' : 'its node'}`
}

/** One row per client and fault, in Markdown. */
export function matrixTable(samples: readonly Sample[]): string {
  const rows = Object.entries(CLIENTS).flatMap(([name, title]) => {
    const own = samples.filter(({ client }) => client === name)
    return [...new Set(own.map(caseText))].map((text) => {
      const cell = own.filter((sample) => caseText(sample) === text)
      const stalls = cell.filter(({ isStalled }) => isStalled).length
      const counts = (['acknowledged', 'failedSends', 'duplicates', 'lost', 'reordered'] as const).map((key) =>
        String(cell.reduce((sum, sample) => sum + sample[key], 0)),
      )
      const rounds = stalls === 0 ? String(cell.length) : `${cell.length} (${stalls} stalled)`
      return [
        title,
        text,
        rounds,
        gap(cell.map((one) => one.sendGapMs)),
        gap(cell.map((one) => one.deliveryGapMs)),
        ...counts,
      ]
    })
  })
  const counts = ['Acknowledged', 'Failed sends', 'Duplicates', 'Lost', 'Reordered']
  const header = ['Client', 'Fault', 'Rounds', 'Send gap (s)', 'Delivery gap (s)', ...counts]
  return markdownTable([header, ...rows], { alignDelimiters: false })
}
