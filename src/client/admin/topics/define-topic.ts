/** The requests that create or change an ordinary topic, in a RaftMQ cluster or in RocketMQ brokers. */
import type { RequestOf } from '../../../domain/contracts/contract.ts'
import { definitionContracts } from '../../../domain/contracts/definitions.ts'
import {
  CLEANUP_POLICY,
  DEDUPLICATION_WINDOW,
  DELETE_RETENTION,
  FIXED_ATTRIBUTES,
  LiteAttribute,
  MESSAGE_TYPE,
  NAMESPACE,
  Perm,
  QUEUE_TYPE,
} from '../../../domain/topic-flags.ts'
import { SystemTopic } from '../../../message/topic-name.ts'
import { RequestCode } from '../../../remoting/codes.ts'
import { type BrokerGroup, leaderOf } from '../../core/topic-route.ts'
import { define } from '../base/change-clusters.ts'
import { describeClusters } from '../base/cluster.ts'
import type { AdminConnection, BrokerSelector, ClusterChange } from '../base/connection.ts'
import { configsByGroup, type GroupTopicConfig } from './topic-configs.ts'
import { limitAttributes, type TopicLimits } from './topic-limits.ts'

/** Options of {@link Admin.createTopic}. */
export interface CreateTopicOptions {
  /** The topic name. */
  readonly topic: string
  /** Number of read and write queues per broker group. Default 4. */
  readonly queues?: number | undefined
  /**
   * Number of readable queues. Default: `queues`. To shrink a topic, reduce `writeQueues` first, then `readQueues` once
   * the remaining queues are drained.
   */
  readonly readQueues?: number | undefined
  /** Number of writable queues. Default: `queues`. */
  readonly writeQueues?: number | undefined
  /** Restricts the operation to one broker group. Default: every group in `cluster`. */
  readonly broker?: string | undefined
  /** Restricts the operation to one cluster. Default: all clusters. */
  readonly cluster?: string | undefined
  /** Topic permission: read, write or both. Default `rw`. */
  readonly permission?: 'r' | 'w' | 'rw' | undefined
  /** Whether this is an ordered topic, whose write queues stay fixed while a broker group is down. Default false. */
  readonly ordered?: boolean | undefined
  /**
   * The `message.type` attribute: NORMAL, FIFO, DELAY, TRANSACTION, PRIORITY or LITE. Enforced by RocketMQ's proxy, and
   * by brokers with `enableTopicMessageTypeCheck=true`. Default: unchanged.
   */
  readonly messageType?: string | undefined
  /**
   * The `queue.type` attribute. `BatchCQ` stores each batch as one record. It cannot be changed later. Default:
   * unchanged, and `SimpleCQ` for a new topic.
   */
  readonly queueType?: 'SimpleCQ' | 'BatchCQ' | undefined
  /**
   * The `cleanup.policy` attribute. With `COMPACTION`, every message needs `keys`, and the latest one for each value of
   * `keys` never expires. It cannot be changed later. Default: unchanged, and `DELETE` for a new topic.
   */
  readonly cleanupPolicy?: 'DELETE' | 'COMPACTION' | undefined
  /**
   * For how many milliseconds a compacted topic keeps a deletion marker after it has removed the key's earlier
   * messages. RaftMQ brokers only. Default: unchanged, and one day for a new topic.
   */
  readonly deleteRetentionMs?: number | undefined
  /**
   * For this many milliseconds, up to 7 days, a message with the content and the message ID or idempotency key of an
   * earlier one is not stored again. 0 turns this off. RaftMQ brokers only. Default: unchanged, and off for a new
   * topic.
   */
  readonly deduplicationWindowMs?: number | undefined
  /**
   * For a `LITE` topic: removes a lite topic that has been idle for this long, up to 30 days. -1, the default for a new
   * topic, never does.
   */
  readonly liteExpirationMinutes?: number | undefined
  /**
   * Of the clients that set Java's `namespaceV2` or a gRPC SDK's `namespace`, only those with this one may use the
   * topic. `*` admits all. Default for a new topic: the first that uses it. RaftMQ brokers only.
   */
  readonly namespace?: string | undefined
  /**
   * Limits on age, size and backlog. One that rejects sends needs the `Update` permission on the cluster. RaftMQ
   * brokers only.
   */
  readonly limits?: TopicLimits | undefined
}

type Changes = Omit<CreateTopicOptions, 'topic'>

const permissions = { r: Perm.read, w: Perm.write, rw: Perm.read | Perm.write } as const

export const NEW_TOPIC: GroupTopicConfig = {
  readQueueNums: 4,
  writeQueueNums: 4,
  perm: permissions.rw,
  order: false,
  topicFilterType: 'SINGLE_TAG',
  topicSysFlag: 0,
  attributes: {},
}

