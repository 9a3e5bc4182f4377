/** Administration of topics, groups, offsets, messages and clients. */
import { adminOperations } from '../../../broker/management/admin/operations.ts'
import type { RequestOf, ResultOf } from '../../../broker/foundation/api/operation.ts'
import { brokerError } from '../../../broker/foundation/common/errors.ts'
import { staticTopicOperations } from '../../../broker/extensions/static-topics/operations.ts'
import { STATIC_SCOPE } from '../../../message/topic-name.ts'
import { encodeLarge } from '../../../net/large-body.ts'
import type { ClientReply } from '../../../broker/foundation/api/context.ts'
import type { ClientInfo, GroupProgress } from '../../../broker/foundation/api/shapes.ts'
import { parseAttributeChanges } from '../../../broker/foundation/metadata/attributes.ts'
import type { SubscriptionGroup } from '../../../broker/foundation/metadata/subscription-groups.ts'
import { type TopicConfig, topicConfig } from '../../../broker/foundation/metadata/topics.ts'
import { LanguageCode, languageName } from '../../../domain/client-versions.ts'
import { QueryConsumeQueueResponseBody } from '../../../remoting/bodies/broker.ts'
import {
  type ClientConnection,
  QuerySubscriptionResponseBody,
  ConsumerConnection,
  ProducerConnection,
  ProducerTableInfo,
} from '../../../remoting/bodies/client.ts'
import { noDataVersion } from '../../../remoting/bodies/data-version.ts'
import {
  DeleteSubscriptionGroupListRequestBody,
  GroupForbidden,
  SubscriptionGroupConfig,
  GroupList,
  SubscriptionGroupList,
  SubscriptionGroupWrapper,
} from '../../../remoting/bodies/group.ts'
import {
  TopicStatsTable,
  ConsumeStats,
  ConsumeStatsList,
  ResetOffsetBody,
  ConsumerOffsetSerializeWrapper,
  DelayOffsetSerializeWrapper,
  QueryConsumeTimeSpanBody,
  QueryCorrectionOffsetBody,
  GetConsumerStatusBody,
} from '../../../remoting/bodies/queue.ts'
import { TopicList } from '../../../remoting/bodies/route.ts'
import {
  CreateTopicListRequestBody,
  DeleteTopicListRequestBody,
  type TopicConfig as TopicBody,
  TopicConfigAndQueueMapping,
  TopicConfigWrapper,
  TopicQueueMappingDetail,
} from '../../../remoting/bodies/topic.ts'
import { RequestCode, ResponseCode } from '../../../remoting/codes.ts'
import { GetConsumeStatsInBrokerRequestHeader } from '../../../remoting/headers/broker.ts'
import {
  ConsumeMessageDirectlyResultRequestHeader,
  ConsumerGroupRequestHeader,
  GetConsumerRunningInfoRequestHeader,
  GetConsumerStatusRequestHeader,
  GetProducerConnectionListRequestHeader,
  ResetOffsetRequestHeader,
} from '../../../remoting/headers/client.ts'
import {
  CloneGroupOffsetRequestHeader,
  DeleteSubscriptionGroupRequestHeader,
  GetAllSubscriptionGroupRequestHeader,
  GetConsumeStatsRequestHeader,
  GroupRequestHeader,
  QueryConsumeTimeSpanRequestHeader,
  QueryCorrectionOffsetRequestHeader,
  QuerySubscriptionByConsumerRequestHeader,
  UpdateGroupForbiddenRequestHeader,
  UpdateGroupRequestHeader,
} from '../../../remoting/headers/group.ts'
import {
  QueryConsumeQueueRequestHeader,
  QueryMessageRequestHeader,
  ViewMessageRequestHeader,
} from '../../../remoting/headers/query.ts'
import {
  CreateTopicRequestHeader,
  GetAllTopicConfigRequestHeader,
  TopicRequestHeader,
} from '../../../remoting/headers/topic.ts'
import type { Reply } from '../../../remoting/route.ts'
import { unsigned } from '../../../remoting/signature.ts'
import { type Binding, bind, withBody, withHeader, SUCCESS } from './binding.ts'

export function topicBody(topic: TopicConfig): TopicBody {
  return { ...topic, attributes: new Map(Object.entries(topic.attributes)) }
}

