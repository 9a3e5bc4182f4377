/** Reads topic configuration with GET_ALL_TOPIC_CONFIG, which every RocketMQ version supports. */
import { DEDUPLICATION_WINDOW, QUEUE_TYPE } from '../../lib/topic-flags.ts'
import { TopicConfigWrapper } from '../../remoting/bodies/topic.ts'
import { RequestCode } from '../../remoting/codes.ts'
import { checkTopicName } from '../core/names.ts'
import { decodeResponse } from '../core/responses.ts'
import type { AdminConnection, BrokerSelector } from './connection.ts'

export interface TopicSettings {
  readonly readQueues: number
  readonly writeQueues: number
  /** Undefined if the topic is neither readable nor writable. */
  readonly permission: 'r' | 'w' | 'rw' | undefined
  readonly ordered: boolean
  readonly messageType: string | undefined
  readonly queueType: string
  /** 0 if the topic has no deduplication window. */
  readonly deduplicationWindowMs: number
}

const permissions = [undefined, 'w', 'r', 'rw'] as const

/**
 * Returns the topic's configuration on each matching broker group that has it.
 * @throws `CLIENT_MESSAGE_ILLEGAL` if the topic name is invalid.
 */
export async function topicSettings(
  connection: AdminConnection,
  topic: string,
  selector: BrokerSelector,
): Promise<TopicSettings[]> {
  checkTopicName(topic)
  const settings = (await connection.brokersOf(selector)).map(async (group): Promise<TopicSettings[]> => {
    const response = await connection.leader(group, { code: RequestCode.GET_ALL_TOPIC_CONFIG, header: { topic } })
    const config = decodeResponse(TopicConfigWrapper, response.body).topicConfigTable.get(topic)
    if (config === undefined) return []
    const { readQueueNums: readQueues, writeQueueNums: writeQueues, perm, order: ordered } = config
    const messageType = config.attributes.get('message.type')
    const deduplicationWindowMs = Number(config.attributes.get(DEDUPLICATION_WINDOW) ?? 0)
    return [
      {
        readQueues,
        writeQueues,
        permission: permissions[(perm >> 1) & 3],
        ordered,
        messageType,
        queueType: config.attributes.get(QUEUE_TYPE) ?? 'SimpleCQ',
        deduplicationWindowMs,
      },
    ]
  })
  return (await Promise.all(settings)).flat()
}
