import { describe, expect, test } from 'vitest'
import { page } from '../../../src/tools/compare/page.ts'
import { planSteps } from '../../../src/tools/compare/plan.ts'
import { PROFILES } from '../../../src/local-cluster/faults/delays.ts'
import { conditionsText } from '../../../src/tools/compare/profiles.ts'
import { recommend } from '../../../src/tools/compare/recommendation.ts'
import { setupName } from '../../../src/tools/compare/setups.ts'
import { findViolations, summaries } from '../../../src/tools/compare/summary.ts'
import { faultRows, lossRows, markdown, medianCell, speedRows } from '../../../src/tools/compare/tables.ts'
import { comparisonOf, parameters } from './results.ts'

const reportedLoss = {
  term: 3,
  maxBytes: 67_108_864,
  isUnclean: false,
  acknowledgedFromMs: null,
  acknowledgedUntilMs: null,
  found: null,
}
const rowsOf = (comparison: ReturnType<typeof comparisonOf>) => speedRows(summaries(comparison), parameters)
const violationsOf = (comparison: ReturnType<typeof comparisonOf>) => findViolations(summaries(comparison))

/** With async flush and replication, every other kill with lag causes a reported loss of 7 messages. */
const withReportedLoss = comparisonOf((setup, fault) =>
  setup === '3 nodes, async × async' && fault === 'lag'
    ? [{ lost: 7, oldestLostMs: 12.4, declared: [reportedLoss] }]
    : [],
)

describe('the tables', () => {
  test('have one row per setup, and mark differences from the first that are within noise', () => {
    const [head, first, second, third, ...rest] = rowsOf(withReportedLoss)
    expect(head).toContain('p99 at 2,000/s')
    expect(first).toEqual([
      '3 nodes, sync × sync',
      '50,300 (50,200–50,400)',
      '4.10 (4–4.20) ms',
      '4 (4–4) ms',
      '6 (6–6) ms',
      '400 (400–400) ms',
    ])
    expect([second?.[2], third?.[2]]).toEqual(['≈ 4 (3.90–4.10) ms', '1.10 (1–1.20) ms'])
    expect(rest).toHaveLength(1)
  })

  test('show only medians in the narrow form', () => {
    const [, first] = speedRows(summaries(withReportedLoss), parameters, medianCell)
    expect(first).toEqual(['3 nodes, sync × sync', '50,300', '4.10 ms', '4 ms', '6 ms', '400 ms'])
  })

  test('show the observed loss beside the promised bound', () => {
    const rows = lossRows(summaries(withReportedLoss), parameters)
    expect([rows[1], rows[4]]).toEqual([
      ['3 nodes, sync × sync', '0 (bound 0)', '0 (bound 0)', '0 (bound 0)'],
      ['3 nodes, async × async', '0 (bound 2,000)', '7 (bound 2,000)', '0 (bound 3,000)'],
    ])
  })

  test('show the oldest loss and whether it was reported', () => {
    const rows = faultRows(summaries(withReportedLoss))
    expect(rows).toHaveLength(1 + 4 * 3)
    expect(rows.map((row) => row.join('; '))).toContain(
      '3 nodes, async × async; killed with lag; 4; 400 ms; 2; 12,000; 14; 12 ms; last 1,000 ms; yes',
    )
  })

  test('show dashes for missing measurements', () => {
    const partial = comparisonOf(() => [], [])
    expect(rowsOf(partial)[2]?.slice(1)).toEqual(['–', '–', '–', '–', '–'])
    expect(lossRows(summaries(partial), parameters)[1]?.[1]).toBe('– (bound 0)')
    expect(markdown(partial)).toContain('0 of 13 steps complete')
  })
})

describe('the recommendation', () => {
  test('weighs each measurable gain against the observed and the possible loss', () => {
    const { headline, details } = recommend(withReportedLoss)
    expect(headline).toMatch(/^Use the default, sync flush with sync replication, unless .* nothing in 12 faults/)
    expect(details.slice(0, 4)).toEqual([
      "Noise: the middle half of the default mode's rounds differed by 5% in latency and 0% in throughput.",
      'Async flush with sync replication was not measurably faster. It happened to lose nothing in this run, but may lose the last 500 ms of sends. Do not choose it here.',
      'Sync flush with async replication cut the median latency by 73% (at least 71%). It happened to lose nothing in this run, but may lose the last 1,000 ms of sends.',
      'Async flush with async replication cut the median latency by 73% (at least 71%). It lost 7 acknowledged messages when the leader was lost while its followers lagged, and may lose the last 1,500 ms of sends.',
    ])
  })

  test('warns about a busy machine', () => {
    const busy = { ...withReportedLoss, machine: { ...withReportedLoss.machine, loadBefore: 9 } }
    expect(recommend(busy).details[0]).toMatch(/^The machine was busy \(load average 9\)/)
  })

  test('is withheld after a violation and while steps remain', () => {
    expect(recommend(comparisonOf(() => [{ lost: 1, exceedsBound: true }])).headline).toMatch(/^No recommendation: /)
    expect(recommend(comparisonOf(() => [], planSteps(parameters).slice(1))).headline).toMatch(/incomplete/)
  })
})

