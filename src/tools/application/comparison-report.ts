/** The verdict and the report of `raftmq compare -- COMMAND`. */
import { junitXml, type TestCase } from '../report/junit.ts'
import { page, renderTable } from '../report/page.ts'
import { type Provenance, provenanceText } from '../report/provenance.ts'
import { escapeHtml, formatNumber, modeText, type Rows, spreadText } from '../report/text.ts'
import type { Traffic } from '../traffic/traffic.ts'
import { VERDICT_STYLE } from '../verify/page.ts'
import { failureText } from '../verify/verdict.ts'
import { boundText, lossText } from '../verify/verification.ts'
import type { ApplicationComparison, ModeRuns } from './comparison.ts'
import { exitText } from './judge-application.ts'
import { resultHtml, rowsText } from './report.ts'
import { gapText, type Section, verdictText } from './tables.ts'

/** `application.json`. */
export interface ComparisonReport extends ApplicationComparison {
  readonly provenance: Provenance
  /** The start time in ISO 8601. */
  readonly begunAt: string
  readonly seconds: number
  /** The injected delays, as a sentence. */
  readonly conditions: string
}

/** A command that fails under the faults of a mode is a result of the comparison, and no problem of it. */
function problemsOf({ speed, faults }: ModeRuns, hasFaults: boolean): readonly string[] {
  const ofGroup = [...speed, ...faults].flatMap(({ safety, recovery }) => [safety?.problems ?? [], recovery.problems])
  const isStruck = faults.some(({ hasStruck }) => hasStruck)
  return [
    ofGroup.flat(),
    speed.some(({ passed }) => passed) ? [] : 'inconclusive: its speed was not measured',
    isStruck || !hasFaults ? [] : 'inconclusive: no fault struck while the command had traffic',
  ].flat()
}

/** Empty if every mode was measured, and kept its guarantee. */
export function comparisonProblems({ modes, faults, stopReason }: ApplicationComparison): readonly string[] {
  const problems = modes.flatMap((runs) =>
    problemsOf(runs, faults.length > 0).map((problem) => `${problem} (${modeText(runs.mode)})`),
  )
  const violations = problems.filter((problem) => !problem.startsWith('inconclusive'))
  // The reason explains every mode that it left out.
  return stopReason !== null && violations.length < problems.length
    ? [...violations, `inconclusive: ${stopReason}`]
    : problems
}

export function comparisonVerdict(comparison: ApplicationComparison): string {
  const problems = comparisonProblems(comparison)
  if (problems.length > 0) return failureText(problems)
  const failed = comparison.modes.filter(({ faults }) => faults.some(({ command }) => command.status === 'failed'))
  const names = failed.map(({ mode }) => modeText(mode)).join('; ')
  return [
    comparison.faults.length === 0 ? 'Every mode was measured, without faults.' : 'Every mode kept its guarantee.',
    failed.length === 0 ? [] : `The command failed under faults with ${names}.`,
    comparison.stopReason === null ? [] : `Some runs were left out: ${comparison.stopReason}.`,
  ]
    .flat()
    .join(' ')
}

const MODE_COLUMNS = ['flush', 'replication']

function speedRows({ modes }: ApplicationComparison): Rows {
  const columns: readonly (readonly [name: string, unit: string, of: (traffic: Traffic) => number | undefined])[] = [
    ['messages/s', '', ({ messagesPerSecond }) => Math.round(messagesPerSecond)],
    ['send p50', 'ms', ({ sendLatency }) => sendLatency?.p50Ms],
    ['send p99', 'ms', ({ sendLatency }) => sendLatency?.p99Ms],
    ['delivery p50', 'ms', ({ deliveryLatency }) => deliveryLatency?.p50Ms],
    ['delivery p99', 'ms', ({ deliveryLatency }) => deliveryLatency?.p99Ms],
  ]
  return [
    [...MODE_COLUMNS, 'runs', ...columns.map(([name]) => name)],
    ...modes.flatMap(({ mode, speed }) => {
      const measured = speed.flatMap(({ passed, traffic }) => (passed && traffic) || [])
      const cells = columns.map(([, unit, of]) => {
        const values = measured.flatMap((traffic) => of(traffic) ?? [])
        return values.length === 0 ? '–' : spreadText({ values, unit })
      })
      return measured.length === 0 ? [] : [[mode.flush, mode.replication, String(measured.length), ...cells]]
    }),
  ]
}

function faultRows({ modes }: ApplicationComparison): Rows {
  return [
    [
      ...MODE_COLUMNS,
      'fault',
      'send gap',
      'failed sends',
      'stored twice',
      'delivered again',
      'lost',
      'may lose',
      'command',
    ],
    ...modes.flatMap(({ mode, faults }) =>
      faults.flatMap((run) =>
        run.rounds.flatMap((round, at) => {
          const seen = run.traffic?.rounds[at]
          if (seen === undefined) return []
          const counts = [seen.failed, seen.storedTwice, seen.deliveredAgain].map(formatNumber)
          const gap = gapText(round, seen, seen.sendGapMs, run.traffic?.lastAcknowledgedMs)
          return [
            [
              mode.flush,
              mode.replication,
              round.fault,
              gap,
              ...counts,
              lossText(round),
              boundText(round),
              exitText(run),
            ],
          ]
        }),
      ),
    ),
  ]
}

export const comparisonSections = (comparison: ApplicationComparison): readonly Section[] =>
  [
    { title: 'Without faults, as the brokers saw it: median (range) of the runs', rows: speedRows(comparison) },
    { title: 'Under faults', rows: faultRows(comparison) },
  ].filter(({ rows }) => rows.length > 1)

export function comparisonPage(report: ComparisonReport): string {
  const tables = comparisonSections(report).map(
    ({ title, rows }) => `<h2>${escapeHtml(title)}</h2><div class="rounds">${renderTable(rows)}</div>`,
  )
  const runs = report.modes.flatMap(({ mode, faults }) =>
    faults.map((run, at) => {
      const title = `${modeText(mode)}${faults.length === 1 ? '' : `, run ${at + 1}`}`
      return `<details><summary>${escapeHtml(title)}</summary><p>${escapeHtml(verdictText(run))}</p>${resultHtml(run, 'h3')}</details>`
    }),
  )
  return page({
    title: 'RaftMQ: your application in each mode',
    style: `${VERDICT_STYLE} summary { font-weight: 600; margin: 0.5rem 0; cursor: pointer }`,
    body: `<p class="where">${escapeHtml(`Started ${report.begunAt}. ${report.conditions}`)}</p>
<p class="where">${escapeHtml(provenanceText(report.provenance))}</p>
<p class="verdict ${comparisonProblems(report).length === 0 ? 'yes' : 'no'}">${escapeHtml(comparisonVerdict(report))}</p>
${tables.join('\n')}
${runs.length === 0 ? '' : `<h2>Each run under faults</h2>${runs.join('\n')}`}`,
  })
}

/** Has a failure or an error exactly if there are `comparisonProblems`. */
export function comparisonJunit(report: ComparisonReport): string {
  const modes = report.modes.map((runs): TestCase => {
    const problems = problemsOf(runs, report.faults.length > 0)
    const tag = problems.every((problem) => problem.startsWith('inconclusive')) ? 'error' : 'failure'
    const tables = comparisonSections({ ...report, modes: [runs] })
    return {
      name: modeText(runs.mode),
      output: tables.map(({ rows }) => rowsText(rows)).join('; '),
      outcome: problems.length === 0 ? undefined : { tag, message: problems.join('; ') },
    }
  })
  return junitXml([['modes', modes]], report, 'raftmq compare')
}
