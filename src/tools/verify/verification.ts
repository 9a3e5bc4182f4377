/** The result of `raftmq verify` (`verify.json`) and its tables. */
import { lossFactsOf } from '../../domain/loss-description.ts'
import type { Mode } from '../../http-api/api/schemas.ts'
import type { Report } from '../history/checker.ts'
import type { ReplicaRead } from '../load/read-replicas.ts'
import type { Provenance } from '../report/provenance.ts'
import { formatNumber, modeText, type Rows } from '../report/text.ts'
import type { StockReport } from '../stock-probe/probe.ts'
import { stockCell } from '../stock-probe/text.ts'
import { type Round, untestedText } from './round-results.ts'
import type { SendStatistics } from './send-statistics.ts'
import { excusedText, failureText, type Result, type Verdict } from './verdict.ts'

export interface Verification extends Omit<Report, 'lost'>, SendStatistics, Verdict {
  readonly provenance: Provenance
  readonly namesrv: string
  readonly topic: string
  /** The start time in ISO 8601. */
  readonly begunAt: string
  readonly seconds: number
  /** As given, or as chosen from what the cluster sustained. */
  readonly ratePerSecond: number
  readonly maxGapMs: number | null
  /** Why the topic could not be read to its end. A check of the messages can then fail, but not pass. */
  readonly readError: string | null
  /** The nodes whose messages were compared. */
  readonly replicas: readonly ReplicaRead[]
  /**
   * The broker group that had the faults, and its mode. Null without `--fault`, and the mode also for stock RocketMQ.
   */
  readonly broker: string | null
  readonly mode: Mode | null
  /** The mode of that group or, without `--fault`, of each group of the topic whose status could be read. */
  readonly modes: Readonly<Record<string, Mode | null>>
  readonly rounds: readonly Round[]
  /** The acknowledged messages that are missing, whether or not their mode allows it. */
  readonly lost: number
  /** The gaps of a stock Java client. They do not affect the verdict. */
  readonly stockClient: StockReport
  readonly isSafetyOnly: boolean
  readonly passed: boolean
  /** Empty if the run passed. */
  readonly violations: readonly string[]
}

export const RESULTS = ['safety', 'recovery'] as const

export function checkRows({ checks }: Result, part: string): Rows {
  return [
    [`${part} check`, 'found', 'result', 'meaning'],
    ...checks.map((check) => [check.name, check.found, check.result, check.meaning]),
  ]
}

const NOTHING = 'nothing'

export const duration = (ms: number | null): string => (ms === null ? '–' : `${formatNumber(ms)} ms`)

export function roundRows({ rounds, stockClient }: Verification): Rows {
  return [
    [
      'round',
      'fault',
      'new leader',
      'election',
      'send gap',
      'delivery gap',
      'stock client gaps',
      'recovery',
      'lost',
      'may lose',
      'duplicates',
      'result',
    ],
    ...rounds.map((round, at) => [
      String(at + 1),
      faultText(round),
      round.newLeader ?? '–',
      ...[round.electionMs, round.sendGapMs, round.deliveryGapMs].map(duration),
      stockCell(stockClient.periods[at]),
      duration(round.recoveryMs),
      lossText(round),
      boundText(round),
      round.duplicates === null ? '–' : formatNumber(round.duplicates),
      roundResultText(round),
    ]),
  ]
}

export const faultText = ({ fault, nodes, isSimulated }: Pick<Round, 'fault' | 'nodes' | 'isSimulated'>): string =>
  `${fault}${nodes.length === 1 ? ` ${nodes[0]}` : ''}${isSimulated ? ' (simulated)' : ''}`

export const boundText = ({ boundMs }: Pick<Round, 'boundMs'>): string =>
  boundMs === 0 ? NOTHING : `last ${duration(boundMs)}`

export const roundResultText = ({ problem, excess }: Pick<Round, 'problem' | 'excess'>): string =>
  excess !== null ? 'VIOLATION of safety' : problem !== null ? 'VIOLATION of recovery' : 'ok'

export function lossText({ lost, lostMs, isTested }: Pick<Round, 'lost' | 'lostMs' | 'isTested'>): string {
  if (!isTested) return 'not tested'
  if (lost === null) return '–'
  return lost === 0 ? '0' : `${formatNumber(lost)} in ${lostMs === 0 ? '< 1 ms' : duration(lostMs)}`
}

