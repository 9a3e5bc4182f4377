/** Builds the comparison tables for the terminal, HTML and Markdown reports. */
import { machineText } from '../report/machine.ts'
import { spreadOf } from '../report/statistics.ts'
import { figure, markdownTable, spreadText } from '../report/text.ts'
import { parametersText, planOf, type Parameters } from './plan.ts'
import type { Comparison } from './results.ts'
import { acknowledgedWhen, setupName, type Fault } from './setups.ts'
import { summaries, type LossSummary, type SetupSummary } from './summary.ts'

export type Rows = readonly [head: readonly string[], ...body: (readonly string[])[]]

type Cell = (values: readonly number[], unit: string) => string

/** The summary table, one row per setup. Pass `medianCell` for a narrow table without ranges. */
export function speedRows(
  all: readonly SetupSummary[],
  { ratePerSecond }: Pick<Parameters, 'ratePerSecond'>,
  cell: Cell = spread,
): Rows {
  const rate = `${figure(ratePerSecond)}/s`
  const head = ['setup', 'acknowledged/s', `p50 at ${rate}`, `p99 at ${rate}`, 'failover', 'bytes/message']
  return [
    [...head, 'lost (leader kill)', 'lost (power loss)'],
    ...all.map((one) => [
      setupName(one.setup),
      cell(one.acksPerSecond, ''),
      cell(one.p50Ms, 'ms'),
      cell(one.p99Ms, 'ms'),
      cell(one.gapsMs, 'ms'),
      cell(one.bytesSaturated, 'B'),
      lostText(one.kill),
      lostText(one.power),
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
        return [setupName(setup), FAULTS[fault], figure(loss.outcomes.length), ...lossCells(loss)]
      }),
    ),
  ]
}

/** The durability guarantees of each setup. */
export function promiseRows(all: readonly SetupSummary[]): Rows {
  return [
    ['setup', 'acknowledged when the message is', 'allowed loss on leader kill', 'allowed loss on power loss'],
    ...all.map(({ setup, kill, power }) => [
      setupName(setup),
      acknowledgedWhen(setup),
      mayLoseText(kill),
      mayLoseText(power),
    ]),
  ]
}

const FAULTS: Readonly<Record<Fault, string>> = { kill: 'leader kill', power: 'power loss' }

/** Printed when there are no violations. */
export const ALL_IS_WELL = 'All modes met their durability guarantees, and every loss was reported.'

/** One line per violated guarantee. */
export function troubles(all: readonly SetupSummary[]): readonly string[] {
  return all.flatMap(({ setup, kill, power }) =>
    [['kill', kill] as const, ['power', power] as const].flatMap(([fault, loss]) => {
      const where = `${setupName(setup)}, ${FAULTS[fault]}`
      return [
        ...(loss.isBeyondBound ? [`${where}: exceeded the allowed loss (${mayLoseText(loss)})`] : []),
        ...(loss.undeclared > 0 ? [`${where}: ${loss.undeclared} losses were not reported`] : []),
        ...loss.violations.map((text) => `${where}: ${text}`),
      ]
    }),
  )
}

function lossCells(loss: LossSummary): readonly string[] {
  const { outcomes, acknowledged, lost, worst, oldestLostMs, losing, undeclared, mostAtRisk } = loss
  if (outcomes.length === 0) return ['–', '–', '–', '–', '–', mayLoseText(loss), '–']
  const nothing = lost === 0
  const declared = undeclared === 0 ? 'yes' : `NO (${undeclared} of ${losing} unreported)`
  return [
    figure(acknowledged),
    figure(lost),
    nothing ? '' : `${losing} of ${outcomes.length}`,
    nothing ? '' : figure(worst),
    nothing ? '' : `${figure(Math.round(oldestLostMs))} ms`,
    loss.windowMs === 0 ? 'none' : `${mayLoseText(loss)}: ${figure(mostAtRisk)}`,
    nothing ? '' : declared,
  ]
}

const mayLoseText = ({ windowMs }: LossSummary): string => (windowMs === 0 ? 'none' : `last ${figure(windowMs)} ms`)

/** For example `0 of 9,000`. */
const lostText = ({ outcomes, acknowledged, lost }: LossSummary): string =>
  outcomes.length === 0 ? '–' : `${figure(lost)} of ${figure(acknowledged)}`

const spread: Cell = (values, unit) => (values.length === 0 ? '–' : spreadText({ values, unit }))

export const middle: Cell = (values, unit) =>
  values.length === 0 ? '–' : spreadText({ values: [spreadOf(values).median], unit })

/** Describes the command, version and machine that produced the results. */
export function sourceText({ version, parameters, machine, begunAt, results }: Comparison): string {
  const total = planOf(parameters).length
  const part = results.length < total ? `, ${results.length} of ${total} steps complete` : ''
  return (
    `\`raftmq compare ${parametersText(parameters)}\`${part}; raftmq ${version}, ${begunAt.slice(0, 10)}, ` +
    `${machineText(machine)}; 4 KiB write + fdatasync: ${machine.fsyncMs} ms; load average before the run: ${machine.loadBefore}`
  )
}

/** Renders the tables and their provenance as Markdown. */
export function markdown(comparison: Comparison): string {
  const all = summaries(comparison)
  const found = troubles(all)
  return [
    `Median (minimum–maximum) of ${sourceText(comparison)}.`,
    markdownTable(speedRows(all, comparison.parameters)),
    markdownTable(lossRows(all)),
    ...(found.length === 0 ? [] : [found.map((line) => `- **${line}**`).join('\n')]),
    '',
  ]
    .join('\n\n')
    .trimEnd()
    .concat('\n')
}
