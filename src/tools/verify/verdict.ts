/**
 * The verdict of `raftmq verify`, the console's chaos panel and `raftmq compare`. *Safety* is about the messages, and
 * *recovery* about whether the cluster serves again. Neither passes without evidence.
 */
import type { Report } from '../history/checker.ts'
import type { FindingKind } from '../history/findings.ts'
import { formatNumber } from '../report/text.ts'
import { FINAL_WINDOW_MS, type RecoveryEvidence } from './recovery.ts'

/** `unacknowledged` sends failed or have an unknown outcome. */
export interface Sends {
  readonly acknowledged: number
  readonly unacknowledged: number
}

export interface Evidence extends RecoveryEvidence {
  readonly report: Omit<Report, 'lost'>
  /** The lost messages. They are shown if `report` has excused all of them. */
  readonly allowedLost?: number
  /** Why the topic could not be read to its end. A check of the messages can then fail, but not pass. */
  readonly readError: string | null
  /** The outcomes of the sends, without those during rounds of faults, which are judged by themselves. */
  readonly sends: Sends
  /** The caller's own checks. */
  readonly more?: { readonly safety: readonly Check[]; readonly recovery: readonly Check[] }
  /** Why the run proves less than it was meant to. */
  readonly doubts?: readonly string[]
}

export interface Check {
  readonly name: string
  readonly found: string
  readonly result: 'ok' | 'VIOLATION' | 'reported' | 'not checked'
  readonly meaning: string
}

export interface Result {
  readonly status: 'passed' | 'failed' | 'inconclusive'
  /** Empty if it passed. */
  readonly problems: readonly string[]
  readonly checks: readonly Check[]
}

export interface Verdict {
  readonly safety: Result
  readonly recovery: Result
}

const MIN_ACKNOWLEDGED_PERCENT = 90

const SAFETY = {
  lost: ['lost', 'acknowledged, but missing from the topic'],
  duplicated: ['duplicated', 'stored twice although the client reported one copy'],
  disordered: ['reordered', 'stored before a message that was acknowledged before it was sent'],
  hole: ['offset gaps', 'queue offsets that the reader did not receive'],
  resurrected: ['stored after failure', 'stored although the send was reported as not stored'],
  moved: ['moved', 'stored at another position than the acknowledged one'],
  unsent: ['never sent', 'stored under the name of this run, which did not send it'],
  changed: ['overwritten', 'one position returned different messages, over time or on different replicas'],
  skipped: ['skipped', 'the live consumers moved past a message without receiving it'],
  reordered: ['delivered out of order', 'first delivered after a later message with the same key'],
  regressed: ['offset regressions', 'an acknowledged consumer offset went back'],
} as const
const RECOVERY = {
  undelivered: ['not delivered', 'stored, but the live consumers never reached it'],
  stalled: ['stalled queues', 'the live consumers resumed a queue only after the timeout'],
} as const

/** `boundCheck` reports `overBound`, together with the bounds of each round. */
const CHECKS: Readonly<Record<Exclude<FindingKind, 'overBound'>, readonly [name: string, meaning: string]>> = {
  ...SAFETY,
  ...RECOVERY,
}

export const checkName = (kind: FindingKind): string =>
  kind === 'overBound' ? 'lost beyond the bound' : CHECKS[kind][0]

/** A sentence, with a leading space, about what passed only because of a declared loss. Empty if nothing did. */
export function excusedText(excused: Readonly<Record<string, number>>): string {
  const found = Object.entries(CHECKS).flatMap(([kind, [name]]) => {
    const count = excused[kind] ?? 0
    return count === 0 ? [] : `${formatNumber(count)} ${name}`
  })
  return found.length === 0 ? '' : ` Consumers noticed the loss too, as the report explains: ${found.join(', ')}.`
}

const isCarried = ({ acknowledged, unacknowledged }: Sends): boolean =>
  acknowledged * 100 >= (acknowledged + unacknowledged) * MIN_ACKNOWLEDGED_PERCENT

export const resultOf = (isOk: boolean): Check['result'] => (isOk ? 'ok' : 'VIOLATION')

