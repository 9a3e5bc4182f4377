/** The progress of a consumer group (GET_CONSUME_STATS). */
import { ConsumeStats } from '../../../remoting/bodies/queue.ts'
import { RequestCode } from '../../../remoting/codes.ts'
import type { MessageQueue } from '../../core/message-queue.ts'
import { decodeResponse } from '../../core/responses.ts'
import type { BrokerGroup } from '../../core/topic-route.ts'
import { atLeastOne } from '../base/change-clusters.ts'
import type { AdminConnection } from '../base/connection.ts'

/** A consumer group's progress in one queue. */
export interface GroupQueueStats {
  /** The topic, broker name and queue ID. */
  readonly queue: MessageQueue
  /** The queue offset at which the next message will be stored. */
  readonly brokerOffset: number
  /** The group's committed queue offset. */
  readonly consumerOffset: number
  /**
   * Number of messages that the group can still receive or has yet to acknowledge. On RocketMQ:
   * `brokerOffset - consumerOffset`.
   */
  readonly lag: number
}

export type ProgressRow = ReturnType<typeof ConsumeStats.decode>['offsetTable'][number]

const TOPICS_PER_REQUEST = 100
/** A broker builds only a few large reports at once, and refuses further ones. */
export const REPORTS_AT_A_TIME = 4

/** With the broker's count. RocketMQ reports only offsets, whose distance includes deleted and filtered messages. */
export const positionOf = ({ lag, endOffset, brokerOffset, consumerOffset }: ProgressRow[1]) => ({
  brokerOffset: endOffset ?? brokerOffset,
  consumerOffset,
  lag: lag ?? Math.max(0, brokerOffset - consumerOffset),
})

/**
 * The queues of all topics in which the group has an offset on any broker group. By itself, a broker reports only the
 * topics in which the group has an offset there, although the group has yet to read its other queues too.
 */
export async function groupProgress(connection: AdminConnection, group: string): Promise<ProgressRow[]> {
  const reports = await connection.fromEach(atLeastOne(await connection.brokers()), async (broker) => ({
    broker,
    rows: await ask(connection, broker, group),
  }))
  const topics = [...new Set(reports.flatMap(({ rows }) => rows.map(([{ topic }]) => topic)))]
  const completed = reports.map(async ({ broker, rows }) => {
    const reported = new Set(rows.map(([{ topic }]) => topic))
    const omitted = topics.filter((topic) => !reported.has(topic))
    return [...rows, ...(await progressInTopics(connection, broker, group, omitted))]
  })
  return (await Promise.all(completed)).flat()
}

/** The queues that `broker` has of `topics`. Those in which the group has no offset count from their start. */
export async function progressInTopics(
  connection: AdminConnection,
  broker: BrokerGroup,
  group: string,
  topics: readonly string[],
): Promise<ProgressRow[]> {
  const parts: ProgressRow[][] = []
  for (let at = 0; at < topics.length; at += TOPICS_PER_REQUEST) {
    const part = topics.slice(at, at + TOPICS_PER_REQUEST)
    // Older RocketMQ brokers ignore `topicList`, and answer for other topics.
    const rows = await ask(
      connection,
      broker,
      group,
      part.length === 1 ? { topic: part[0] } : { topicList: part.join(';') },
    )
    parts.push(rows.filter(([{ topic }]) => part.includes(topic)))
  }
  return parts.flat()
}

async function ask(connection: AdminConnection, broker: BrokerGroup, consumerGroup: string, topics = {}) {
  const request = { code: RequestCode.GET_CONSUME_STATS, header: { consumerGroup, ...topics } }
  return (await connection.bodies([broker], request)).flatMap((body) => decodeResponse(ConsumeStats, body).offsetTable)
}