const filterType = (text: string | undefined): TopicConfig['topicFilterType'] =>
  text === 'MULTI_TAG' ? text : 'SINGLE_TAG'

export function topicFromBody(body: TopicBody): TopicConfig {
  return { ...body, topicFilterType: filterType(body.topicFilterType), attributes: Object.fromEntries(body.attributes) }
}

function groupBody(group: SubscriptionGroup): SubscriptionGroupConfig {
  return {
    ...group,
    attributes: new Map(Object.entries(group.attributes)),
    subscriptionDataSet: group.subscriptionDataSet?.map((one) => ({ expression: undefined, ...one })),
  }
}

export function groupFromBody(body: SubscriptionGroupConfig): SubscriptionGroup {
  return {
    ...body,
    subscriptionDataSet: body.subscriptionDataSet ?? null,
    attributes: Object.fromEntries(body.attributes),
  }
}

function connectionBody({ address, clientId, language, version }: ClientInfo): ClientConnection {
  return { clientAddr: address, clientId, language: languageName(language), version }
}

const producerBody = ({ clientId, language, lastHeartbeatAtMs, address, version }: ClientInfo) => ({
  clientId,
  language: languageName(language),
  lastUpdateTimestamp: lastHeartbeatAtMs,
  remoteIP: address,
  version,
})

const nestedMap = <Key, Inner>(entries: readonly (readonly [Key, readonly (readonly [Inner, number])[]])[]) =>
  new Map(entries.map(([key, inner]) => [key, new Map(inner)]))
const split = (list: string | undefined, separator: string): string[] =>
  (list ?? '').split(separator).filter((name) => name !== '')
const relayReply = ({ status, message, fields, body }: ClientReply): Reply => ({
  code: status,
  remark: message,
  header: fields,
  body,
})

/** RocketMQ MessageConst.INDEX_TAG_TYPE. */
const TAG_INDEX = 'T'