/** The terminal leaves out these columns while every round has the given value, or in any case if there is none. */
const ORDINARY: ReadonlyMap<string, string | undefined> = new Map([
  ['new leader', undefined],
  ['may lose', NOTHING],
  ['duplicates', '0'],
  ['result', 'ok'],
])

/**
 * The tables for the terminal: the rounds, and only those checks that need attention. The report files have everything.
 */
export function briefTables(result: Verification): readonly Rows[] {
  const [head, ...rounds] = roundRows(result)
  const isShown = head.map((name, column) => {
    const ordinary = ORDINARY.get(name)
    return !ORDINARY.has(name) || (ordinary !== undefined && rounds.some((row) => row[column] !== ordinary))
  })
  const brief = (row: readonly string[]): string[] => row.filter((_, column) => isShown[column])
  const checks = RESULTS.map((part): Rows => {
    const [names, ...rows] = checkRows(result[part], part)
    return [names, ...rows.filter(([, , state]) => state === 'VIOLATION' || state === 'not checked')]
  })
  const tables: readonly Rows[] = [[brief(head), ...rounds.map(brief)], ...checks]
  return tables.filter(({ length }) => length > 1)
}

/** For example `broker-a: sync flush, async replication`. */
export const modesText = ({ modes }: Verification): string =>
  Object.entries(modes)
    .map(([broker, mode]) => `${broker}: ${modeText(mode)}`)
    .join('; ')

/** Explains what `raftmq status` shows instead of this run's count. Empty if nothing was lost. */
export function lossNote({ rounds }: Verification): string {
  const lost = rounds.reduce((sum, round) => sum + (round.lost ?? 0), 0)
  if (lost === 0) return ''
  const bounds = rounds.flatMap(({ declared }) => declared.map((loss) => lossFactsOf(loss).messages))
  const bound = bounds.includes(null) ? 0 : bounds.reduce<number>((sum, messages) => sum + (messages ?? 0), 0)
  const amount = bound === 0 ? '' : `, and an upper bound, ${formatNumber(bound)}, which includes unacknowledged sends`
  return `This run counted ${formatNumber(lost)} lost messages. "raftmq status" shows when they were acknowledged${amount}.`
}

function latencyText({ latencyMs }: Verification): string {
  const parts = Object.entries({ Send: latencyMs.acknowledged, Delivery: latencyMs.delivered }).map(([name, ms]) =>
    ms === null ? '' : ` ${name} latency: p50 ${duration(ms.p50)}, p99 ${duration(ms.p99)}.`,
  )
  return parts.join('')
}

export function sendsText(result: Verification): string {
  const { sent, acknowledged, failed, indeterminate, seconds, errors } = result
  const codes = Object.entries(errors).map(([code, count]) => `${code}: ${formatNumber(count)}`)
  return (
    `${formatNumber(sent)} messages sent in ${formatNumber(seconds)} s: ${formatNumber(acknowledged)} acknowledged, ` +
    `${formatNumber(failed)} failed, ${formatNumber(indeterminate)} with an unknown outcome` +
    (codes.length === 0 ? '.' : ` (${codes.join(', ')}).`) +
    latencyText(result)
  )
}

const statusText = ({ status, checks }: Result): string =>
  status === 'passed' ? `passed (${checks.filter(({ result }) => result === 'ok').length} checks)` : status

/** For example `Safety: passed (13 checks). Recovery: failed.` */
export const resultsText = ({ safety, recovery, isSafetyOnly }: Verification): string =>
  `Safety: ${statusText(safety)}. Recovery: ${statusText(recovery)}${isSafetyOnly ? ', and not required' : ''}.`

export function verdictText({ passed, violations, recovery, rounds, excused }: Verification): string {
  if (!passed) return failureText(violations)
  const lost = rounds.reduce((sum, round) => sum + (round.lost ?? 0), 0)
  const safety =
    lost === 0
      ? 'every acknowledged message was read back'
      : `${formatNumber(lost)} acknowledged messages were lost, within the bound of the mode`
  const faults =
    ['is serving', 'recovered from the fault', 'recovered from both faults'][rounds.length] ??
    `recovered from all ${rounds.length} faults`
  const untested = untestedText(rounds)
  const caveat = untested === '' ? '' : ` The loss was not tested in ${untested}: no acknowledged message was at risk.`
  return `PASSED: ${safety}${recovery.status === 'passed' ? `, and the cluster ${faults}` : ''}.${excusedText(excused)}${caveat}`
}
