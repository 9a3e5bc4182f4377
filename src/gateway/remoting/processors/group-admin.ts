/** Subscription groups: 200, 201, 207, 208, 225, 317, 343, 345, 352 (RocketMQ AdminBrokerProcessor). */
import { type Clock, nextTurn } from '../../../lib/clock.ts'
import { groupFault, topicFault } from '../../../message/topic-name.ts'
import { QuerySubscriptionResponseBody } from '../../../remoting/bodies/client.ts'
import {
  GroupForbidden as GroupForbiddenBody,
  SubscriptionGroupConfig,
  SubscriptionGroupList,
  SubscriptionGroupWrapper,
} from '../../../remoting/bodies/group.ts'
import { ConsumeStats, ConsumeStatsList } from '../../../remoting/bodies/queue.ts'
import { TopicList } from '../../../remoting/bodies/route.ts'
import { RequestCode, ResponseCode } from '../../../remoting/codes.ts'
import { EmptyHeader } from '../../../remoting/header.ts'
import { GetConsumeStatsInBrokerRequestHeader } from '../../../remoting/headers/broker.ts'
import {
  DeleteSubscriptionGroupRequestHeader,
  GetAllSubscriptionGroupRequestHeader,
  GetConsumeStatsRequestHeader,
  GetSubscriptionGroupConfigRequestHeader,
  QuerySubscriptionByConsumerRequestHeader,
  QueryTopicsByConsumerRequestHeader,
  UpdateGroupForbiddenRequestHeader,
} from '../../../remoting/headers/group.ts'
import { type Call, type Reply, type Route, route } from '../../../remoting/route.ts'
import { checkAttributeChanges, groupAttributes } from '../../../broker/metadata/attributes.ts'
import type { AutoCreate } from '../../../broker/metadata/auto-create.ts'
import type { Clients } from '../../../broker/sessions/clients.ts'
import { deletion, type DeletionDeps } from '../../../broker/consume/deleted-topics.ts'
import { dataVersion, groupBody, groupRow, pageOf } from '../../../broker/metadata/config-bodies.ts'
import {
  behind,
  type ConsumeStatsDeps,
  consumeStats,
  inFlight,
  topicsToCollect,
} from '../../../broker/metrics/consume-stats.ts'
import { refusal } from '../../../broker/common/errors.ts'
import { forbiddenCommands, type GroupForbidden } from '../../../broker/metadata/group-forbidden.ts'
import type { Leadership } from '../../../broker/replication/leadership.ts'
import type { Proposals } from '../../../broker/common/ports.ts'
import type { OffsetCommits } from '../../../broker/consume/offset-commits.ts'
import type { PullOffsets } from '../../../broker/consume/pull-offsets.ts'
import type { PullResets } from '../../../broker/consume/pull-resets.ts'
import { retriesOfGroup } from '../../../broker/pop/retry-topics.ts'
import type { SubscriptionGroups } from '../../../broker/metadata/subscription-groups.ts'
import type { Topics } from '../../../broker/metadata/topics.ts'

export interface GroupAdminDeps extends ConsumeStatsDeps, DeletionDeps {
  readonly topics: Topics
  readonly groups: SubscriptionGroups
  readonly pullOffsets: Pick<PullOffsets, 'get' | 'forget'>
  readonly resets: Pick<PullResets, 'forgetResets'>
  readonly commits: Pick<OffsetCommits, 'forget' | 'pending'>
  readonly clients: Pick<Clients, 'consumerGroups' | 'consumerGroup' | 'subscription'>
  readonly autoCreate: AutoCreate
  readonly forbidden: GroupForbidden
  readonly proposals: Pick<Proposals, 'command'>
  readonly leadership: Pick<Leadership, 'term' | 'readBarrier'>
  readonly clock: Pick<Clock, 'endOfTurn'>
}

/** Looked at in one turn of the event loop: there may be thousands, and everybody else waits meanwhile. */
const GROUPS_PER_TURN = 50

