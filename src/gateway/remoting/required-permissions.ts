/**
 * Which request needs which rights (RocketMQ DefaultAuthorizationContextBuilder, and the annotations of its headers): one of
 * the actions on every resource that it names. A retry topic is its group's.
 *
 * Requests that change or show much and that RocketMQ lets every user make need a right here, too: those below "more than
 * RocketMQ asks".
 */
import { isRetryTopic, replyTopic, RETRY_TOPIC_PREFIX, SystemTopic } from '../../message/topic-name.ts'
import { decodeSendParts } from '../../message/send-parts.ts'
import { HeartbeatData } from '../../remoting/bodies/client.ts'
import { SubscriptionGroupConfig, SubscriptionGroupList } from '../../remoting/bodies/group.ts'
import {
  BatchAckMessageRequestBody,
  LockBatchRequestBody,
  SetMessageRequestModeRequestBody,
} from '../../remoting/bodies/queue.ts'
import { CreateTopicListRequestBody } from '../../remoting/bodies/topic.ts'
import { RaftmqCode, RequestCode } from '../../remoting/codes.ts'
import type { Call } from '../../remoting/route.ts'

export const actions = ['All', 'Pub', 'Sub', 'Create', 'Update', 'Delete', 'Get', 'List'] as const
export type Action = (typeof actions)[number]

export interface AskedRight {
  readonly type: 'Cluster' | 'Topic' | 'Group'
  readonly name: string
  /** One of them is enough. */
  readonly actions: readonly Action[]
}

export type AskingCall = Pick<Call, 'code' | 'fields' | 'body'>
type Rule = (call: AskingCall, clusterName: string) => readonly AskedRight[]

/** Whoever may connect may ask. */
const anybody: Rule = () => []

const cluster = (...needed: readonly Action[]): Rule => {
  return (_call, name) => [{ type: 'Cluster', name, actions: needed }]
}

/** What the header names of topics and groups; a field that is not there asks for nothing. */
function named(where: { readonly topic?: string; readonly group?: string }, ...needed: readonly Action[]): Rule {
  return ({ fields }) => {
    const asked: AskedRight[] = []
    const topic = where.topic === undefined ? undefined : fields.get(where.topic)
    if (topic !== undefined) asked.push(ofTopic(topic, needed))
    const group = where.group === undefined ? undefined : fields.get(where.group)
    if (group !== undefined) asked.push(ofGroup(group, needed))
    return asked
  }
}

/** Who acknowledges what came again names the topic that the broker keeps that in: `%RETRY%group_topic`, `%RETRY%group+topic`. */
const popped: Rule = ({ fields }) => {
  const [topic = '', group = ''] = [fields.get('topic'), fields.get('consumerGroup')]
  return ofPopped(topic, group)
}

/** To have a group consume what lies in `topic`. */
export function ofPopped(topic: string, group: string): readonly AskedRight[] {
  const own = RETRY_TOPIC_PREFIX + group
  const isOwn = topic.startsWith(`${own}_`) || topic.startsWith(`${own}+`)
  return [ofGroup(group, SUB), ...(isOwn ? [] : [ofTopic(topic, SUB)])]
}

const SUB: readonly Action[] = ['Sub']
const PUB: readonly Action[] = ['Pub']

export function ofTopic(name: string, needed: readonly Action[]): AskedRight {
  return isRetryTopic(name) ? ofGroup(name, needed) : { type: 'Topic', name, actions: needed }
}

function ofGroup(name: string, needed: readonly Action[]): AskedRight {
  const group = isRetryTopic(name) ? name.slice(RETRY_TOPIC_PREFIX.length) : name
  return { type: 'Group', name: group, actions: needed }
}

/**
 * A consumer that gives a message back by a send of its own, as stock ones in order do with what failed too often, consumes
 * and does not produce.
 */
function ofSend(topic: string): AskedRight {
  return ofTopic(topic, isRetryTopic(topic) ? SUB : PUB)
}

const send =
  (field: string): Rule =>
  ({ fields }) => {
    const topic = fields.get(field)
    return topic === undefined ? [] : [ofSend(topic)]
  }

/** Whoever was asked something may reply. It is stored: to any topic but that of replies, of whatever namespace, it is a send. */
const reply =
  (field: string): Rule =>
  (call, clusterName) =>
    `%${call.fields.get(field)}`.endsWith(`%${replyTopic(clusterName)}`) ? [] : send(field)(call, clusterName)

/** Who was asked for the end names the topic in which halves wait: that is what the broker's question names. */
const end: Rule = ({ fields }) => {
  const topic = fields.get('topic') ?? ''
  return topic === '' || topic === SystemTopic.transactionHalf ? [] : [ofTopic(topic, PUB)]
}

/** Clients in C++ name a group without a name where they leave none. */
const leave: Rule = ({ fields }) => {
  const group = fields.get('consumerGroup') ?? ''
  return group === '' ? [] : [ofGroup(group, SUB)]
}

