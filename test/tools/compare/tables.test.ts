import { describe, expect, test } from 'vitest'
import { page } from '../../../src/tools/compare/page.ts'
import { planSteps } from '../../../src/tools/compare/plan.ts'
import type { ReportedLoss } from '../../../src/tools/compare/results.ts'
import { summaries } from '../../../src/tools/compare/summary.ts'
import { lossRows, markdown, medianCell, speedRows, findViolations } from '../../../src/tools/compare/tables.ts'
import { comparisonOf, parameters } from './results.ts'

const reportedLoss: ReportedLoss = { term: 3, maxBytes: 67_108_864, inDoubt: false, foundMessages: 7 }
const rowsOf = (comparison: ReturnType<typeof comparisonOf>) => speedRows(summaries(comparison), parameters)
const violationsOf = (comparison: ReturnType<typeof comparisonOf>) => findViolations(summaries(comparison))

/** With async flush and replication, the first kill of each round causes a reported loss of 7 messages. */
const withReportedLoss = comparisonOf((setup, fault) =>
  setup === '3 nodes, async × async' && fault === 'kill'
    ? [{ lost: 7, oldestLostMs: 12.4, declared: [reportedLoss] }]
    : [],
)

describe('the tables', () => {
  test('have one row per setup with the range over all rounds', () => {
    const [head, first, ...rest] = rowsOf(withReportedLoss)
    expect(head).toContain('p99 at 2,000/s')
    expect(first?.slice(0, 6)).toEqual([
      '3 nodes, sync × sync',
      '50,300 (50,200–50,400)',
      '1.50 (1.50–1.50) ms',
      '4 (4–4) ms',
      '400 (400–400) ms',
      '900 (900–900) B',
    ])
    expect(first?.slice(6)).toEqual(['0 of 12,000', '0 of 12,000'])
    expect(rest).toHaveLength(5)
    expect(rest[2]?.slice(6)).toEqual(['14 of 12,000', '0 of 12,000'])
  })

  test('show only medians in the narrow form', () => {
    const [, first] = speedRows(summaries(withReportedLoss), parameters, medianCell)
    expect(first?.slice(0, 6)).toEqual(['3 nodes, sync × sync', '50,300', '1.50 ms', '4 ms', '400 ms', '900 B'])
  })

  test('show the oldest loss, the allowed loss and whether it was reported', () => {
    const rows = lossRows(summaries(withReportedLoss))
    expect(rows).toHaveLength(1 + 2 * 6)
    expect(rows.find(([setup, fault]) => setup === '3 nodes, async × async' && fault === 'leader kill')).toEqual([
      '3 nodes, async × async',
      'leader kill',
      '4',
      '12,000',
      '14',
      '2 of 4',
      '7',
      '12 ms',
      'last 1,000 ms: 100',
      'yes',
    ])
  })

  test('show dashes for missing measurements', () => {
    const partial = comparisonOf(() => [], planSteps(parameters).slice(0, 1))
    const [, first, second] = rowsOf(partial)
    expect(first?.slice(4)).toEqual(['–', '900 B', '–', '–'])
    expect(second?.slice(1)).toEqual(['–', '–', '–', '–', '–', '–', '–'])
    expect(markdown(partial)).toContain('1 of 36 steps complete')
    expect(markdown(partial).match(/^\| setup \|/gm)).toHaveLength(2)
  })
})

describe('guarantee violations', () => {
  test('exclude a reported loss within the window', () => {
    expect(violationsOf(withReportedLoss)).toEqual([])
  })

  test('include any loss in a lossless mode', () => {
    const violating = comparisonOf((setup, fault) =>
      setup === '1 node, sync' && fault === 'power' ? [{ lost: 1, oldestLostMs: 0, declared: [reportedLoss] }] : [],
    )
    expect(violationsOf(violating)).toEqual(['1 node, sync, power loss: exceeded the allowed loss (none)'])
  })

  test('include a loss outside the window and an unreported loss', () => {
    const old = comparisonOf((setup, fault) =>
      setup === '3 nodes, sync × async' && fault === 'kill' ? [{ lost: 1, oldestLostMs: 1_001 }] : [],
    )
    expect(violationsOf(old)).toEqual([
      '3 nodes, sync × async, leader kill: exceeded the allowed loss (last 1,000 ms)',
      '3 nodes, sync × async, leader kill: 2 losses were not reported',
    ])
  })

  test('include other checker findings', () => {
    const { results, ...rest } = comparisonOf()
    const withFindings = results.map((result, index) =>
      index === 1 && result.kind === 'kill' ? { ...result, violations: ['1 hole: x'] } : result,
    )
    expect(violationsOf({ ...rest, results: withFindings })).toEqual(['3 nodes, sync × sync, leader kill: 1 hole: x'])
  })
})

describe('the HTML report', () => {
  test('is self-contained and escapes text', () => {
    const html = page(withReportedLoss)
    expect(html).not.toMatch(/<script|https?:\/\/|url\(|NaN|undefined|Infinity/)
    expect(html).toContain('Some &lt;CPU&gt;')
    expect(html).toContain('<code>raftmq compare --nodes 3 --rounds 2 --kills 2 --seconds 5 --rate 2000</code>')
  })

  test('has charts for throughput, latency, failover, losses and bytes written', () => {
    const html = page(withReportedLoss)
    expect(html.match(/<svg /g)).toHaveLength(7)
    for (const title of [
      'Throughput',
      'Latency at 2,000 messages/s',
      'Failover',
      'Mean throughput around a leader kill',
      'Messages lost per leader kill',
      'Messages lost per power loss',
      'Bytes written',
    ]) {
      expect(html).toContain(`<figcaption>${title}`)
    }
    expect(html).toContain('3 nodes, async × async, 1–9: 2')
  })

  test('states whether the guarantees were met', () => {
    expect(page(withReportedLoss)).toContain('All modes met their durability guarantees')
    const violating = comparisonOf((_, fault) => (fault === 'power' ? [{ lost: 1, oldestLostMs: 1 }] : []))
    expect(page(violating)).toContain('<li>3 nodes, sync × sync, power loss: exceeded the allowed loss (none)</li>')
  })

  test('renders a comparison without results', () => {
    expect(page(comparisonOf(() => [], []))).not.toMatch(/NaN|undefined|Infinity/)
  })
})
