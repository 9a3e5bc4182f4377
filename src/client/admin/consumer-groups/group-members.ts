/** Lists the members of a consumer group (GET_CONSUMER_CONNECTION_LIST). */
import { ConsumerConnection } from '../../../remoting/bodies/client.ts'
import { RequestCode, ResponseCode } from '../../../remoting/codes.ts'
import { succeeded } from '../../core/broker-client.ts'
import { compareText } from '../../core/message-queue.ts'
import { checkGroupName } from '../../core/names.ts'
import { decodeResponse } from '../../core/responses.ts'
import { leaderAddress, type AdminConnection } from '../base/connection.ts'

/** A connected consumer. */
export interface GroupMember {
  /** The ID that identifies the client to brokers. */
  readonly clientId: string
  /** The remote address, as `host:port`. */
  readonly address: string
  /** The client's language, as reported in its requests, for example `JAVA`. */
  readonly language: string
}

/**
 * Lists the connected consumers of a group, sorted by client ID.
 * @throws `CLIENT_OPTION` if the group name is invalid.
 */
export async function groupMembers(connection: AdminConnection, group: string): Promise<GroupMember[]> {
  checkGroupName(group)
  const members = new Map<string, GroupMember>()
  for (const broker of await connection.brokers()) {
    const request = { code: RequestCode.GET_CONSUMER_CONNECTION_LIST, header: { consumerGroup: group } }
    const response = await connection.invoke(leaderAddress(broker), request)
    if (response.code === ResponseCode.CONSUMER_NOT_ONLINE) continue
    const { connectionSet } = decodeResponse(ConsumerConnection, succeeded(response).body)
    for (const { clientId, clientAddr: address, language } of connectionSet) {
      members.set(clientId, { clientId, address, language })
    }
  }
  return [...members.values()].sort((a, b) => compareText(a.clientId, b.clientId))
}
