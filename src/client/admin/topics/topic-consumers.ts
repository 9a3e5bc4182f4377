/** Lists the consumer groups of a topic (QUERY_TOPIC_CONSUME_BY_WHO). */
import { GroupList } from '../../../remoting/bodies/group.ts'
import { RequestCode } from '../../../remoting/codes.ts'
import { compareText } from '../../core/message-queue.ts'
import { decodeResponse } from '../../core/responses.ts'
import type { AdminConnection } from '../base/connection.ts'

/**
 * Lists the consumer groups that subscribe to a topic or have offsets in it, sorted.
 * @throws `CLIENT_NO_ROUTE` if the topic does not exist.
 */
export async function topicConsumers(connection: AdminConnection, topic: string): Promise<string[]> {
  const route = await connection.requireRoute(topic)
  const request = { code: RequestCode.QUERY_TOPIC_CONSUME_BY_WHO, header: { topic } }
  const responses = await connection.fromEach([...route.brokers.values()], (group) => connection.leader(group, request))
  const groups = responses.flatMap(({ body }) => decodeResponse(GroupList, body).groupList)
  return [...new Set(groups)].sort(compareText)
}
