/**
 * Attributes the losses and duplicates of a history to its rounds of faults, and holds each round to the bound of its
 * mode.
 */
import { present } from '../../lib/assert.ts'
import type { LossStatus } from '../../net/status/loss-status.ts'
import { EFFECTS, exposes, type Fault, type FaultPlan, type LossLimits } from '../faults/plan.ts'
import type { ObservedRound, RoundsResult } from '../faults/rounds.ts'
import { type AllowedLoss, allowedLossOf } from '../history/allowed-losses.ts'
import type { HistoryEvent, MessageId } from '../history/events.ts'
import type { Finding } from '../history/findings.ts'
import { brokerOf } from '../load/load-monitor.ts'
import { messageKey } from '../load/workload.ts'
import { formatNumber } from '../report/text.ts'
import { excessOf, type LossBound, lossBound, type RoundLoss, roundLosses } from './round-losses.ts'
import { type Check, resultOf } from './verdict.ts'

/** The counts are null if the topic could not be read back. */
export interface Round extends Omit<ObservedRound, 'startMs' | 'endMs' | 'struckMs' | 'lastTerm' | 'clockOffset'> {
  /** The times of the fault and of the end of the round, since the start of the load. */
  readonly atMs: number
  readonly untilMs: number
  readonly isSimulated: boolean
  /** The number of overlapping faults, including this one. They share the following values, except `isTested`. */
  readonly overlapping: number
  /** A count of acknowledged messages that were not read back. */
  readonly lost: number | null
  /** False if the fault should have lost messages in this mode, but found none at risk. */
  readonly isTested: boolean
  /** How long before the fault the first of them was acknowledged. */
  readonly oldestLostMs: number
  /** The bounds that the group reports for the elections of this round. */
  readonly declared: readonly LossStatus[]
  /** The period in which the lost messages were acknowledged, and the longest that the mode allows. */
  readonly lostMs: number | null
  readonly boundMs: number
  /** How the loss exceeded the bound, or what the group declared. */
  readonly excess: string | null
  /** Messages that are stored twice. */
  readonly duplicates: number | null
}

/** The faults of one broker group, in the order in which they began. */
export interface GroupFaults {
  readonly plan: Pick<FaultPlan, 'broker' | 'limits' | 'simulated'>
  readonly observed: RoundsResult
}

/**
 * The rounds from a fault until the group has recovered. There are several only in the chaos panel, whose user need not
 * wait. Their elections and losses cannot be told apart.
 */
export interface Episode {
  readonly rounds: readonly ObservedRound[]
  /** The end of the previous episode, because a fault loses messages that were acknowledged before it. */
  readonly startMs: number
  readonly endMs: number
  readonly lastTerm: number
  readonly declared: readonly LossStatus[]
  readonly bound: LossBound
  /** Whether committed messages may be lost too. */
  readonly losesCommitted: boolean
}

/** How far two clocks may drift apart between a loss and the end of its round, when their offset is measured. */
const CLOCK_DRIFT_MS = 10

/** An operator's own `kill` command may cut the power too, which the group then declares as an unclean election. */
const isPowerLoss = (fault: Fault, declared: readonly LossStatus[]): boolean =>
  fault === 'power-loss' || declared.some(({ isUnclean }) => isUnclean)

/** What a fault may lose in its mode. `declared` has the losses of its elections, as far as they are known. */
export function faultBound(
  { fault, mode }: Pick<ObservedRound, 'fault' | 'mode'>,
  limits: LossLimits,
  declared: readonly LossStatus[] = [],
): LossBound {
  // Without an election, no mode may lose anything.
  if (mode === null || (EFFECTS[fault].on === 'follower' && declared.length === 0)) return { ms: 0, bytes: 0 }
  return lossBound(mode, isPowerLoss(fault, declared), limits)
}