/** A whole table; or of it the one row that a field names, which whoever may write it may read. */
const configs =
  (field: string, of: typeof ofTopic): Rule =>
  ({ fields }, clusterName) => {
    const name = fields.get(field) ?? ''
    return name === '' ? [{ type: 'Cluster', name: clusterName, actions: ['Get'] }] : [of(name, ['Get', 'Create'])]
  }

const heartbeat: Rule = ({ body }) =>
  HeartbeatData.decode(body).consumerDataSet.flatMap(({ groupName, subscriptionDataSet }) => [
    ofGroup(groupName, SUB),
    ...subscriptionDataSet.map(({ topic }) => ofTopic(topic, SUB)),
  ])

const locks: Rule = ({ body }) => {
  const { consumerGroup, mqSet } = LockBatchRequestBody.decode(body)
  return [ofGroup(consumerGroup, SUB), ...mqSet.map(({ topic }) => ofTopic(topic, SUB))]
}

/** A topic list, a group list: one field with a separator. */
const lists =
  (field: string, separator: string, of: typeof ofTopic): Rule =>
  ({ fields }) =>
    (fields.get(field) ?? '')
      .split(separator)
      .filter((name) => name !== '')
      .map((name) => of(name, ['Get']))

const all =
  (...rules: readonly Rule[]): Rule =>
  (call, clusterName) =>
    rules.flatMap((rule) => rule(call, clusterName))

const topic = (...needed: readonly Action[]): Rule => named({ topic: 'topic' }, ...needed)
const group = (...needed: readonly Action[]): Rule => named({ group: 'group' }, ...needed)
const consumerGroup = (...needed: readonly Action[]): Rule => named({ group: 'consumerGroup' }, ...needed)
const topicAndGroup = (...needed: readonly Action[]): Rule => named({ topic: 'topic', group: 'group' }, ...needed)
const consumption = (...needed: readonly Action[]): Rule => named({ topic: 'topic', group: 'consumerGroup' }, ...needed)

