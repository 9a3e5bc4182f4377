/** The tables and sentences of a run of a command, which all formats of its report share. */
import { EFFECTS } from '../faults/plan.ts'
import { endsProcess } from '../faults/target.ts'
import { formatNumber, type Rows } from '../report/text.ts'
import type { NotedMessage, RoundTraffic, Traffic } from '../traffic/traffic.ts'
import { untestedText } from '../verify/round-results.ts'
import { failureText } from '../verify/verdict.ts'
import { boundText, duration, faultText, lossText, roundResultText } from '../verify/verification.ts'
import { type ApplicationResult, type ApplicationRound, exitText } from './judge-application.ts'

export interface Section {
  readonly title: string
  readonly rows: Rows
}

export const PARTS = ['command', 'safety', 'recovery'] as const

/** The reports name only the program, because its arguments may contain passwords. */
export function workloadText(program: string, traffic: Traffic | null | undefined): string {
  if (traffic === null || traffic === undefined || traffic.total.sent === 0) return `the command ${program}`
  const size = `messages of ${formatNumber(Math.round(traffic.meanBodyBytes))} B`
  const batch = formatNumber(Math.round(traffic.meanMessagesPerRequest * 10) / 10)
  return `the command ${program}, with ${size} and ${batch} per request on average`
}

export function roundRows({ rounds, traffic }: ApplicationResult): Rows {
  const names = ['send gap', 'delivery gap', 'failed sends', 'stored twice', 'delivered again', 'lost']
  return [
    ['round', 'fault', 'at', 'recovery', ...(traffic === null ? [] : names), 'may lose', 'result'],
    ...rounds.map((round, at) => {
      const seen = traffic?.rounds[at]
      const counts =
        seen === undefined
          ? []
          : [
              gapText(round, seen, seen.sendGapMs, traffic?.lastAcknowledgedMs),
              gapText(round, seen, seen.deliveryGapMs, traffic?.lastDeliveredMs),
              ...[seen.failed, seen.storedTwice, seen.deliveredAgain].map(formatNumber),
              lossText(round),
            ]
      const times = [secondsText(round.atMs), duration(round.recoveryMs)]
      return [String(at + 1), faultText(round), ...times, ...counts, boundText(round), roundResultText(round)]
    }),
  ]
}

/** A gap lies between two messages, so it has no length if the fault struck after the last one, at `lastMs`. */
export function gapText(
  { atMs }: ApplicationRound,
  { sent, failed, delivered }: RoundTraffic,
  gapMs: number,
  lastMs: number | null = null,
): string {
  if (lastMs !== null && lastMs >= atMs) return duration(Math.round(gapMs))
  return lastMs !== null && sent + failed + delivered > 0 ? 'not resumed' : 'no traffic'
}

const secondsText = (ms: number): string => `${(ms / 1_000).toFixed(1)} s`

const topicRows = ({ topics }: Traffic): Rows => [
  ['topic', 'sent', 'acknowledged', 'failed', 'lost', 'stored twice', 'longest gap'],
  ...topics.map((one) => [
    one.topic,
    ...[one.sent, one.acknowledged, one.failed, one.lost, one.storedTwice].map(formatNumber),
    duration(Math.round(one.sendGapMs)),
  ]),
]

const groupRows = ({ groups }: Traffic): Rows => [
  ['consumer group', 'topic', 'delivered', 'again', 'retried', 'dead letters', 'never consumed', 'longest gap'],
  ...groups.map((one) => [
    one.group,
    one.topic,
    ...[one.delivered, one.deliveredAgain, one.retried, one.deadLettered, one.neverConsumed].map(formatNumber),
    duration(Math.round(one.deliveryGapMs)),
  ]),
]

const MESSAGE_TITLES = [
  ['lost', 'Lost'],
  ['storedTwice', 'Stored twice'],
  ['deliveredAgain', 'Delivered again'],
  ['neverConsumed', 'Never consumed'],
] as const