test('the headline names the workload, and each report also the version and the machine', () => {
  const workload = '1 KiB messages, one per request, from 64 blocking senders'
  expect(recommend(withReportedLoss).headline).toContain(workload)
  const batched = { ...withReportedLoss, parameters: { ...parameters, bodyBytes: 128, senders: 4, batch: 1_024 } }
  expect(recommend(batched).headline).toContain(
    '128 B messages, batched, from 4 senders with up to 1,024 in flight each',
  )
  for (const render of [page, markdown]) {
    expect(render(comparisonOf(() => [], []))).toContain(`Workload: ${workload}. Measured by RaftMQ 1.2.3 on 2 × Some`)
  }
})

test('injected delays are labelled as such', () => {
  expect(
    [PROFILES['cross-zone'], PROFILES.local, { rttMs: 7, fsyncMs: 3 }].map((each) =>
      conditionsText({ ...each, nodes: 3 }, { rttMs: each.rttMs + 0.1, fsyncMs: each.fsyncMs - 0.02 }),
    ),
  ).toEqual([
    'Profile cross-zone: one machine, with an injected delay of 2 ms per round trip between nodes (measured: 2.10 ms).',
    'Profile local: one machine with no injected delay, so replication is faster than on a real network.',
    'Profile custom: one machine, with an injected delay of 7 ms per round trip between nodes (measured: 7.10 ms) and 3 ms per fsync (measured: 2.98 ms).',
  ])
})

describe('guarantee violations', () => {
  test('exclude a reported loss within the window', () => {
    expect(violationsOf(withReportedLoss)).toEqual([])
  })

  test('exclude a fault that found no message at risk, which is shown as not tested', () => {
    const untested = comparisonOf((setup, fault) =>
      setup === '3 nodes, async × sync' && fault === 'power' ? [{ isTested: false }, { isTested: false }] : [],
    )
    expect(violationsOf(untested)).toEqual([])
    expect(lossRows(summaries(untested), parameters)[2]?.at(-1)).toBe('not tested (bound 1,000)')
    expect(page(untested)).toContain('loss not tested, may lose 1,000')
  })

  test('include other checker findings', () => {
    const { results, ...rest } = comparisonOf()
    const withFindings = results.map((result) =>
      result.kind === 'kill' && setupName(result.setup) === '3 nodes, sync × sync'
        ? { ...result, violations: ['1 hole: x'] }
        : result,
    )
    expect(violationsOf({ ...rest, results: withFindings })).toEqual(['3 nodes, sync × sync, leader killed: 1 hole: x'])
  })
})

describe('the HTML report', () => {
  test('is self-contained and escapes text', () => {
    const html = page(withReportedLoss)
    expect(html).not.toMatch(/<script|https?:\/\/|url\(|NaN|undefined|Infinity/)
    expect(html).toContain('Some &lt;CPU&gt;')
    expect(html).toContain(
      '<code>raftmq compare --nodes 3 --size 1024 --senders 64 --batch 1 --rounds 8 --kills 4 --seconds 5 --rate 2000 --rtt-ms 2 --fsync-ms 0</code>',
    )
  })

  test('opens with latency against loss and the recommendation', () => {
    const html = page(withReportedLoss)
    expect(html.match(/(?<=<figcaption>|<h2>)[^<,:]+/g)?.slice(0, 4)).toEqual([
      'Latency against loss',
      'Recommendation',
      'Loss',
      'Speed',
    ])
    expect(html).toContain('1.10 ms; lost 7, may lose 3,000')
    expect(html.match(/<svg /g)).toHaveLength(6)
  })

  test('states whether the guarantees were met', () => {
    expect(page(withReportedLoss)).toContain('All modes met their durability guarantees')
    const violating = comparisonOf((_, fault) => (fault === 'power' ? [{ lost: 1, exceedsBound: true }] : []))
    expect(page(violating)).toContain('<li>3 nodes, sync × sync, power loss: lost: 2</li>')
  })

  test('renders a comparison without results', () => {
    expect(page(comparisonOf(() => [], []))).not.toMatch(/NaN|undefined|Infinity/)
  })
})