const rules: Readonly<Partial<Record<keyof typeof RequestCode, Rule>>> = {
  SEND_MESSAGE: send('topic'),
  SEND_MESSAGE_V2: send('b'),
  SEND_BATCH_MESSAGE: send('b'),
  SEND_REPLY_MESSAGE: reply('topic'),
  SEND_REPLY_MESSAGE_V2: reply('b'),
  CONSUMER_SEND_MSG_BACK: group('Sub'),
  END_TRANSACTION: end,
  RECALL_MESSAGE: topic('Pub'),
  RESUME_CHECK_HALF_MESSAGE: topic('Update'),

  PULL_MESSAGE: consumption('Sub'),
  LITE_PULL_MESSAGE: consumption('Sub'),
  QUERY_MESSAGE: topic('Sub', 'Get'),
  VIEW_MESSAGE_BY_ID: topic('Get'),
  POP_MESSAGE: consumption('Sub'),
  PEEK_MESSAGE: consumption('Sub'),
  NOTIFICATION: consumption('Sub'),
  POLLING_INFO: consumption('Get'),
  ACK_MESSAGE: popped,
  BATCH_ACK_MESSAGE: ({ body }) => BatchAckMessageRequestBody.decode(body).acks.flatMap(({ t, c }) => ofPopped(t, c)),
  CHANGE_MESSAGE_INVISIBLETIME: popped,
  QUERY_ASSIGNMENT: anybody,

  QUERY_CONSUMER_OFFSET: consumption('Sub', 'Get'),
  UPDATE_CONSUMER_OFFSET: consumption('Sub', 'Update'),
  SEARCH_OFFSET_BY_TIMESTAMP: topic('Get'),
  GET_MAX_OFFSET: topic('Get'),
  GET_MIN_OFFSET: topic('Get'),
  GET_EARLIEST_MSG_STORETIME: topic('Get'),

  HEART_BEAT: heartbeat,
  UNREGISTER_CLIENT: leave,
  CHECK_CLIENT_CONFIG: anybody,
  GET_CONSUMER_LIST_BY_GROUP: consumerGroup('Sub', 'Get'),
  LOCK_BATCH_MQ: locks,
  UNLOCK_BATCH_MQ: locks,

  UPDATE_AND_CREATE_TOPIC: topic('Create'),
  DELETE_TOPIC_IN_BROKER: topic('Delete'),
  GET_TOPIC_CONFIG: topic('Get'),
  GET_TOPIC_STATS_INFO: topic('Get'),
  QUERY_TOPIC_CONSUME_BY_WHO: topic('Get'),
  GET_SYSTEM_TOPIC_LIST_FROM_BROKER: anybody,

  DELETE_SUBSCRIPTIONGROUP: named({ group: 'groupName' }, 'Delete'),
  GET_SUBSCRIPTIONGROUP_CONFIG: group('Get'),
  GET_CONSUME_STATS: all(consumption('Get'), lists('topicList', ';', ofTopic)),
  GET_BROKER_CONSUME_STATS: cluster('Get'),
  QUERY_TOPICS_BY_CONSUMER: group('Get'),
  QUERY_SUBSCRIPTION_BY_CONSUMER: topicAndGroup('Get'),
  QUERY_CONSUME_TIME_SPAN: topicAndGroup('Get'),
  QUERY_CORRECTION_OFFSET: all(
    lists('filterGroups', ',', ofGroup),
    named({ topic: 'topic', group: 'compareGroup' }, 'Get'),
  ),
  QUERY_CONSUME_QUEUE: consumption('Get'),
  CLONE_GROUP_OFFSET: named({ topic: 'topic', group: 'destGroup' }, 'Update'),

  GET_CONSUMER_CONNECTION_LIST: consumerGroup('Get'),
  GET_PRODUCER_CONNECTION_LIST: cluster('Get'),
  GET_ALL_PRODUCER_INFO: cluster('Get'),
  GET_CONSUMER_RUNNING_INFO: consumerGroup('Get'),
  CONSUME_MESSAGE_DIRECTLY: consumption('Sub'),
  INVOKE_BROKER_TO_RESET_OFFSET: topicAndGroup('Update'),
  INVOKE_BROKER_TO_GET_CONSUMER_STATUS: topicAndGroup('Get'),
  VIEW_BROKER_STATS_DATA: cluster('Get'),

  AUTH_CREATE_USER: cluster('Update'),
  AUTH_UPDATE_USER: cluster('Update'),
  AUTH_DELETE_USER: cluster('Update'),
  AUTH_GET_USER: cluster('Get'),
  AUTH_LIST_USER: cluster('Get'),
  AUTH_CREATE_ACL: cluster('Update'),
  AUTH_UPDATE_ACL: cluster('Update'),
  AUTH_DELETE_ACL: cluster('Update'),
  AUTH_GET_ACL: cluster('Get'),
  AUTH_LIST_ACL: cluster('Get'),

  // More than RocketMQ asks.
  UPDATE_AND_CREATE_TOPIC_LIST: ({ body }) =>
    CreateTopicListRequestBody.decode(body).topicConfigList.map(({ topicName }) => ofTopic(topicName, ['Create'])),
  UPDATE_AND_CREATE_SUBSCRIPTIONGROUP: ({ body }) => [
    ofGroup(SubscriptionGroupConfig.decode(body).groupName, ['Create']),
  ],
  UPDATE_AND_CREATE_SUBSCRIPTIONGROUP_LIST: ({ body }) =>
    SubscriptionGroupList.decode(body).groupConfigList.map(({ groupName }) => ofGroup(groupName, ['Create'])),
  UPDATE_AND_GET_GROUP_FORBIDDEN: group('Update'),
  SET_MESSAGE_REQUEST_MODE: ({ body }) => [
    ofGroup(SetMessageRequestModeRequestBody.decode(body).consumerGroup, ['Update']),
  ],
  GET_ALL_MESSAGE_REQUEST_MODE: cluster('Get'),
  GET_ALL_TOPIC_CONFIG: configs('topic', ofTopic),
  GET_ALL_SUBSCRIPTIONGROUP_CONFIG: configs('group', ofGroup),
  GET_ALL_CONSUMER_OFFSET: cluster('Get'),
  GET_ALL_DELAY_OFFSET: cluster('Get'),
  GET_BROKER_CONFIG: cluster('Get'),
  GET_BROKER_RUNTIME_INFO: cluster('Get'),
  UPDATE_BROKER_CONFIG: cluster('Update'),
  POP_ROLLBACK: cluster('Update'),
  CLEAN_EXPIRED_CONSUMEQUEUE: cluster('Update'),
  CLEAN_UNUSED_TOPIC: cluster('Update'),
  DELETE_EXPIRED_COMMITLOG: cluster('Update'),
}

const rulesByCode: ReadonlyMap<number, Rule> = new Map([
  ...byCode(rules),
  [RaftmqCode.TRANSFER_LEADERSHIP, cluster('Update')],
  [RaftmqCode.GET_TABLES_STATE, cluster('Get')],
  [RaftmqCode.ACCEPT_DOUBT, cluster('Update')],
  [RaftmqCode.GET_MEMBERS, cluster('Get')],
  [RaftmqCode.CHANGE_MEMBERS, cluster('Update')],
  [RaftmqCode.JOIN_MASTER, cluster('Update')],
  [
    RaftmqCode.SEND_TO_MANY_QUEUES,
    ({ body }) => [...new Set(decodeSendParts(body).map((part) => part.topic))].map(ofSend),
  ],
])

function byCode(byName: Readonly<Record<string, Rule | undefined>>): ReadonlyMap<number, Rule> {
  const found = new Map<number, Rule>()
  for (const [name, code] of Object.entries(RequestCode)) {
    const rule = byName[name]
    if (rule !== undefined) found.set(code, rule)
  }
  return found
}

/** What a request asks for; undefined for a code that no rule speaks of. Throws what its body or header does not hold. */
export function askedRights(call: AskingCall, clusterName: string): readonly AskedRight[] | undefined {
  return rulesByCode.get(call.code)?.(call, clusterName)
}
