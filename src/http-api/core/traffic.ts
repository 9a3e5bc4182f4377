/** Reads the message counters, the lag and the recorded history of one topic or consumer group. */
import { atLeastOne, isUnsupported } from '../../client/admin/base/change-clusters.ts'
import { missingGroups } from '../../client/admin/base/change-groups.ts'
import type { AdminConnection } from '../../client/admin/base/connection.ts'
import { GroupSettings } from '../../client/admin/consumer-groups/group-settings.ts'
import { liteBindingOf, liteLag } from '../../client/admin/consumer-groups/lite-groups.ts'
import { topicConsumers } from '../../client/admin/topics/topic-consumers.ts'
import { clientErrors } from '../../client/core/errors.ts'
import { compareText } from '../../client/core/message-queue.ts'
import { type BrokerGroup, leaderOf } from '../../client/core/topic-route.ts'
import { LISTED_TOPICS_MAX, reportContracts } from '../../domain/contracts/reports.ts'
import type { TrafficPoint } from '../api/schemas.ts'
import type { ConsoleClient } from './cluster-client.ts'
import { isDenied } from './errors.ts'

export interface Reading {
  /** Counters of messages, which only differences give a meaning. */
  readonly stored: number
  readonly consumed: number
  /** Names what the counters are sums of. They are comparable only if it is the same. */
  readonly parts: string
  readonly lag: number
  readonly lagAgeMs: number | null
  readonly omittedGroups: number
}

interface Lag {
  readonly broker: string
  /** Each node counts `stored` from its own origin. */
  readonly leader: string | undefined
  readonly topic: string
  readonly stored: number
  readonly messages: number
  readonly ageMs?: number | undefined
}

/** Each consumer group of a topic costs one request to each broker group. */
const GROUPS_MAX = 20

export const sum = (values: readonly number[]): number => values.reduce((total, value) => total + value, 0)

export const oldestOf = (lags: readonly Pick<Lag, 'ageMs'>[]): number | null =>
  lags.some(({ ageMs }) => ageMs === undefined) ? null : lags.reduce((max, { ageMs = 0 }) => Math.max(max, ageMs), 0)

/** Without `topics`, a broker group reports those in which the consumer group has an offset there. */
async function ask(connection: AdminConnection, broker: BrokerGroup, group: string, topics: readonly string[]) {
  const rows = await connection.call(broker, reportContracts.getConsumerLags, { group, topics })
  return rows.map((row): Lag => ({ broker: broker.brokerName, leader: leaderOf(broker), ...row }))
}

async function lagsIn(
  connection: AdminConnection,
  brokers: readonly BrokerGroup[],
  group: string,
  only: readonly string[],
): Promise<Lag[]> {
  const reports = await Promise.all(brokers.map((broker) => ask(connection, broker, group, only)))
  // A group that has offsets in one broker group has yet to read the topic's queues in the others.
  const topics = only.length > 0 ? [] : [...new Set(reports.flat().map(({ topic }) => topic))]
  const completed = brokers.map(async (broker, at) => {
    const lags = reports[at] ?? []
    const reported = new Set(lags.map(({ topic }) => topic))
    const omitted = topics.filter((topic) => !reported.has(topic))
    while (omitted.length > 0) {
      lags.push(...(await ask(connection, broker, group, omitted.splice(0, LISTED_TOPICS_MAX))))
    }
    return lags
  })
  return (await Promise.all(completed)).flat()
}

/** The age of a group's oldest unread message, in `topics` or in all of its topics. */
export async function lagAgeOf(connection: AdminConnection, group: string, topics: readonly string[] = []) {
  return oldestOf(await lagsIn(connection, atLeastOne(await connection.brokers()), group, topics))
}

export async function liteLagOf(connection: AdminConnection, group: string, topic: string) {
  const { lag, liteTopics } = await liteLag(connection, { group, topic, sort: 'age', limit: 1 })
  const oldestMs = liteTopics[0]?.oldestMs
  const ageMs = oldestMs === undefined ? null : Math.max(0, connection.options.clock.nowMs() - oldestMs)
  return { lag, lagAgeMs: lag === 0 ? 0 : ageMs }
}

/** A sum without the queues of a group that is down would look as if their messages had been consumed. */
async function requireAllGroups(connection: AdminConnection, topic?: string): Promise<void> {
  const missing = await missingGroups(connection, { topic })
  if (missing.length > 0) {
    throw clientErrors.create('CLIENT_NO_LEADER', `missing from the name server: ${missing.join(', ')}`)
  }
}

export async function readGroup({ connection }: ConsoleClient, group: string): Promise<Reading> {
  await requireAllGroups(connection)
  const parent = liteBindingOf(await new GroupSettings(connection).get(group))?.topic
  const lags = await lagsIn(connection, await connection.brokers(), group, parent === undefined ? [] : [parent])
  const stored = sum(lags.map((one) => one.stored))
  const lag = sum(lags.map(({ messages }) => messages))
  return {
    stored,
    consumed: stored - lag,
    parts: `${lags.length} ${[...new Set(lags.map(({ leader }) => leader))].join()}`,
    lag,
    lagAgeMs:
      parent === undefined || lag === 0 ? oldestOf(lags) : (await liteLagOf(connection, group, parent)).lagAgeMs,
    omittedGroups: 0,
  }
}

