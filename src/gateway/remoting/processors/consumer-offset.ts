/** How far a group has consumed, and who is in it: 14, 15, 38, 43 (RocketMQ ConsumerManageProcessor). */
import { GetConsumerListByGroupResponseBody } from '../../../remoting/bodies/client.ts'
import { noDataVersion } from '../../../remoting/bodies/data-version.ts'
import { ConsumerOffsetSerializeWrapper } from '../../../remoting/bodies/queue.ts'
import { RequestCode, ResponseCode } from '../../../remoting/codes.ts'
import { EmptyHeader } from '../../../remoting/header.ts'
import { GetConsumerListByGroupRequestHeader } from '../../../remoting/headers/client.ts'
import {
  QueryConsumerOffsetRequestHeader,
  UpdateConsumerOffsetRequestHeader,
} from '../../../remoting/headers/offset.ts'
import { type Call, type Reply, type Route, route } from '../../../remoting/route.ts'
import type { MessageStore } from '../../../store/message-store.ts'
import type { Clients } from '../../../broker/sessions/clients.ts'
import type { TruncatedQueues } from '../../../broker/consume/truncated-queues.ts'
import type { ConsumerOffsets } from '../../../broker/metadata/consumer-offsets.ts'
import { refusal } from '../../../broker/common/errors.ts'
import type { Leadership } from '../../../broker/replication/leadership.ts'
import type { OffsetCommits } from '../../../broker/consume/offset-commits.ts'
import type { PullResets } from '../../../broker/consume/pull-resets.ts'
import type { SubscriptionGroups } from '../../../broker/metadata/subscription-groups.ts'
import { TOPIC_QUEUES_MAX, type Topics } from '../../../broker/metadata/topics.ts'
import { fail, type Recover } from './failure.ts'

export interface ConsumerOffsetDeps {
  readonly topics: Topics
  readonly groups: SubscriptionGroups
  readonly offsets: ConsumerOffsets
  readonly commits: OffsetCommits
  readonly resets: Pick<PullResets, 'outdates' | 'begins'>
  readonly clients: Pick<Clients, 'clientIds'>
  readonly cutQueues: Pick<TruncatedQueues, 'met'>
  readonly leadership: Pick<Leadership, 'readBarrier'>
  readonly recover: Recover
  readonly store: Pick<MessageStore, 'isYoung' | 'queueBounds'>
}

export function consumerOffset(deps: ConsumerOffsetDeps): Route<unknown>[] {
  const { topics, groups, offsets, commits, clients, leadership, store } = deps
  /** By the list itself, which is another one once a client came or went: all members of a group ask for the same. */
  const listBodies = new WeakMap<readonly string[], Buffer>()
  return [
    route({ code: RequestCode.QUERY_CONSUMER_OFFSET, request: QueryConsumerOffsetRequestHeader, handle: query }),
    route({
      code: RequestCode.UPDATE_CONSUMER_OFFSET,
      request: UpdateConsumerOffsetRequestHeader,
      illegal: ResponseCode.INVALID_PARAMETER,
      handle: update,
    }),
    route({ code: RequestCode.GET_CONSUMER_LIST_BY_GROUP, request: GetConsumerListByGroupRequestHeader, handle: list }),
    route({ code: RequestCode.GET_ALL_CONSUMER_OFFSET, request: EmptyHeader, handle: all }),
  ]

  /** What was committed before this request, wherever: an offset too low would be consumed again by a group's new member. */
  async function query(header: QueryConsumerOffsetRequestHeader): Promise<Reply> {
    await leadership.readBarrier()
    const { consumerGroup, topic, queueId } = header
    const known = commits.pending(topic, consumerGroup, queueId) ?? offsets.get(topic, consumerGroup, queueId)
    if (known !== undefined) return { code: ResponseCode.SUCCESS, header: { offset: known } }
    // Our own clients: they look also before they commit on a new connection, with any place in mind, and for people.
    if (header.setZeroIfNotFound === false) {
      throw refusal('BROKER_NOT_FOUND', 'Not found, do not set to zero, maybe this group boot first')
    }
    deps.resets.begins(topic, consumerGroup, queueId)
    // After QUERY_NOT_FOUND the stock client asks for the end of the queue, and skips what arrived in between.
    const { min, max } = store.queueBounds(topic, queueId) ?? { min: 0, max: 0 }
    if (min === max) return { code: ResponseCode.SUCCESS, header: { offset: max } }
    // A queue that is young is consumed from its start.
    if (await store.isYoung(topic, queueId)) return { code: ResponseCode.SUCCESS, header: { offset: 0 } }
    throw refusal('BROKER_NOT_FOUND', 'Not found, V3_0_6_SNAPSHOT maybe this group consumer boot first')
  }

  function update(header: UpdateConsumerOffsetRequestHeader, call: Call): Reply | undefined {
    const { consumerGroup: group, topic, queueId, commitOffset } = header
    if (!groups.has(group)) throw refusal('BROKER_GROUP_NOT_EXIST', `Group ${group} not exist!`)
    if (!topics.has(topic)) throw refusal('BROKER_TOPIC_NOT_EXIST', `Topic ${topic} not exist!`)
    // No topic has, or had, more queues; each would be a row of its own on every node.
    if (queueId < 0 || queueId >= TOPIC_QUEUES_MAX || commitOffset < 0) {
      throw refusal('BROKER_INVALID_PARAMETER', `offset ${commitOffset} of queue ${queueId}`)
    }
    const said = { topic, group, queueId, queueOffset: commitOffset }
    if (deps.resets.outdates(said)) {
      return { code: ResponseCode.SUCCESS, remark: 'Offset has been previously reset' }
    }
    const { max: end = 0 } = store.queueBounds(topic, queueId) ?? {}
    deps.cutQueues.met({ topic, queueId, readTo: commitOffset, end })
    if (call.oneway) {
      commits.offer(said)
      return { code: ResponseCode.SUCCESS }
    }
    commits.commit(said, (error) => {
      if (error === undefined) call.respond({ code: ResponseCode.SUCCESS })
      else fail(deps.recover, call, error)
    })
    return undefined
  }

  async function list({ consumerGroup }: GetConsumerListByGroupRequestHeader): Promise<Reply> {
    await leadership.readBarrier()
    const consumerIdList = clients.clientIds(consumerGroup)
    if (consumerIdList.length === 0) {
      throw refusal('BROKER_REFUSED', `no consumer for this group, ${consumerGroup}`)
    }
    let body = listBodies.get(consumerIdList)
    if (body === undefined) {
      body = GetConsumerListByGroupResponseBody.encode({ consumerIdList })
      listBodies.set(consumerIdList, body)
    }
    return { code: ResponseCode.SUCCESS, body }
  }

  function all(): Reply {
    const body = ConsumerOffsetSerializeWrapper.encode({
      dataVersion: noDataVersion,
      offsetTable: new Map(offsets.all()),
    })
    return { code: ResponseCode.SUCCESS, body }
  }
}