export function episodesOf({ plan, observed }: GroupFaults): readonly Episode[] {
  const groups: ObservedRound[][] = []
  for (const round of observed.rounds) {
    const last = groups.at(-1)
    if (last?.some(({ endMs }) => endMs > round.startMs) === true) last.push(round)
    else groups.push([round])
  }
  const lastOf = (at: number, key: 'endMs' | 'lastTerm'): number =>
    Math.max(...(groups[at] ?? []).map((round) => round[key]))
  return groups.map((rounds, at) => {
    const lastTerm = at === groups.length - 1 ? Infinity : lastOf(at, 'lastTerm')
    const declared = observed.declared.filter(({ term }) => term > lastOf(at - 1, 'lastTerm') && term <= lastTerm)
    const bounds = rounds.map((round) => faultBound(round, plan.limits, declared))
    return {
      rounds,
      startMs: lastOf(at - 1, 'endMs'),
      endMs: lastOf(at, 'endMs'),
      lastTerm,
      declared,
      bound: { ms: Math.max(...bounds.map(({ ms }) => ms)), bytes: Math.max(...bounds.map(({ bytes }) => bytes)) },
      losesCommitted: rounds.some(
        ({ fault, commitsUnflushed }) => commitsUnflushed === true && isPowerLoss(fault, declared),
      ),
    }
  })
}

/**
 * The declared losses that the modes of their rounds allow, on the history's clock. A fault that was not observed to
 * its end has no round, and so excuses nothing.
 */
export function allowedLosses(faults: readonly GroupFaults[], bodyBytes: number): readonly AllowedLoss[] {
  return faults.flatMap(episodesOf).flatMap(({ rounds, startMs, endMs, declared, bound, losesCommitted }) => {
    const offset = rounds.at(-1)?.clockOffset
    if (bound.ms === 0 || offset === undefined) return []
    const originMs = (offset.minMs + offset.maxMs) / 2
    const within = { fromMs: startMs - bound.ms, untilMs: endMs }
    const skewMs = offset.maxMs - originMs + CLOCK_DRIFT_MS
    const translation = { bodyBytes, originMs, within, skewMs, mayLackCommitted: losesCommitted }
    return declared.flatMap((loss) => allowedLossOf(loss, translation))
  })
}

/** `lost` is the number of messages that the rounds account for. */
export async function roundResults(
  deps: GroupFaults & {
    readonly events: () => AsyncIterable<HistoryEvent> | Iterable<HistoryEvent>
    readonly startMs: number
    readonly bodyBytes: number
    /** Undefined if the topic could not be read back. */
    readonly read: { readonly lost: readonly MessageId[]; readonly storedTwice: readonly MessageId[] } | undefined
  },
): Promise<{ readonly rounds: readonly Round[]; readonly lost: number }> {
  const { plan, observed, events, read, bodyBytes } = deps
  const episodes = episodesOf(deps)
  const lastEndMs = episodes.at(-1)?.endMs ?? -Infinity
  const missing = new Set(read?.lost.map(messageKey))
  const repeated = new Set(read?.storedTwice.map(messageKey))
  const duplicates = episodes.map(() => 0)
  const lost: (MessageId & { readonly atMs: number })[] = []
  for await (const event of missing.size + repeated.size === 0 ? [] : events()) {
    if (event.type === 'sent' && repeated.has(messageKey(event))) {
      const at = episodes.findLastIndex(({ startMs }) => startMs <= event.atMs)
      if (at >= 0) duplicates[at] = (duplicates[at] ?? 0) + 1
    } else if (event.type === 'acknowledged' && missing.has(messageKey(event))) {
      if (brokerOf(event.queue) === plan.broker && event.atMs <= lastEndMs) lost.push(event)
    }
  }
  const losses = await roundLosses({ events: events(), lost, rounds: episodes, declared: observed.declared, bodyBytes })
  const counts = episodes.map(({ startMs, endMs }, at) => ({
    ...present(losses[at], 'the loss of an episode'),
    firstLostMs: lost.find(({ atMs }) => atMs >= startMs && atMs < endMs)?.atMs,
    duplicates: duplicates[at] ?? 0,
  }))
  return { rounds: judgeRounds(deps, read && counts), lost: lost.length }
}