/** In the form `+name`. */
function attributeChanges(changes: Changes): Record<string, string> {
  const values = Object.entries({
    [MESSAGE_TYPE]: changes.messageType,
    [DEDUPLICATION_WINDOW]: changes.deduplicationWindowMs,
    [LiteAttribute.expirationMinutes]: changes.liteExpirationMinutes,
    [NAMESPACE]: changes.namespace,
    [QUEUE_TYPE]: changes.queueType,
    [CLEANUP_POLICY]: changes.cleanupPolicy,
    [DELETE_RETENTION]: changes.deleteRetentionMs,
    ...limitAttributes(changes.limits),
  })
  return Object.fromEntries(
    values.flatMap(([name, value]) => (value === undefined ? [] : [[`+${name}`, String(value)]])),
  )
}

/** What `changes` omits stays as in `base`. The `attributes` of the result are changes. */
export function changedConfig(base: GroupTopicConfig, changes: Changes): GroupTopicConfig {
  const { queues, readQueues = queues, writeQueues = queues, permission } = changes
  return {
    ...base,
    readQueueNums: readQueues ?? base.readQueueNums,
    writeQueueNums: writeQueues ?? base.writeQueueNums,
    perm: permission === undefined ? base.perm : (base.perm & ~permissions.rw) | permissions[permission],
    order: changes.ordered ?? base.order,
    attributes: attributeChanges(changes),
  }
}

/** The settings in a request of `updateStaticTopic`. */
export const staticChanges = (changes: Changes) => ({
  perm: changes.permission && permissions[changes.permission],
  order: changes.ordered,
  attributes: attributeChanges(changes),
})

export interface TopicDefinition {
  readonly topic: string
  /** Its `attributes` are changes. */
  readonly config: GroupTopicConfig
  /** The groups to ask. */
  readonly groups: readonly BrokerGroup[]
  /** The other fields of the operation `defineTopic`. */
  readonly fields: Omit<RequestOf<typeof definitionContracts.defineTopic>, 'topic'>
}

/** @throws Like `applyToEach`. */
export function defineTopic(
  connection: AdminConnection,
  { topic, config, groups, fields }: TopicDefinition,
): Promise<ClusterChange> {
  return define(connection, groups, {
    contract: definitionContracts.defineTopic,
    request: { topic: { topicName: topic, ...config }, ...fields },
    async inStockGroup(group) {
      const changes = Object.entries(config.attributes)
      const hasFixed = changes.some(([key]) => FIXED_ATTRIBUTES.has(key.slice(1)))
      const [current] = hasFixed ? (await configsByGroup(connection, topic, { broker: group.brokerName })).values() : []
      const needed = neededChanges(current, config.attributes, (name) => FIXED_ATTRIBUTES.has(name))
      const attributes =
        Object.entries(needed)
          .map((pair) => pair.join('='))
          .join(',') || undefined
      const header = { topic, defaultTopic: SystemTopic.autoCreate, ...config, attributes }
      return connection.leader(group, { code: RequestCode.UPDATE_AND_CREATE_TOPIC, header })
    },
  })
}

/**
 * Leaves out the attribute changes that are already in effect. For an existing topic, brokers reject a change of the
 * queue type or cleanup policy even if the value stays the same.
 */
export function neededChanges(
  current: GroupTopicConfig | undefined,
  changes: GroupTopicConfig['attributes'],
  mayOmit: (name: string) => boolean = () => true,
): GroupTopicConfig['attributes'] {
  const isInEffect = (name: string, value: string): boolean =>
    current !== undefined && mayOmit(name) && (current.attributes[name] ?? FIXED_ATTRIBUTES.get(name)) === value
  return Object.fromEntries(Object.entries(changes).filter(([key, value]) => !isInEffect(key.slice(1), value)))
}

/** A group that is down is reached through another group of its cluster. */
export async function groupsToDefineOn(
  connection: AdminConnection,
  selector: BrokerSelector,
): Promise<readonly BrokerGroup[]> {
  const { broker, cluster } = selector
  const all = broker === undefined ? [] : await connection.brokers()
  const named = all.find(({ brokerName }) => brokerName === broker)
  if (broker === undefined || leaderOf(named) !== undefined) return connection.brokersOf(selector)
  const home = (await describeClusters(connection, cluster).catch(() => [])).find(({ groups }) =>
    groups.some(({ name, state }) => name === broker && state !== 'removed'),
  )
  const others = all.filter(({ brokerName }) => home?.groups.some(({ name }) => name === brokerName))
  return others.length > 0 ? others : connection.brokersOf(selector)
}
