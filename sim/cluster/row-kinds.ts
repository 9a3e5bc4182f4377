/** The cluster-wide rows that a run changes, each reduced to a name and a small number. */
import { subscriptionGroup } from '../../src/broker/foundation/metadata/subscription-groups.ts'
import { topicConfig } from '../../src/broker/foundation/metadata/topics.ts'
import { type Invoke, type Request, succeeded } from '../../src/client/core/broker-client.ts'
import { AclInfo, AclInfoList, UserInfo, UserInfoList } from '../../src/remoting/bodies/auth.ts'
import { SubscriptionGroupWrapper } from '../../src/remoting/bodies/group.ts'
import { QuotaList } from '../../src/remoting/bodies/quota.ts'
import { TopicConfigWrapper } from '../../src/remoting/bodies/topic.ts'
import { RaftmqCode, RequestCode } from '../../src/remoting/codes.ts'

/** Sends one request to one node, without retries. Rejects unless it succeeds. */
export type Send = (request: Request) => Promise<Buffer>

export const senderTo =
  (invoke: Invoke, address: string): Send =>
  async (request) =>
    succeeded(await invoke(address, request, { timeoutMs: 3000 })).body

export async function call(send: Send, operation: string, request: object = {}): Promise<unknown> {
  const body = Buffer.from(JSON.stringify(request))
  return JSON.parse(String(await send({ code: RaftmqCode.CALL_OPERATION, header: { operation }, body })))
}

export interface RowKind {
  /** The only value, for a row of which only the existence is checked. */
  readonly constant?: number
  /** A change applies only to the groups that are active when it is made. */
  readonly isForActiveGroups?: true
  set(send: Send, name: string, value: number): Promise<unknown>
  delete(send: Send, name: string): Promise<unknown>
  /** Values by name. */
  list(send: Send): Promise<ReadonlyMap<string, number>>
}

/** The subject of all ACL rules. It must exist before the first one. */
export const ACL_USER = 'clerk'
const subject = `User:${ACL_USER}`

export const createUser = (send: Send, username: string): Promise<unknown> =>
  send({
    code: RequestCode.AUTH_CREATE_USER,
    header: { username },
    body: UserInfo.encode({ username, password: 'a password', userType: undefined, userStatus: undefined }),
  })

export const rowKinds: Readonly<Record<string, RowKind>> = {
  user: {
    constant: 1,
    set: createUser,
    delete: (send, username) => send({ code: RequestCode.AUTH_DELETE_USER, header: { username } }),
    async list(send) {
      const body = await send({ code: RequestCode.AUTH_LIST_USER })
      return new Map((body.length === 0 ? [] : UserInfoList.decode(body)).map(({ username = '' }) => [username, 1]))
    },
  },
  rule: {
    set(send, name, value) {
      const rule = { resource: `Topic:${name}`, actions: ['Pub'], sourceIps: [`10.9.0.${value}`], decision: 'Allow' }
      const body = AclInfo.encode({ subject, policies: [{ policyType: 'Custom', entries: [rule] }] })
      return send({ code: RequestCode.AUTH_UPDATE_ACL, header: { subject }, body })
    },
    delete: (send, name) => send({ code: RequestCode.AUTH_DELETE_ACL, header: { subject, resource: `Topic:${name}` } }),
    async list(send) {
      const body = await send({ code: RequestCode.AUTH_LIST_ACL })
      const policies = (body.length === 0 ? [] : AclInfoList.decode(body)).flatMap((acl) => acl.policies ?? [])
      const rules = policies.flatMap(({ entries }) => entries ?? [])
      return new Map(
        rules.map(({ resource = '', sourceIps }) => [
          resource.slice('Topic:'.length),
          Number(sourceIps?.[0]?.split('.')[3]),
        ]),
      )
    },
  },
  quota: {
    set: (send, name, messagesPerSecond) =>
      send({ code: RaftmqCode.SET_QUOTA, header: { type: 'topic', name, messagesPerSecond } }),
    delete: (send, name) => send({ code: RaftmqCode.DELETE_QUOTA, header: { type: 'topic', name } }),
    async list(send) {
      const { quotas } = QuotaList.decode(await send({ code: RaftmqCode.LIST_QUOTAS }))
      return new Map(quotas.map(({ name, messagesPerSecond }) => [name, Number(messagesPerSecond)]))
    },
  },
  topic: {
    isForActiveGroups: true,
    set: (send, name, queues) =>
      call(send, 'defineTopic', { topic: topicConfig(name, { readQueueNums: queues, writeQueueNums: queues }) }),
    delete: (send, topic) => call(send, 'deleteTopicEverywhere', { topic }),
    async list(send) {
      const { topicConfigTable } = TopicConfigWrapper.decode(await send({ code: RequestCode.GET_ALL_TOPIC_CONFIG }))
      return new Map(Array.from(topicConfigTable, ([name, { writeQueueNums }]) => [name, writeQueueNums]))
    },
  },
  group: {
    set: (send, name, retryMaxTimes) =>
      call(send, 'defineGroup', { group: subscriptionGroup(name, { retryMaxTimes }) }),
    delete: (send, group) => call(send, 'deleteGroupEverywhere', { group }),
    async list(send) {
      const body = await send({ code: RequestCode.GET_ALL_SUBSCRIPTIONGROUP_CONFIG })
      const { subscriptionGroupTable } = SubscriptionGroupWrapper.decode(body)
      return new Map(Array.from(subscriptionGroupTable, ([name, { retryMaxTimes }]) => [name, retryMaxTimes]))
    },
  },
}
