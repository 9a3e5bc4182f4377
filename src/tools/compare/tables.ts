/** Builds the comparison tables for the terminal, HTML and Markdown reports. */
import { machineText } from '../report/machine.ts'
import { spreadOf } from '../report/statistics.ts'
import { formatNumber, markdownTable, spreadText } from '../report/text.ts'
import { parametersText, planSteps, type Parameters } from './plan.ts'
import type { Comparison } from './results.ts'
import { acknowledgementCondition, setupName, type Fault } from './setups.ts'
import { summaries, type LossSummary, type SetupSummary } from './summary.ts'

export type Rows = readonly [head: readonly string[], ...body: (readonly string[])[]]

type Cell = (values: readonly number[], unit: string) => string

/** The summary table, one row per setup. Pass `medianCell` for a narrow table without ranges. */
export function speedRows(
  all: readonly SetupSummary[],
  { ratePerSecond }: Pick<Parameters, 'ratePerSecond'>,
  cell: Cell = rangeCell,
): Rows {
  const rate = `${formatNumber(ratePerSecond)}/s`
  const head = ['setup', 'acknowledged/s', `p50 at ${rate}`, `p99 at ${rate}`, 'failover', 'bytes/message']
  return [
    [...head, 'lost (leader kill)', 'lost (power loss)'],
    ...all.map((summary) => [
      setupName(summary.setup),
      cell(summary.acksPerSecond, ''),
      cell(summary.p50Ms, 'ms'),
      cell(summary.p99Ms, 'ms'),
      cell(summary.gapsMs, 'ms'),
      cell(summary.bytesSaturated, 'B'),
      lostText(summary.kill),
      lostText(summary.power),
    ]),
  ]
}

/** One row per setup and fault: the actual loss, the allowed loss, and whether the loss was reported. */
export function lossRows(all: readonly SetupSummary[]): Rows {
  return [
    [
      'setup',
      'fault',
      'faults',
      'acknowledged',
      'lost',
      'lossy faults',
      'max per fault',
      'oldest lost',
      'allowed loss',
      'reported',
    ],
    ...all.flatMap(({ setup, kill, power }) =>
      (['kill', 'power'] as const).map((fault) => {
        const loss = fault === 'kill' ? kill : power
        return [setupName(setup), FAULTS[fault], formatNumber(loss.outcomes.length), ...lossCells(loss)]
      }),
    ),
  ]
}

/** The durability guarantees of each setup. */
export function guaranteeRows(all: readonly SetupSummary[]): Rows {
  return [
    ['setup', 'acknowledged when the message is', 'allowed loss on leader kill', 'allowed loss on power loss'],
    ...all.map(({ setup, kill, power }) => [
      setupName(setup),
      acknowledgementCondition(setup),
      allowedLossText(kill),
      allowedLossText(power),
    ]),
  ]
}

const FAULTS: Readonly<Record<Fault, string>> = { kill: 'leader kill', power: 'power loss' }

/** Printed when there are no violations. */
export const NO_VIOLATIONS = 'All modes met their durability guarantees, and every loss was reported.'

/** One line per violated guarantee. */
export function findViolations(all: readonly SetupSummary[]): readonly string[] {
  return all.flatMap(({ setup, kill, power }) =>
    [['kill', kill] as const, ['power', power] as const].flatMap(([fault, loss]) => {
      const where = `${setupName(setup)}, ${FAULTS[fault]}`
      return [
        ...(loss.exceedsBound ? [`${where}: exceeded the allowed loss (${allowedLossText(loss)})`] : []),
        ...(loss.undeclared > 0 ? [`${where}: ${loss.undeclared} losses were not reported`] : []),
        ...loss.violations.map((text) => `${where}: ${text}`),
      ]
    }),
  )
}

function lossCells(loss: LossSummary): readonly string[] {
  const {
    outcomes,
    acknowledged,
    lost,
    worst: maxLost,
    oldestLostMs,
    lossyFaults,
    undeclared: unreported,
    mostAtRisk: maxAtRisk,
  } = loss
  if (outcomes.length === 0) return ['–', '–', '–', '–', '–', allowedLossText(loss), '–']
  const isLossless = lost === 0
  const reported = unreported === 0 ? 'yes' : `NO (${unreported} of ${lossyFaults} unreported)`
  return [
    formatNumber(acknowledged),
    formatNumber(lost),
    isLossless ? '' : `${lossyFaults} of ${outcomes.length}`,
    isLossless ? '' : formatNumber(maxLost),
    isLossless ? '' : `${formatNumber(Math.round(oldestLostMs))} ms`,
    loss.windowMs === 0 ? 'none' : `${allowedLossText(loss)}: ${formatNumber(maxAtRisk)}`,
    isLossless ? '' : reported,
  ]
}

const allowedLossText = ({ windowMs }: LossSummary): string =>
  windowMs === 0 ? 'none' : `last ${formatNumber(windowMs)} ms`

/** For example `0 of 9,000`. */
const lostText = ({ outcomes, acknowledged, lost }: LossSummary): string =>
  outcomes.length === 0 ? '–' : `${formatNumber(lost)} of ${formatNumber(acknowledged)}`

const rangeCell: Cell = (values, unit) => (values.length === 0 ? '–' : spreadText({ values, unit }))

export const medianCell: Cell = (values, unit) =>
  values.length === 0 ? '–' : spreadText({ values: [spreadOf(values).median], unit })

/** Describes the command, version and machine that produced the results. */
export function provenanceText({ version, parameters, machine, begunAt, results }: Comparison): string {
  const total = planSteps(parameters).length
  const part = results.length < total ? `, ${results.length} of ${total} steps complete` : ''
  return (
    `\`raftmq compare ${parametersText(parameters)}\`${part}; raftmq ${version}, ${begunAt.slice(0, 10)}, ` +
    `${machineText(machine)}; 4 KiB write + fdatasync: ${machine.fsyncMs} ms; load average before the run: ${machine.loadBefore}`
  )
}

/** Renders the tables and their provenance as Markdown. */
export function markdown(comparison: Comparison): string {
  const all = summaries(comparison)
  const violations = findViolations(all)
  return [
    `Median (minimum–maximum) of ${provenanceText(comparison)}.`,
    markdownTable(speedRows(all, comparison.parameters)),
    markdownTable(lossRows(all)),
    ...(violations.length === 0 ? [] : [violations.map((line) => `- **${line}**`).join('\n')]),
    '',
  ]
    .join('\n\n')
    .trimEnd()
    .concat('\n')
}