/** What became of the messages of an episode. */
export interface EpisodeCounts extends RoundLoss {
  /** When the first lost message was acknowledged. */
  readonly firstLostMs: number | undefined
  readonly duplicates: number
}

/** `counts` has an entry for each of `episodesOf`, and is undefined if the messages could not be read back. */
export function judgeRounds(
  deps: GroupFaults & { readonly startMs: number },
  counts: readonly EpisodeCounts[] | undefined,
): readonly Round[] {
  const { plan } = deps
  return episodesOf(deps).flatMap((episode, at) => {
    const { bound, declared } = episode
    const loss = counts?.[at]
    const excess =
      loss === undefined || loss.lost === 0 ? [] : bound.ms === 0 ? [`${loss.lost}`] : excessOf(bound, loss)
    return episode.rounds.map(
      ({ startMs: _startMs, endMs, struckMs, lastTerm: _lastTerm, clockOffset: _clockOffset, ...round }): Round => ({
        ...round,
        atMs: Math.round(struckMs - deps.startMs),
        untilMs: Math.round(endMs - deps.startMs),
        isSimulated: plan.simulated.includes(round.fault),
        overlapping: episode.rounds.length,
        lost: loss?.lost ?? null,
        isTested: loss?.lost !== 0 || !exposes(round.fault, round.mode),
        oldestLostMs: Math.max(0, Math.round(struckMs - (loss?.firstLostMs ?? Infinity))),
        declared,
        lostMs: loss?.lostMs ?? null,
        boundMs: bound.ms,
        excess: excess.length === 0 ? null : `lost ${excess.join('; lost ')}`,
        duplicates: loss?.duplicates ?? null,
      }),
    )
  })
}

/** The size of each loss. That a message is lost outside every declared interval is a finding of the checker. */
export function boundCheck(rounds: readonly Round[], lostElsewhere: number, findings: readonly Finding[]): Check {
  const excesses = rounds.flatMap(({ excess }, at) => (excess === null ? [] : `round ${at + 1} ${excess}`))
  if (lostElsewhere > 0) excesses.push(`${formatNumber(lostElsewhere)} lost without a fault in their group`)
  excesses.push(...findings.flatMap(({ kind, text }) => (kind === 'overBound' ? text : [])))
  return {
    name: 'lost beyond the bound',
    found: excesses.length === 0 ? '0' : excesses.join('; '),
    result: resultOf(excesses.length === 0),
    meaning: 'more than the mode allows in one round, or than the group declared',
  }
}

/** The rounds that are not tested, such as `round 1, round 3`. Empty if there are none. */
export const untestedText = (rounds: readonly Pick<Round, 'isTested'>[]): string =>
  rounds.flatMap(({ isTested }, at) => (isTested ? [] : `round ${at + 1}`)).join(', ')

export const untestedCheck = (rounds: readonly Round[]): Check => ({
  name: 'faults not tested',
  found: untestedText(rounds) || '0',
  result: untestedText(rounds) === '' ? 'ok' : 'not checked',
  meaning: 'should lose messages in this mode, but struck while no acknowledged one was unflushed or unreplicated',
})

export function roundsCheck(rounds: readonly Round[], planned: number): Check {
  const failure = rounds.flatMap(({ problem }, at) => (problem === null ? [] : `round ${at + 1} had ${problem}`))[0]
  return {
    name: 'rounds recovered',
    found: failure ?? `${rounds.length} of ${planned}`,
    result: failure !== undefined ? 'VIOLATION' : rounds.length === planned ? 'ok' : 'not checked',
    meaning: 'the group served the load during the fault, and all its nodes caught up afterwards',
  }
}