const topicBindings: readonly Binding[] = [
  bind(adminOperations.updateTopics, {
    code: RequestCode.UPDATE_AND_CREATE_TOPIC,
    header: CreateTopicRequestHeader,
    decode({ topic, readQueueNums, writeQueueNums, perm, topicSysFlag = 0, order = false, ...texts }) {
      const topicFilterType = filterType(texts.topicFilterType)
      const config = topicConfig(topic, { readQueueNums, writeQueueNums, perm, topicFilterType, topicSysFlag, order })
      return { topics: [{ ...config, attributes: parseAttributeChanges(texts.attributes) }] }
    },
  }),
  bind(adminOperations.updateTopics, {
    code: RequestCode.UPDATE_AND_CREATE_TOPIC_LIST,
    decode: (_header, { body }) => ({
      topics: CreateTopicListRequestBody.decode(body).topicConfigList.map(topicFromBody),
    }),
  }),
  bind(adminOperations.deleteTopic, {
    code: RequestCode.DELETE_TOPIC_IN_BROKER,
    header: TopicRequestHeader,
    invalidHeaderCode: ResponseCode.INVALID_PARAMETER,
  }),
  bind(adminOperations.deleteTopics, {
    code: RequestCode.DELETE_TOPIC_IN_BROKER_LIST,
    decode: (_header, { body }) => ({ topics: DeleteTopicListRequestBody.decode(body).topicList }),
  }),
  bind(adminOperations.getTopic, {
    code: RequestCode.GET_TOPIC_CONFIG,
    header: TopicRequestHeader,
    encode: ({ config, mapping }) =>
      withBody(
        TopicConfigAndQueueMapping.encode({
          ...topicBody(config),
          // As in RocketMQ, a group that hosts no queue of a static topic reports 0 queues. Any other group reports the
          // total, because mqadmin requires each hosted queue id to be below the count.
          ...(mapping?.queueIds.length === 0 && { readQueueNums: 0, writeQueueNums: 0 }),
          mappingDetail: mapping && mappingDetailOf(config, mapping),
        }),
      ),
  }),
  // mqadmin also sends the physical queue ids and offsets that it has chosen. They are ignored, because a queue keeps
  // its id and its offsets when it moves.
  bind(staticTopicOperations.applyQueueMapping, {
    code: RequestCode.UPDATE_AND_CREATE_STATIC_TOPIC,
    header: CreateTopicRequestHeader,
    decode({ topic }, { body }) {
      const { totalQueues, bname = '', hostedQueues, scope = STATIC_SCOPE } = TopicQueueMappingDetail.decode(body)
      if (scope !== STATIC_SCOPE) {
        throw brokerError('BROKER_UNSUPPORTED', `the scope of a static topic must be ${STATIC_SCOPE}`)
      }
      const homes = Array.from(hostedQueues, ([queueId, items]) => [queueId, items.at(-1)?.bname ?? bname] as const)
      return { topic, queueCount: totalQueues, brokerName: bname, homes }
    },
  }),
  bind(adminOperations.listTopics, {
    code: RequestCode.GET_ALL_TOPIC_CONFIG,
    header: GetAllTopicConfigRequestHeader,
    decode: ({ topic, topicSeq, maxTopicNum }) => ({ name: topic, from: topicSeq, count: maxTopicNum }),
    encode: async ({ topics, total, version }, _header, _identity, clock) => ({
      ...withHeader({ totalTopicNum: total }),
      body: await encodeLarge(clock, [TopicConfigWrapper, 'topicConfigTable'], topics, (rows) => ({
        dataVersion: version,
        mappingDataVersion: version,
        topicConfigTable: new Map(rows.map((topic) => [topic.topicName, topicBody(topic)])),
        topicQueueMappingDetailMap: new Map(),
        topicQueueMappingInfoMap: new Map(),
      })),
    }),
  }),
  bind(adminOperations.listSystemTopics, {
    code: RequestCode.GET_SYSTEM_TOPIC_LIST_FROM_BROKER,
    encode: (topicList) => withBody(TopicList.encode({ brokerAddr: undefined, topicList })),
  }),
  bind(adminOperations.getTopicStats, {
    code: RequestCode.GET_TOPIC_STATS_INFO,
    header: TopicRequestHeader,
    encode: async (stats, _header, _identity, clock) =>
      withBody(
        await encodeLarge(clock, [TopicStatsTable, 'offsetTable'], stats.offsetTable, (offsetTable) => ({
          ...stats,
          offsetTable: offsetTable.map(([queue, row]) => [queue, { messages: undefined, ...row }] as const),
        })),
      ),
  }),
  bind(adminOperations.listGroupsOfTopic, {
    code: RequestCode.QUERY_TOPIC_CONSUME_BY_WHO,
    header: TopicRequestHeader,
    encode: (groupList) => withBody(GroupList.encode({ groupList })),
  }),
]

