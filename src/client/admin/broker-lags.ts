/** Consumer lag of a broker group (GET_BROKER_CONSUME_STATS; RocketMQ BrokerConsumeStatsSubCommand). */
import { ConsumeStatsList } from '../../remoting/bodies/queue.ts'
import { RequestCode } from '../../remoting/codes.ts'
import { compareQueues, compareText, type MessageQueue } from '../core/message-queue.ts'
import { decodeResponse } from '../core/responses.ts'
import type { AdminConnection } from './connection.ts'

/** A consumer group's lag in one queue. */
export interface QueueLag {
  /** The consumer group name. */
  readonly group: string
  /** The topic, broker name and queue ID. */
  readonly queue: MessageQueue
  /** The queue offset at which the next message will be stored. */
  readonly brokerOffset: number
  /** The group's committed queue offset. */
  readonly consumerOffset: number
  /** Number of unconsumed messages: `brokerOffset - consumerOffset`. */
  readonly lag: number
  /** Store time of the last consumed message, in Unix milliseconds; 0 if nothing was consumed. */
  readonly lastConsumedMs: number
}

/**
 * Returns the lag of every consumer group and queue on a broker group, sorted. If `ordered` is true, includes only
 * ordered topics.
 * @throws `CLIENT_OPTION` if the broker group does not exist.
 */
export async function brokerLags(
  connection: AdminConnection,
  brokerName: string,
  ordered = false,
): Promise<QueueLag[]> {
  const request = { code: RequestCode.GET_BROKER_CONSUME_STATS, header: { isOrder: ordered } }
  const { body } = await connection.leader(await connection.brokerOf(brokerName), request)
  return decodeResponse(ConsumeStatsList, body)
    .consumeStatsList.flatMap((groups) => [...groups])
    .flatMap(([group, list]) => list.flatMap(({ offsetTable }) => offsetTable.map((row) => [group, ...row] as const)))
    .map(([group, queue, { brokerOffset, consumerOffset, lastTimestamp }]) => ({
      group,
      queue,
      brokerOffset,
      consumerOffset,
      lag: brokerOffset - consumerOffset,
      lastConsumedMs: lastTimestamp,
    }))
    .sort((a, b) => compareText(a.group, b.group) || compareQueues(a.queue, b.queue))
}