export function groupAdmin(deps: GroupAdminDeps): Route<unknown>[] {
  const { topics, groups, offsets, clients, proposals, leadership, identity } = deps

  return [
    route({
      code: RequestCode.UPDATE_AND_GET_GROUP_FORBIDDEN,
      request: UpdateGroupForbiddenRequestHeader,
      handle: forbid,
    }),
    route({ code: RequestCode.UPDATE_AND_CREATE_SUBSCRIPTIONGROUP, request: EmptyHeader, handle: update }),
    route({ code: RequestCode.UPDATE_AND_CREATE_SUBSCRIPTIONGROUP_LIST, request: EmptyHeader, handle: updateList }),
    route({
      code: RequestCode.GET_ALL_SUBSCRIPTIONGROUP_CONFIG,
      request: GetAllSubscriptionGroupRequestHeader,
      handle: all,
    }),
    route({
      code: RequestCode.GET_SUBSCRIPTIONGROUP_CONFIG,
      request: GetSubscriptionGroupConfigRequestHeader,
      handle: get,
    }),
    route({
      code: RequestCode.DELETE_SUBSCRIPTIONGROUP,
      request: DeleteSubscriptionGroupRequestHeader,
      handle: remove,
    }),
    route({ code: RequestCode.GET_CONSUME_STATS, request: GetConsumeStatsRequestHeader, handle: progress }),
    route({
      code: RequestCode.GET_BROKER_CONSUME_STATS,
      request: GetConsumeStatsInBrokerRequestHeader,
      handle: progressOfAll,
    }),
    route({
      code: RequestCode.QUERY_TOPICS_BY_CONSUMER,
      request: QueryTopicsByConsumerRequestHeader,
      handle: ({ group }) => ({
        code: ResponseCode.SUCCESS,
        body: TopicList.encode({ brokerAddr: identity.address, topicList: offsets.topicsOfGroup(group) }),
      }),
    }),
    route({
      code: RequestCode.QUERY_SUBSCRIPTION_BY_CONSUMER,
      request: QuerySubscriptionByConsumerRequestHeader,
      handle: ({ group, topic }) => ({
        code: ResponseCode.SUCCESS,
        body: QuerySubscriptionResponseBody.encode({
          group,
          topic,
          subscriptionData: topic === undefined ? undefined : clients.subscription(group, topic)?.data,
        }),
      }),
    }),
  ]

  async function update(_header: unknown, call: Call): Promise<Reply> {
    await updateAll([SubscriptionGroupConfig.decode(call.body)])
    return { code: ResponseCode.SUCCESS }
  }

  async function updateList(_header: unknown, call: Call): Promise<Reply> {
    await updateAll(SubscriptionGroupList.decode(call.body).groupConfigList)
    return { code: ResponseCode.SUCCESS }
  }

  async function updateAll(bodies: readonly SubscriptionGroupConfig[]): Promise<void> {
    const changes = bodies.map(({ groupName, attributes }) => {
      const fault = groupFault(groupName)
      if (fault !== undefined) throw refusal('BROKER_INVALID_PARAMETER', fault)
      const change = Object.fromEntries(attributes)
      checkAttributeChanges(groupAttributes, groups.get(groupName)?.attributes, change)
      return change
    })
    if (bodies.length === 0) return
    await proposals.command(
      groups.commands.update(
        bodies.map((body) => groupRow(body)),
        changes,
      ),
    )
  }

  function all(header: GetAllSubscriptionGroupRequestHeader): Reply {
    const { group = '' } = header
    const found = group === '' ? groups.all() : [groups.get(group)].filter((row) => row !== undefined)
    const rows = [...found].sort((a, b) => (a.groupName < b.groupName ? -1 : 1))
    const from = header.groupSeq ?? 0
    const page = pageOf(rows, from, header.maxGroupNum ?? rows.length)
    return {
      code: ResponseCode.SUCCESS,
      header: { totalGroupNum: rows.length },
      body: SubscriptionGroupWrapper.encode({
        dataVersion: dataVersion(groups.version, leadership.term),
        forbiddenTable: new Map([...deps.forbidden.all()].filter(([name]) => group === '' || name === group)),
        subscriptionGroupTable: new Map(page.map((row) => [row.groupName, groupBody(row)])),
      }),
    }
  }

  async function forbid({ group, topic, readable }: UpdateGroupForbiddenRequestHeader): Promise<Reply> {
    await leadership.readBarrier()
    if (!groups.has(group)) throw refusal('BROKER_GROUP_NOT_EXIST', `No group in this broker. group: ${group}`)
    if (topicFault(topic) !== undefined) throw refusal('BROKER_INVALID_PARAMETER', `topic ${topic}`)
    if (readable !== undefined) await proposals.command(forbiddenCommands.set(group, topic, !readable))
    const body = { group, topic, readable: !deps.forbidden.isReadForbidden(group, topic) }
    return { code: ResponseCode.SUCCESS, body: GroupForbiddenBody.encode(body) }
  }

  /** Makes the group, as a stock broker does: RocketMQ's proxy asks for a group before its first consumer comes. */
  async function get({ group }: GetSubscriptionGroupConfigRequestHeader): Promise<Reply> {
    await leadership.readBarrier()
    const row = await deps.autoCreate.group(group)
    if (row === undefined) throw refusal('BROKER_GROUP_NOT_EXIST', `No group in this broker. group: ${group}`)
    return { code: ResponseCode.SUCCESS, body: SubscriptionGroupConfig.encode(groupBody(row)) }
  }

  async function remove({ groupName, cleanOffset }: DeleteSubscriptionGroupRequestHeader): Promise<Reply> {
    const withOffsets = cleanOffset === true
    const forget = (): void => deps.commits.forget((_topic, group) => group === groupName)
    if (withOffsets) forget()
    // Without offsets whoever has the name next begins at their start, with all that was handed back.
    const retries = withOffsets ? retriesOfGroup(deps, groupName) : []
    await proposals.command(groups.commands.delete(groupName, withOffsets))
    // What came while the deletion was decided.
    if (withOffsets) forget()
    deps.pullOffsets.forget((_topic, group) => group === groupName)
    deps.resets.forgetResets((_topic, group) => group === groupName)
    await Promise.all(retries.map((name) => proposals.command(deletion(deps, name))))
    return { code: ResponseCode.SUCCESS }
  }

  async function progress(header: GetConsumeStatsRequestHeader): Promise<Reply> {
    await leadership.readBarrier()
    const { consumerGroup, topic } = header
    const topicList = (header.topicList ?? '').split(';').filter((name) => name !== '')
    const names = topicsToCollect(deps, { group: consumerGroup, topic, topicList })
    const stats = await consumeStats(deps, consumerGroup, names)
    return { code: ResponseCode.SUCCESS, body: ConsumeStats.encode(stats) }
  }

  async function progressOfAll({ isOrder }: GetConsumeStatsInBrokerRequestHeader): Promise<Reply> {
    await leadership.readBarrier()
    const consumeStatsList: Map<string, ConsumeStats[]>[] = []
    let totalDiff = 0
    let totalInflightDiff = 0
    for (const { groupName } of Array.from(groups.all())) {
      if (consumeStatsList.length % GROUPS_PER_TURN === GROUPS_PER_TURN - 1) {
        await nextTurn(deps.clock)
      }
      const names = topicsToCollect(deps, { group: groupName, topic: undefined, topicList: [] })
      const wanted = names.filter((name) => isOrder !== true || topics.get(name)?.order === true)
      const list = await Promise.all(wanted.map((name) => consumeStats(deps, groupName, [name])))
      for (const stats of list) {
        totalDiff += behind(stats)
        totalInflightDiff += inFlight(stats)
      }
      consumeStatsList.push(new Map([[groupName, list]]))
    }
    const body = { brokerAddr: identity.address, consumeStatsList, totalDiff, totalInflightDiff }
    return { code: ResponseCode.SUCCESS, body: ConsumeStatsList.encode(body) }
  }
}
