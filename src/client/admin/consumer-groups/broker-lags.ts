/** Consumer lag of a broker group (GET_BROKER_CONSUME_STATS; RocketMQ BrokerConsumeStatsSubCommand). */
import { mapInChunks } from '../../../lib/chunks.ts'
import { ConsumeStatsList } from '../../../remoting/bodies/queue.ts'
import { RequestCode } from '../../../remoting/codes.ts'
import { compareQueues, compareText } from '../../core/message-queue.ts'
import { decodeResponse } from '../../core/responses.ts'
import type { AdminConnection } from '../base/connection.ts'
import type { BrokerGroup } from '../../core/topic-route.ts'
import { allTopicConfigs } from '../base/config-tables.ts'
import { GroupOffsets } from './group-offsets.ts'
import { type GroupQueueStats, positionOf, progressInTopics, REPORTS_AT_A_TIME } from './group-progress.ts'

/** A consumer group's lag in one queue. */
export interface QueueLag extends GroupQueueStats {
  /** The consumer group name. */
  readonly group: string
  /** Store time of the last consumed message, in Unix milliseconds; 0 if nothing was consumed. */
  readonly lastConsumedMs: number
}

/**
 * Returns the lag of every consumer group and queue on a broker group, sorted. This includes the groups that have
 * offsets for a topic only on other broker groups; `onUnavailable` is called for each of those that cannot be asked. If
 * `ordered` is true, includes only ordered topics.
 * @throws `CLIENT_OPTION` if the broker group does not exist.
 */
export async function brokerLags(
  connection: AdminConnection,
  brokerName: string,
  ordered = false,
  onUnavailable: (brokerName: string, error: unknown) => void = () => {},
): Promise<QueueLag[]> {
  const broker = await connection.brokerOf(brokerName)
  const { body } = await connection.leader(broker, {
    code: RequestCode.GET_BROKER_CONSUME_STATS,
    header: { isOrder: ordered },
  })
  const reported = decodeResponse(ConsumeStatsList, body).consumeStatsList.flatMap((groups) => [...groups])
  const rows = reported.flatMap(([group, list]) =>
    list.flatMap(({ offsetTable }) => offsetTable.map((row) => [group, ...row] as const)),
  )
  const known = new Set(reported.map(([group]) => group))
  const complete = async ([group, topics]: readonly [string, readonly string[]]): Promise<void> => {
    for (const row of await progressInTopics(connection, broker, group, topics)) rows.push([group, ...row])
  }
  await mapInChunks(
    [...(await omittedTopics(connection, broker, { known, ordered, onUnavailable }))],
    complete,
    REPORTS_AT_A_TIME,
  )
  return rows
    .map(([group, queue, progress]) => ({
      group,
      queue,
      ...positionOf(progress),
      lastConsumedMs: progress.lastTimestamp,
    }))
    .sort((a, b) => compareText(a.group, b.group) || compareQueues(a.queue, b.queue))
}

interface OmittedQuery {
  /** The consumer groups that the broker group has reported on. */
  readonly known: ReadonlySet<string>
  readonly ordered: boolean
  readonly onUnavailable: (brokerName: string, error: unknown) => void
}

/**
 * By consumer group, the topics of `broker` that its lag report omits, although the consumer group has offsets for them
 * on other broker groups.
 */
async function omittedTopics(
  connection: AdminConnection,
  broker: BrokerGroup,
  { known, ordered, onUnavailable }: OmittedQuery,
): Promise<ReadonlyMap<string, readonly string[]>> {
  const omitted = new Map<string, string[]>()
  const others = (await connection.brokers()).filter(({ brokerName }) => brokerName !== broker.brokerName)
  if (others.length === 0) return omitted
  const offsets = new GroupOffsets(connection)
  const keysOf = ({ brokerName }: BrokerGroup): Promise<string[]> =>
    offsets.table(brokerName).then(
      (table) => [...table.keys()],
      (error: unknown) => {
        onUnavailable(brokerName, error)
        return []
      },
    )
  const [own, { topicConfigTable }, ...keys] = await Promise.all([
    offsets.table(broker.brokerName),
    allTopicConfigs(connection, broker),
    ...others.map(keysOf),
  ])
  for (const key of new Set(keys.flat())) {
    const [topic = '', group = ''] = key.split('@')
    const config = topicConfigTable.get(topic)
    if (config === undefined || (ordered && !config.order) || (own.has(key) && known.has(group))) continue
    omitted.getOrInsert(group, []).push(topic)
  }
  return omitted
}