export async function readTopic({ admin, connection }: ConsoleClient, topic: string): Promise<Reading> {
  await requireAllGroups(connection, topic)
  const [route, queues, groups] = await Promise.all([
    connection.requireRoute(topic),
    admin.topicStats(topic),
    topicConsumers(connection, topic),
  ])
  const brokers = [...route.brokers.values()]
  const reports = groups.slice(0, GROUPS_MAX).map((group) =>
    lagsIn(connection, brokers, group, [topic]).then(
      (lags) => [{ group, lags }],
      (error: unknown) => (isDenied(error) || isUnsupported(error) ? [] : Promise.reject(error)),
    ),
  )
  const covered = (await Promise.all(reports)).flat()
  const all = covered.flatMap(({ lags }) => lags)
  return {
    stored: sum(queues.map(({ maxOffset }) => maxOffset)),
    consumed: sum(all.map(({ stored, messages }) => stored - messages)),
    parts: [
      // The end of a queue also rises by a gap, and by the start of a recreated queue.
      queues.map(({ minOffset, maxOffset, messages }) => `${minOffset > 0} ${maxOffset - minOffset - messages}`),
      brokers.map(leaderOf).toSorted((a = '', b = '') => compareText(a, b)),
      covered.map(({ group }) => group),
    ].join(),
    lag: Math.max(0, ...covered.map(({ lags }) => sum(lags.map(({ messages }) => messages)))),
    lagAgeMs: oldestOf(all),
    omittedGroups: groups.length - covered.length,
  }
}

interface History {
  readonly periodMs: number
  readonly points: TrafficPoint[]
}

export const sumIfKnown = (values: readonly (number | null | undefined)[]): number | null =>
  values.every((value) => typeof value === 'number') ? Math.round(100 * sum(values)) / 100 : null

const highest = (values: readonly (number | null)[]): number | null =>
  values.includes(null) ? null : Math.max(0, ...values.map((value) => value ?? 0))

/** Brokers sample at different moments, so this is the closest point, if the history covers `atMs`. */
function pointAt({ points, periodMs }: History, atMs: number): TrafficPoint | undefined {
  const distance = (point: TrafficPoint): number => Math.abs(point.atMs - atMs)
  return points.filter((point) => distance(point) <= periodMs).sort((a, b) => distance(a) - distance(b))[0]
}

/** The sums over `brokers`, for the times that all of them have recorded. */
async function recordedIn(
  connection: AdminConnection,
  brokers: readonly BrokerGroup[],
  request: { readonly group?: string; readonly topics: readonly string[] },
): Promise<History> {
  const histories = await Promise.all(
    brokers.map(async (broker): Promise<History> => {
      const { periodMs, points } = await connection.call(broker, reportContracts.getTrafficHistory, request)
      const nowMs = connection.options.clock.nowMs()
      return {
        periodMs,
        points: points.map(({ agoMs, inPerSecond = null, outPerSecond = null, lag = null, lagAgeMs = null }) => ({
          atMs: Math.round(nowMs - agoMs),
          messagesInPerSecond: inPerSecond,
          messagesOutPerSecond: outPerSecond,
          lag,
          lagAgeMs,
        })),
      }
    }),
  )
  const { periodMs = 0, points: times = [] } = histories.toSorted((a, b) => a.periodMs - b.periodMs)[0] ?? {}
  const points = times.flatMap(({ atMs }) => {
    const parts = histories.flatMap((history) => pointAt(history, atMs) ?? [])
    if (parts.length < histories.length) return []
    return {
      atMs,
      messagesInPerSecond: sumIfKnown(parts.map((part) => part.messagesInPerSecond)),
      messagesOutPerSecond: sumIfKnown(parts.map((part) => part.messagesOutPerSecond)),
      lag: sumIfKnown(parts.map(({ lag }) => lag)),
      lagAgeMs: highest(parts.map(({ lagAgeMs }) => lagAgeMs)),
    }
  })
  return { periodMs, points }
}

export async function recordedOfGroup({ connection }: ConsoleClient, group: string): Promise<TrafficPoint[]> {
  const parent = liteBindingOf(await new GroupSettings(connection).get(group))?.topic
  const brokers = await connection.brokers()
  const lags = await lagsIn(connection, brokers, group, parent === undefined ? [] : [parent])
  const topics = [...new Set(lags.map(({ topic }) => topic))]
  const involved = brokers.filter(({ brokerName }) => lags.some(({ broker }) => broker === brokerName))
  const request = { group, topics: topics.length > LISTED_TOPICS_MAX ? [] : topics }
  return (await recordedIn(connection, involved, request)).points
}

export async function recordedOfTopic({ connection }: ConsoleClient, topic: string): Promise<TrafficPoint[]> {
  const [route, groups] = await Promise.all([connection.requireRoute(topic), topicConsumers(connection, topic)])
  const brokers = [...route.brokers.values()]
  const topics = [topic]
  const { points } = await recordedIn(connection, brokers, { topics })
  const reports = groups
    .slice(0, GROUPS_MAX)
    .map((group) =>
      recordedIn(connection, brokers, { group, topics }).catch((error: unknown) =>
        isDenied(error) ? [] : Promise.reject(error),
      ),
    )
  const histories = (await Promise.all(reports)).flat()
  return points.map(({ atMs, messagesInPerSecond }) => {
    const all = histories.flatMap((history) => pointAt(history, atMs) ?? [])
    const counted = all.filter(({ lag }) => lag !== null)
    // A group that is newer than the point, or that the brokers do not record, must not hide the others.
    const parts = counted.length > 0 ? counted : all
    return {
      atMs,
      messagesInPerSecond,
      messagesOutPerSecond: sumIfKnown(parts.map((part) => part.messagesOutPerSecond)),
      lag: highest(parts.map(({ lag }) => lag)),
      lagAgeMs: highest(parts.map(({ lagAgeMs }) => lagAgeMs)),
    }
  })
}
