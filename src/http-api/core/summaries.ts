/**
 * The numbers of one page of a list, with a fixed number of requests to each broker group. They reject if one of them
 * does not respond, because a partial sum would look like good news.
 */
import type { AdminConnection } from '../../client/admin/base/connection.ts'
import { LISTED_TOPICS_MAX, reportContracts } from '../../domain/contracts/reports.ts'
import { isRetryTopic } from '../../message/topic-name.ts'
import type { GroupSummary, TopicSummary } from '../api/schemas.ts'
import { oldestOf, sum, sumIfKnown } from './traffic.ts'

export type GroupNumbers = Pick<GroupSummary, 'topics' | 'lag' | 'lagAgeMs' | 'clients' | 'deadLetters'>
export type TopicNumbers = Pick<
  TopicSummary,
  'queues' | 'messages' | 'lastMessageAtMs' | 'messagesInPerSecond' | 'messagesOutPerSecond'
>

/** `parents` has each group, with the topic of a lite group. Groups that the user may not view are left out. */
export async function summarizeGroups(
  connection: AdminConnection,
  parents: ReadonlyMap<string, string | undefined>,
): Promise<Map<string, GroupNumbers>> {
  const brokers = await connection.brokers()
  const ask = (topicsOf: (group: string, at: number) => readonly string[] | undefined) =>
    Promise.all(
      brokers.map(async (broker, at) => {
        const groups = [...parents.keys()].flatMap((group) => {
          const topics = topicsOf(group, at)
          return topics === undefined ? [] : { group, topics }
        })
        const rows =
          groups.length === 0 ? [] : await connection.call(broker, reportContracts.summarizeGroups, { groups })
        return new Map(rows.map((row) => [row.group, row]))
      }),
    )
  const reports = await ask((group) => [parents.get(group) ?? []].flat())
  const topicsIn = (some: typeof reports, group: string) =>
    new Set(some.flatMap((report) => report.get(group)?.lags.map(({ topic }) => topic) ?? []))
  // A group that has offsets in one broker group has yet to read the topic's queues in the others.
  const omitted = (group: string, at: number): string[] => {
    const reported = topicsIn(reports.slice(at, at + 1), group)
    return [...topicsIn(reports, group)].filter((topic) => !reported.has(topic))
  }
  const rest = await ask((group, at) => {
    const topics = omitted(group, at)
    return topics.length === 0 || topics.length > LISTED_TOPICS_MAX ? undefined : topics
  })
  const numbers = new Map<string, GroupNumbers>()
  for (const group of parents.keys()) {
    const rows = reports.flatMap((report) => report.get(group) ?? [])
    if (rows.length < reports.length) continue
    const isComplete = rest.every((report, at) => report.has(group) || omitted(group, at).length === 0)
    const lags = [...reports, ...rest].flatMap((report) => report.get(group)?.lags ?? [])
    numbers.set(group, {
      topics: [...topicsIn(reports, group)].filter((topic) => !isRetryTopic(topic)).sort(),
      lag: isComplete ? sum(lags.map(({ messages }) => messages)) : null,
      lagAgeMs: isComplete ? oldestOf(lags) : null,
      // A consumer registers with every broker group that has one of its topics.
      clients: Math.max(0, ...rows.map(({ clients }) => clients)),
      deadLetters: sumIfKnown(rows.map(({ deadLetters }) => deadLetters)),
    })
  }
  return numbers
}

/** Topics that the user may not view are left out. */
export async function summarizeTopics(
  connection: AdminConnection,
  topics: readonly string[],
): Promise<Map<string, TopicNumbers>> {
  const brokers = await connection.brokers()
  const reports = brokers.map((broker) => connection.call(broker, reportContracts.summarizeTopics, { topics }))
  const numbers = new Map<string, TopicNumbers>()
  for (const [topic, rows] of Map.groupBy((await Promise.all(reports)).flat(), (row) => row.topic)) {
    numbers.set(topic, {
      queues: sum(rows.map(({ queues }) => queues)),
      messages: sum(rows.map(({ messages }) => messages)),
      lastMessageAtMs: Math.max(...rows.map(({ lastMs = 0 }) => lastMs)) || null,
      messagesInPerSecond: sumIfKnown(rows.map(({ inPerSecond }) => inPerSecond)),
      messagesOutPerSecond: sumIfKnown(rows.map(({ outPerSecond }) => outPerSecond)),
    })
  }
  return numbers
}
