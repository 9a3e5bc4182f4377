/** What brokers keep of a topic beside its messages (21): that is asked of RocketMQ's brokers of any version, too. */
import { TopicConfigWrapper } from '../../remoting/bodies/topic.ts'
import { RequestCode } from '../../remoting/codes.ts'
import { checkTopicName } from '../core/names.ts'
import type { AdminConnection, Which } from './connection.ts'

export interface TopicShape {
  readonly readQueues: number
  readonly writeQueues: number
  /** Undefined: nothing. */
  readonly permission: 'r' | 'w' | 'rw' | undefined
  readonly ordered: boolean
}

const permissions = [undefined, 'w', 'r', 'rw'] as const

/** In each of the broker groups that have it. Errors: `CLIENT_MESSAGE_ILLEGAL` for what is no name. */
export async function topicShapes(at: AdminConnection, topic: string, which: Which): Promise<TopicShape[]> {
  checkTopicName(topic)
  const shapes = (await at.brokersOf(which)).map(async (group): Promise<TopicShape[]> => {
    const answer = await at.leader(group, { code: RequestCode.GET_ALL_TOPIC_CONFIG, header: { topic } })
    const config = TopicConfigWrapper.decode(answer.body).topicConfigTable.get(topic)
    if (config === undefined) return []
    const { readQueueNums: readQueues, writeQueueNums: writeQueues, perm, order: ordered } = config
    return [{ readQueues, writeQueues, permission: permissions[(perm >> 1) & 3], ordered }]
  })
  return (await Promise.all(shapes)).flat()
}
