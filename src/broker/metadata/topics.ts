/**
 * The topics of the group: a replicated table (RocketMQ TopicConfigManager). Changed by commands alone, so that a topic
 * whose creation was answered is there after every failover.
 */
import { Perm } from '../../lib/topic-flags.ts'
import type { RecordDraft } from '../../message/record.ts'
import { replyTopic, SystemTopic } from '../../message/topic-name.ts'
import type { Attributes } from './attributes.ts'
import { ConfigTable } from './config-table.ts'

/** Most queues a topic may have. RocketMQ has no limit; each queue costs every replica memory and files. */
export const TOPIC_QUEUES_MAX = 16_384

/** A row, in RocketMQ's own field names (TopicConfig). */
export interface TopicConfig {
  readonly topicName: string
  readonly readQueueNums: number
  readonly writeQueueNums: number
  readonly perm: number
  readonly topicFilterType: 'SINGLE_TAG' | 'MULTI_TAG'
  readonly topicSysFlag: number
  readonly order: boolean
  readonly attributes: Attributes
}

export type Topics = ConfigTable<TopicConfig>

/**
 * The table. `deleted` removes what other tables hold of a topic, within the entry that deletes it: deterministic. `row`: as the
 * topic was, if there was one; `readers`: the groups that pulled from it, as the command names them.
 */
export function createTopics(deps: {
  readonly deleted: (topic: string, row: TopicConfig | undefined, readers: readonly string[]) => void
}): Topics {
  return new ConfigTable<TopicConfig>({
    name: 'topics',
    nameOf: (row) => row.topicName,
    deleted: (topic, detail, row) => deps.deleted(topic, row, Array.isArray(detail) ? detail.map(String) : []),
  })
}

/** A topic as RocketMQ makes one when nothing else is said. */
export function topicConfig(topicName: string, given: Partial<Omit<TopicConfig, 'topicName'>> = {}): TopicConfig {
  return {
    topicName,
    readQueueNums: 16,
    writeQueueNums: 16,
    perm: Perm.read | Perm.write,
    topicFilterType: 'SINGLE_TAG',
    topicSysFlag: 0,
    order: false,
    attributes: {},
    ...given,
  }
}

export function isReadable(topic: TopicConfig): boolean {
  return (topic.perm & Perm.read) !== 0
}

export function isWritable(topic: TopicConfig): boolean {
  return (topic.perm & Perm.write) !== 0
}

/**
 * A message that waited, for its topic as it is now; undefined where that was deleted, and took what waited with it. It may have
 * waited for months: where its queue is not read any more, it goes to one that is, with all others of that queue.
 */
export function whereItIsRead(topics: Pick<Topics, 'get'>, message: RecordDraft): RecordDraft | undefined {
  const topic = topics.get(message.topic)
  if (topic === undefined) return undefined
  const { readQueueNums } = topic
  if (message.queueId < readQueueNums || readQueueNums === 0) return message
  return { ...message, queueId: message.queueId % readQueueNums }
}

export interface SystemTopicOptions {
  readonly clusterName: string
  readonly brokerName: string
  readonly autoCreateTopicEnable: boolean
  readonly defaultTopicQueueNums: number
  readonly clusterTopicEnable: boolean
  readonly brokerTopicEnable: boolean
  readonly traceTopicEnable: boolean
  readonly msgTraceTopicName: string
  readonly reviveQueueNum: number
}

/** The topics that every group begins with (RocketMQ TopicConfigManager.init): for one `form` command. */
export function systemTopics(options: SystemTopicOptions): TopicConfig[] {
  const { clusterName, brokerName } = options
  const readWrite = Perm.read | Perm.write
  const topics = [
    topicConfig(SystemTopic.selfTest, queues(1)),
    topicConfig(SystemTopic.benchmark, queues(1024)),
    topicConfig(clusterName, { perm: Perm.inherit | (options.clusterTopicEnable ? readWrite : 0) }),
    topicConfig(brokerName, { ...queues(1), perm: Perm.inherit | (options.brokerTopicEnable ? readWrite : 0) }),
    topicConfig(SystemTopic.offsetMoved, queues(1)),
    topicConfig(SystemTopic.schedule, queues(18)),
    topicConfig(replyTopic(clusterName), queues(1)),
    topicConfig(`rmq_sys_REVIVE_LOG_${clusterName}`, queues(options.reviveQueueNum)),
    topicConfig(`rmq_sys_SYNC_BROKER_MEMBER_${brokerName}`, { ...queues(1), perm: Perm.inherit }),
    topicConfig(SystemTopic.transactionHalf, queues(1)),
    topicConfig(SystemTopic.transactionOp, queues(1)),
    topicConfig(SystemTopic.timer, queues(1)),
  ]
  if (options.autoCreateTopicEnable) {
    const perm = Perm.inherit | readWrite
    topics.push(topicConfig(SystemTopic.autoCreate, { ...queues(options.defaultTopicQueueNums), perm }))
  }
  if (options.traceTopicEnable) topics.push(topicConfig(options.msgTraceTopicName, queues(1)))
  return topics
}

function queues(count: number): Pick<TopicConfig, 'readQueueNums' | 'writeQueueNums'> {
  return { readQueueNums: count, writeQueueNums: count }
}