const groupBindings: readonly Binding[] = [
  bind(adminOperations.updateGroups, {
    code: RequestCode.UPDATE_AND_CREATE_SUBSCRIPTIONGROUP,
    header: UpdateGroupRequestHeader,
    decode: ({ raftmqChanged }, { body }) => ({
      groups: [groupFromBody(SubscriptionGroupConfig.decode(body))],
      ...(raftmqChanged !== undefined && { changed: raftmqChanged.split(',') }),
    }),
  }),
  bind(adminOperations.updateGroups, {
    code: RequestCode.UPDATE_AND_CREATE_SUBSCRIPTIONGROUP_LIST,
    decode: (_header, { body }) => ({ groups: SubscriptionGroupList.decode(body).groupConfigList.map(groupFromBody) }),
  }),
  bind(adminOperations.deleteGroup, {
    code: RequestCode.DELETE_SUBSCRIPTIONGROUP,
    header: DeleteSubscriptionGroupRequestHeader,
    decode: ({ groupName, cleanOffset }) => ({ group: groupName, withOffsets: cleanOffset }),
  }),
  bind(adminOperations.deleteGroups, {
    code: RequestCode.DELETE_SUBSCRIPTION_GROUP_LIST,
    decode(_header, { body }) {
      const { groupNameList, cleanOffset } = DeleteSubscriptionGroupListRequestBody.decode(body)
      return { groups: groupNameList, withOffsets: cleanOffset }
    },
  }),
  bind(adminOperations.getGroup, {
    code: RequestCode.GET_SUBSCRIPTIONGROUP_CONFIG,
    header: GroupRequestHeader,
    encode: (group) => withBody(SubscriptionGroupConfig.encode(groupBody(group))),
  }),
  bind(adminOperations.listGroups, {
    code: RequestCode.GET_ALL_SUBSCRIPTIONGROUP_CONFIG,
    header: GetAllSubscriptionGroupRequestHeader,
    decode: ({ group, groupSeq, maxGroupNum }) => ({ name: group, from: groupSeq, count: maxGroupNum }),
    encode: async ({ groups, total, version, forbidden }, _header, _identity, clock) => ({
      ...withHeader({ totalGroupNum: total }),
      body: await encodeLarge(
        clock,
        [SubscriptionGroupWrapper, 'subscriptionGroupTable'],
        groups,
        (rows) => ({
          dataVersion: version,
          forbiddenTable: nestedMap(rows.length === 0 ? forbidden : []),
          subscriptionGroupTable: new Map(rows.map((group) => [group.groupName, groupBody(group)])),
        }),
        ({ subscriptionDataSet }) => 2 + (subscriptionDataSet?.length ?? 0),
      ),
    }),
  }),
  bind(adminOperations.setGroupReadable, {
    code: RequestCode.UPDATE_AND_GET_GROUP_FORBIDDEN,
    header: UpdateGroupForbiddenRequestHeader,
    encode: (readable, { group, topic }) => withBody(GroupForbidden.encode({ group, topic, readable })),
  }),
  bind(adminOperations.getGroupProgress, {
    code: RequestCode.GET_CONSUME_STATS,
    header: GetConsumeStatsRequestHeader,
    decode: ({ consumerGroup, topic, topicList }, { language }) => ({
      group: consumerGroup,
      topic,
      topics: split(topicList, ';'),
      // The exporter names a topic, and subtracts from the end of its queues. The tools that compare a group's offset
      // with that of a message, or copy it, name none.
      isDense: (language === LanguageCode.JAVA && Boolean(topic)) || undefined,
    }),
    encode: async (progress, _header, _identity, clock) =>
      withBody(
        await encodeLarge(clock, [ConsumeStats, 'offsetTable'], progress.offsetTable, (offsetTable) =>
          consumeStatsOf({ ...progress, offsetTable }),
        ),
      ),
  }),
  bind(adminOperations.listGroupProgress, {
    code: RequestCode.GET_BROKER_CONSUME_STATS,
    header: GetConsumeStatsInBrokerRequestHeader,
    decode: ({ isOrder }) => ({ orderedOnly: isOrder }),
    async encode({ groups, lag, inFlight }, _header, { address }, clock) {
      const totals = { brokerAddr: address, totalDiff: lag, totalInflightDiff: inFlight }
      return withBody(
        await encodeLarge(
          clock,
          [ConsumeStatsList, 'consumeStatsList'],
          groups,
          (rows) => ({
            ...totals,
            consumeStatsList: rows.map(([group, byTopic]) => new Map([[group, byTopic.map(consumeStatsOf)]])),
          }),
          ([, byTopic]) => byTopic.reduce((sum, { offsetTable }) => sum + offsetTable.length, 1),
        ),
      )
    },
  }),
  bind(adminOperations.listTopicsOfGroup, {
    code: RequestCode.QUERY_TOPICS_BY_CONSUMER,
    header: GroupRequestHeader,
    encode: (topicList, _header, { address }) => withBody(TopicList.encode({ brokerAddr: address, topicList })),
  }),
  bind(adminOperations.getSubscription, {
    code: RequestCode.QUERY_SUBSCRIPTION_BY_CONSUMER,
    header: QuerySubscriptionByConsumerRequestHeader,
    encode: (subscriptionData, { group, topic }) =>
      withBody(QuerySubscriptionResponseBody.encode({ group, topic, subscriptionData })),
  }),
]