/**
 * The share of acknowledged sends hides a group that is down, because producers move to the others. `downMs` is by
 * group.
 */
export function availabilityCheck(downMs: readonly (readonly [broker: string, ms: number])[], loadMs: number): Check {
  const percent = 100 - MIN_ACKNOWLEDGED_PERCENT
  const down = downMs.flatMap(([broker, ms]) =>
    ms * 100 > loadMs * percent ? `${broker} for ${formatNumber(ms)} ms` : [],
  )
  return {
    name: 'groups down during the load',
    found: down.length === 0 ? '0' : down.join(', '),
    result: resultOf(down.length === 0),
    meaning: `acknowledged nothing for over ${percent}% of the time, not counting the first 3 s of a gap or a group with injected faults`,
  }
}

export function judge(evidence: Evidence): Verdict {
  const { report, readError, sends, silentBrokers, nodes, missingNodes, more, allowedLost = 0 } = evidence
  const tally: Readonly<Record<string, number>> = report.counts
  const allowed: Readonly<Record<string, number>> = { ...report.excused, lost: allowedLost }
  const findings = (checks: Readonly<Record<string, readonly [string, string]>>): Check[] =>
    Object.entries(checks).map(([kind, [name, meaning]]) => {
      const count = tally[kind] ?? 0
      const isUnchecked = report.acknowledged === 0 || readError !== null
      if (count === 0 && isUnchecked) return { name, found: '–', result: 'not checked', meaning }
      const allowedCount = allowed[kind] ?? 0
      if (count === 0 && allowedCount > 0) {
        return { name, found: formatNumber(allowedCount), result: 'reported', meaning }
      }
      return { name, found: formatNumber(count), result: resultOf(count === 0), meaning }
    })
  const total = sends.acknowledged + sends.unacknowledged
  const doubts = [
    report.acknowledged === 0 ? 'no message was acknowledged' : [],
    readError ?? [],
    evidence.doubts ?? [],
  ].flat()
  const safety: readonly Check[] = [
    ...findings(SAFETY),
    {
      name: 'duplicated by a retry',
      found: formatNumber(report.allowedDuplicates),
      result: 'reported',
      meaning: 'stored twice after a lost response, as at-least-once delivery allows',
    },
    ...(more?.safety ?? []),
  ]
  const recovery: readonly Check[] = [
    {
      name: 'sends acknowledged',
      found: `${formatNumber(sends.acknowledged)} of ${formatNumber(total)}`,
      result: resultOf(total > 0 && isCarried(sends)),
      meaning: `at least ${MIN_ACKNOWLEDGED_PERCENT}% must be, not counting those that failed before the first injected fault, or during a fault and its recovery`,
    },
    {
      name: 'groups down at the end',
      found: silentBrokers.length === 0 ? '0' : silentBrokers.join(', '),
      result: resultOf(silentBrokers.length === 0),
      meaning: `acknowledged nothing in the last ${FINAL_WINDOW_MS / 1_000} s of the load, or later`,
    },
    {
      name: 'nodes missing',
      found: `${missingNodes} of ${nodes}`,
      result: resultOf(missingNodes === 0),
      meaning: 'responded before the load, but not after it',
    },
    ...findings(RECOVERY),
    ...(more?.recovery ?? []),
  ]
  return { safety: conclude(safety, doubts), recovery: conclude(recovery, doubts) }
}

/** The `problems` of results that did not all pass, as a sentence. */
export function failureText(problems: readonly string[]): string {
  const doubts = problems.flatMap((text) => /^inconclusive: (.*)/s.exec(text)?.[1] ?? [])
  return doubts.length < problems.length ? `FAILED: ${problems.join('; ')}.` : `INCONCLUSIVE: ${doubts.join('; ')}.`
}

export function conclude(checks: readonly Check[], doubts: readonly string[]): Result {
  const violations = checks.filter(({ result }) => result === 'VIOLATION').map(({ name, found }) => `${name}: ${found}`)
  const status = violations.length > 0 ? 'failed' : doubts.length > 0 ? 'inconclusive' : 'passed'
  return { status, problems: [...violations, ...doubts.map((text) => `inconclusive: ${text}`)], checks }
}