function messageRows(messages: readonly NotedMessage[]): Rows {
  const hasGroups = messages.some(({ group }) => group !== null)
  return [
    ['keys', 'topic', ...(hasGroups ? ['consumer group'] : []), 'round', 'at', 'message id'],
    ...messages.map(({ keys, topic, group, round, atMs, id }) => [
      keys || '–',
      topic,
      ...(hasGroups ? [group ?? '–'] : []),
      String(round ?? '–'),
      secondsText(atMs),
      id,
    ]),
  ]
}

const cut = (title: string, [head, ...rows]: Rows, limit: number, total = rows.length): Section => ({
  title: total > limit ? `${title}: ${formatNumber(limit)} of ${formatNumber(total)}` : title,
  rows: [head, ...rows.slice(0, limit)],
})

/** Leaves out empty tables. One that is cut at its limit says so in its title. */
export function sections(
  result: ApplicationResult,
  limits: { readonly names: number; readonly messages: number },
): readonly Section[] {
  const { traffic } = result
  const recorded =
    traffic === null
      ? []
      : [
          cut('Topics', topicRows(traffic), limits.names),
          cut('Consumer groups', groupRows(traffic), limits.names),
          ...MESSAGE_TITLES.map(([kind, title]) =>
            cut(
              title,
              messageRows(traffic.messages[kind].slice(0, limits.messages)),
              limits.messages,
              traffic.total[kind],
            ),
          ),
        ]
  return [{ title: 'Faults', rows: roundRows(result) }, ...recorded].filter(({ rows }) => rows.length > 1)
}

/** What the tables do not show. */
export function notes({ traffic, missed, unreached, unseen, rounds }: ApplicationResult): readonly string[] {
  const errors = Object.entries(traffic?.errors ?? {}).map(([code, count]) => `${code}: ${formatNumber(count)}`)
  const hasStoppedNodes = traffic !== null && rounds.some(({ fault }) => endsProcess(EFFECTS[fault].action))
  const untested = untestedText(rounds)
  const unreachedText = unreached.length === 1 ? 'its last fault' : `its last ${unreached.length} faults`
  const losses = traffic === null ? rounds.flatMap(({ declared }) => declared).length : 0
  return [
    errors.length === 0 ? [] : `Failed sends: ${errors.join(', ')}.`,
    hasStoppedNodes ? 'A send that could not connect to a stopped node is not counted: no broker has seen it.' : [],
    missed.length === 0 ? [] : `These faults met nothing to act on: ${[...new Set(missed)].join(', ')}.`,
    unreached.length === 0 ? [] : `The run ended before ${unreachedText}: ${[...new Set(unreached)].join(', ')}.`,
    (traffic?.total.lost ?? 0) === 0 ? [] : 'A consumer may have received a message before it was lost.',
    untested === '' ? [] : `The loss was not tested in ${untested}: no acknowledged message was at risk.`,
    losses === 0 ? [] : 'The group declared a loss, which "raftmq status" shows.',
    unseen,
  ].flat()
}

export function verdictText(result: ApplicationResult): string {
  const { passed, violations, rounds, traffic, stoppedBy, seconds, command, safety, recovery } = result
  const counts = traffic === null ? '' : ` ${totalText(traffic)}`
  const isOwnFailure = command.status === 'failed' && safety?.status === 'passed' && recovery.status === 'passed'
  if (!passed) return `${failureText(violations)}${isOwnFailure ? ' The brokers kept their guarantees.' : ''}${counts}`
  const faults = `${rounds.length} ${rounds.length === 1 ? 'fault' : 'faults'}`
  const end = stoppedBy === null ? `ended with ${exitText(result)}` : 'ran until it was stopped'
  return `PASSED: the command ${end}, after ${formatNumber(seconds)} s and ${faults}.${counts}`
}

function totalText({ total }: Traffic): string {
  const [acknowledged, lost, twice, again, never] = [
    total.acknowledged,
    total.lost,
    total.storedTwice,
    total.deliveredAgain,
    total.neverConsumed,
  ].map(formatNumber)
  return `Messages: ${acknowledged} acknowledged, ${lost} lost, ${twice} stored twice, ${again} delivered again, ${never} never consumed.`
}