const offsetBindings: readonly Binding[] = [
  bind(adminOperations.resetOffsets, {
    code: RequestCode.INVOKE_BROKER_TO_RESET_OFFSET,
    header: ResetOffsetRequestHeader,
    decode: ({ group, topic, timestamp, queueId, offset, isForce }) => ({
      group,
      topic,
      timestampMs: timestamp,
      queueId,
      queueOffset: offset,
      force: isForce,
    }),
    encode: (offsetTable) => withBody(ResetOffsetBody.encode({ offsetTable })),
  }),
  bind(adminOperations.cloneOffsets, {
    code: RequestCode.CLONE_GROUP_OFFSET,
    header: CloneGroupOffsetRequestHeader,
    decode: ({ srcGroup, destGroup, topic, offline }) => ({ fromGroup: srcGroup, group: destGroup, topic, offline }),
  }),
  bind(adminOperations.listConsumerOffsets, {
    code: RequestCode.GET_ALL_CONSUMER_OFFSET,
    encode: async (offsets, _header, _identity, clock) =>
      withBody(
        await encodeLarge(
          clock,
          [ConsumerOffsetSerializeWrapper, 'offsetTable'],
          offsets,
          (rows) => ({ dataVersion: noDataVersion, offsetTable: nestedMap(rows) }),
          ([, queues]) => 1 + queues.length / 8,
        ),
      ),
  }),
  bind(adminOperations.listDelayOffsets, {
    code: RequestCode.GET_ALL_DELAY_OFFSET,
    encode: (offsets) =>
      withBody(DelayOffsetSerializeWrapper.encode({ dataVersion: noDataVersion, offsetTable: new Map(offsets) })),
  }),
  bind(adminOperations.getConsumeTimeSpans, {
    code: RequestCode.QUERY_CONSUME_TIME_SPAN,
    header: QueryConsumeTimeSpanRequestHeader,
    encode: (consumeTimeSpanSet) => withBody(QueryConsumeTimeSpanBody.encode({ consumeTimeSpanSet })),
  }),
  bind(adminOperations.getCorrectionOffsets, {
    code: RequestCode.QUERY_CORRECTION_OFFSET,
    header: QueryCorrectionOffsetRequestHeader,
    decode: ({ topic, compareGroup, filterGroups }) => ({
      topic,
      group: compareGroup,
      excludedGroups: split(filterGroups, ','),
    }),
    encode: (offsets) => withBody(QueryCorrectionOffsetBody.encode({ correctionOffsets: new Map(offsets) })),
  }),
]

const messageBindings: readonly Binding[] = [
  bind(adminOperations.readConsumeQueue, {
    code: RequestCode.QUERY_CONSUME_QUEUE,
    header: QueryConsumeQueueRequestHeader,
    decode: ({ topic = '', queueId = 0, index = 0, count = 0, consumerGroup }) => ({
      topic,
      queueId,
      queueOffset: index,
      count,
      group: consumerGroup,
    }),
    encode(
      { minQueueOffset, maxQueueOffset, subscription, entries },
      { topic = '', queueId = 0, index = 0, count = 0, consumerGroup },
    ) {
      if (entries.length === 0 && count > 0) {
        return { ...SUCCESS, remark: `Index ${index} of ${queueId}@${topic} is not exist!` }
      }
      const isOffline = consumerGroup !== undefined && subscription === undefined
      const unused = { eval: false, bitMap: undefined, extendDataJson: undefined, msg: undefined }
      return withBody(
        QueryConsumeQueueResponseBody.encode({
          minQueueIndex: minQueueOffset,
          maxQueueIndex: maxQueueOffset,
          subscriptionData: subscription,
          filterData: isOffline ? `${consumerGroup}@${topic} is not online!` : undefined,
          queueData: entries.map(({ offset, size, tagsCode }) => ({
            physicOffset: offset,
            physicSize: size,
            tagsCode,
            ...unused,
          })),
        }),
      )
    },
  }),
  bind(adminOperations.queryMessages, {
    code: RequestCode.QUERY_MESSAGE,
    header: QueryMessageRequestHeader,
    decode({ topic, key, maxNum, beginTimestamp, endTimestamp, indexType }, { fields }) {
      const by: RequestOf<typeof adminOperations.queryMessages>['by'] =
        fields.get('_UNIQUE_KEY_QUERY') === 'true' ? 'uniqueKey' : indexType === TAG_INDEX ? 'tag' : 'key'
      const cursor = fields.get('raftmqCursor')
      return { topic, by, key, maxCount: maxNum, beginMs: beginTimestamp, endMs: endTimestamp, cursor }
    },
    encode: ({ records, lastIndexedMs, lastIndexedOffset, cursors }) => ({
      ...withHeader({
        indexLastUpdateTimestamp: lastIndexedMs,
        indexLastUpdatePhyoffset: lastIndexedOffset,
        ...(cursors && { raftmqCursors: JSON.stringify(cursors) }),
      }),
      body: records,
    }),
  }),
  bind(adminOperations.viewMessage, {
    code: RequestCode.VIEW_MESSAGE_BY_ID,
    header: ViewMessageRequestHeader,
    encode: withBody,
  }),
]

