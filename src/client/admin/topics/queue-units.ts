/** Reads ConsumeQueue entries (QUERY_CONSUME_QUEUE; RocketMQ QueryConsumeQueueCommand). */
import * as z from 'zod/mini'
import { integer } from '../../../lib/value-types.ts'
import { QueryConsumeQueueResponseBody } from '../../../remoting/bodies/broker.ts'
import { RequestCode, ResponseCode } from '../../../remoting/codes.ts'
import { maxOffset, minOffset, succeeded } from '../../core/broker-client.ts'
import { queueKey, type MessageQueue } from '../../core/message-queue.ts'
import { decodeResponse } from '../../core/responses.ts'
import { INT32_MAX, messageQueue, parseOptions, type Fields } from '../../core/validation.ts'
import { leaderAddress, type AdminConnection } from '../base/connection.ts'

/** One ConsumeQueue entry. */
export interface QueueUnit {
  /** The message's position in its queue. */
  readonly queueOffset: number
  /** Byte offset of the message in the CommitLog. */
  readonly offset: number
  /** Size of the stored record, in bytes. */
  readonly bytes: number
  /** Hash of the tag, or 0 if the message has no tag. */
  readonly tagsCode: number
}

/** A range of ConsumeQueue entries and the bounds of their queue. */
export interface QueueUnits {
  /** The queue offset of the oldest retained message. */
  readonly minQueueOffset: number
  /** The queue offset at which the next message will be stored. */
  readonly maxQueueOffset: number
  /** The entries, in ascending order. A queue offset in a gap has none. */
  readonly units: readonly QueueUnit[]
}

/** Arguments of {@link queueUnits}. */
export interface UnitRange {
  /** The topic, broker name and queue ID. */
  readonly queue: MessageQueue
  /** The first queue offset to read. */
  readonly from: number
  /** Maximum number of entries. */
  readonly count: number
}

const schema = z.strictObject({
  queue: messageQueue,
  from: integer(0),
  count: integer(0, INT32_MAX),
} satisfies Fields<UnitRange>)

/**
 * Reads up to `count` ConsumeQueue entries of a queue.
 * @throws `CLIENT_OPTION`; `CLIENT_REJECTED` if the queue does not exist.
 */
export async function queueUnits(connection: AdminConnection, range: UnitRange): Promise<QueueUnits> {
  const { queue, from, count } = parseOptions(schema, range, 'queueUnits')
  const header = { topic: queue.topic, queueId: queue.queueId, index: from, count }
  const address = leaderAddress(await connection.groupOfQueue(queue))
  const response = await connection.invoke(address, { code: RequestCode.QUERY_CONSUME_QUEUE, header })
  // Brokers report a queue as missing until its first message is stored.
  const isUnused = response.code === ResponseCode.SYSTEM_ERROR && (await hasQueue(connection, queue))
  // For an out-of-range offset, the response has a remark but no body.
  if (isUnused || (response.code === ResponseCode.SUCCESS && response.body.length === 0)) {
    const [minQueueOffset, maxQueueOffset] = await Promise.all([
      minOffset(connection.invoke, address, queue),
      maxOffset(connection.invoke, address, queue),
    ])
    return { minQueueOffset, maxQueueOffset, units: [] }
  }
  const { minQueueIndex, maxQueueIndex, queueData } = decodeResponse(
    QueryConsumeQueueResponseBody,
    succeeded(response).body,
  )
  const units = queueData.map(({ physicOffset, physicSize, tagsCode }, position) => ({
    queueOffset: from + position,
    offset: physicOffset,
    bytes: physicSize,
    tagsCode,
  }))
  return { minQueueOffset: minQueueIndex, maxQueueOffset: maxQueueIndex, units: units.filter(({ bytes }) => bytes > 0) }
}

async function hasQueue(connection: AdminConnection, queue: MessageQueue): Promise<boolean> {
  const route = await connection.route(queue.topic)
  return route?.readQueues.some((other) => queueKey(other) === queueKey(queue)) === true
}