const clientBindings: readonly Binding[] = [
  bind(adminOperations.describeConsumers, {
    code: RequestCode.GET_CONSUMER_CONNECTION_LIST,
    header: ConsumerGroupRequestHeader,
    decode: ({ consumerGroup }) => ({ group: consumerGroup }),
    encode({ members, subscriptions, consumeType, messageModel, consumeFromWhere }) {
      const subscriptionTable = new Map(subscriptions.map((subscription) => [subscription.topic, subscription]))
      return withBody(
        ConsumerConnection.encode({
          connectionSet: members.map(connectionBody),
          consumeFromWhere,
          consumeType,
          messageModel,
          subscriptionTable,
        }),
      )
    },
  }),
  bind(adminOperations.describeProducers, {
    code: RequestCode.GET_PRODUCER_CONNECTION_LIST,
    header: GetProducerConnectionListRequestHeader,
    encode: (members) => withBody(ProducerConnection.encode({ connectionSet: members.map(connectionBody) })),
  }),
  bind(adminOperations.listProducers, {
    code: RequestCode.GET_ALL_PRODUCER_INFO,
    encode(groups) {
      return withBody(
        ProducerTableInfo.encode({
          data: new Map(groups.map(([group, members]) => [group, members.map(producerBody)])),
        }),
      )
    },
  }),
  // The administrator's signature is removed from relayed fields, because the consumer could replay it.
  bind(adminOperations.getConsumerRunningInfo, {
    code: RequestCode.GET_CONSUMER_RUNNING_INFO,
    header: GetConsumerRunningInfoRequestHeader,
    decode: ({ consumerGroup, clientId }, { fields, body }) => ({
      group: consumerGroup,
      clientId,
      fields: unsigned(fields.toRecord()),
      body,
    }),
    encode: relayReply,
  }),
  bind(adminOperations.consumeMessageDirectly, {
    code: RequestCode.CONSUME_MESSAGE_DIRECTLY,
    header: ConsumeMessageDirectlyResultRequestHeader,
    decode: ({ consumerGroup, clientId, topic, msgId = '' }, { fields }) => ({
      group: consumerGroup,
      clientId,
      topic,
      messageId: msgId,
      fields: unsigned(fields.toRecord()),
    }),
    encode: relayReply,
  }),
  bind(adminOperations.getClientOffsets, {
    code: RequestCode.INVOKE_BROKER_TO_GET_CONSUMER_STATUS,
    header: GetConsumerStatusRequestHeader,
    decode: ({ topic, group, clientAddr }) => ({ topic, group, clientId: clientAddr }),
    encode: (byClient) =>
      withBody(GetConsumerStatusBody.encode({ consumerTable: new Map(byClient), messageQueueTable: [] })),
  }),
]

export const adminBindings: readonly Binding[] = [
  ...topicBindings,
  ...groupBindings,
  ...offsetBindings,
  ...messageBindings,
  ...clientBindings,
]

/**
 * Describes a static topic in RocketMQ's terms: each queue is a single range, which starts at offset 0 of the physical
 * queue with the same id.
 */
function mappingDetailOf(
  { topicName: topic, readQueueNums: totalQueues }: { readonly topicName: string; readonly readQueueNums: number },
  { brokerName: bname, epoch, queueIds }: NonNullable<ResultOf<typeof adminOperations.getTopic>['mapping']>,
): TopicQueueMappingDetail {
  const range = { bname, gen: 0, logicOffset: 0, startOffset: 0, endOffset: -1, timeOfStart: -1, timeOfEnd: -1 }
  const hostedQueues = new Map(queueIds.map((queueId) => [queueId, [{ queueId, ...range }]]))
  return { topic, bname, epoch, totalQueues, scope: STATIC_SCOPE, dirty: false, currIdMap: new Map(), hostedQueues }
}

const consumeStatsOf = ({ consumeTps, offsetTable }: GroupProgress): ConsumeStats => ({
  consumeTps,
  offsetTable: offsetTable.map(([queue, row]) => [queue, { endOffset: undefined, ...row }]),
})
