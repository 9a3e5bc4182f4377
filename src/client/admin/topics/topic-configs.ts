/** Reads topic configuration with GET_ALL_TOPIC_CONFIG, which every RocketMQ version supports. */
import { definitionContracts, type isTopicConfig } from '../../../domain/contracts/definitions.ts'
import { CLEANUP_POLICY, DEDUPLICATION_WINDOW, MESSAGE_TYPE, QUEUE_TYPE } from '../../../domain/topic-flags.ts'
import { type TopicConfig, TopicConfigWrapper } from '../../../remoting/bodies/topic.ts'
import { RequestCode } from '../../../remoting/codes.ts'
import { checkTopicName } from '../../core/names.ts'
import { decodeResponse } from '../../core/responses.ts'
import type { Guarded } from '../../../lib/guards.ts'
import { compareText } from '../../core/message-queue.ts'
import type { BrokerGroup } from '../../core/topic-route.ts'
import { isUnsupported } from '../base/change-clusters.ts'
import type { AdminConnection, BrokerSelector } from '../base/connection.ts'

export interface TopicSettings {
  readonly readQueues: number
  readonly writeQueues: number
  /** Undefined if the topic is neither readable nor writable. */
  readonly permission: 'r' | 'w' | 'rw' | undefined
  readonly ordered: boolean
  readonly messageType: string | undefined
  readonly queueType: string
  readonly cleanupPolicy: string
  /** 0 if the topic has no deduplication window. */
  readonly deduplicationWindowMs: number
}

const { getTopicDefinition } = definitionContracts
const permissions = [undefined, 'w', 'r', 'rw'] as const

/** A topic's configuration in one broker group, as requests carry it. */
export type GroupTopicConfig = Omit<Guarded<typeof isTopicConfig>, 'topicName'>

export function settingsOf({ attributes, ...config }: GroupTopicConfig): TopicSettings {
  return {
    readQueues: config.readQueueNums,
    writeQueues: config.writeQueueNums,
    permission: permissions[(config.perm >> 1) & 3],
    ordered: config.order,
    messageType: attributes[MESSAGE_TYPE],
    queueType: attributes[QUEUE_TYPE] ?? 'SimpleCQ',
    cleanupPolicy: attributes[CLEANUP_POLICY] ?? 'DELETE',
    deduplicationWindowMs: Number(attributes[DEDUPLICATION_WINDOW] ?? 0),
  }
}

export const configOf = (
  { readQueueNums, writeQueueNums, perm, order, topicFilterType, topicSysFlag }: Omit<TopicConfig, 'attributes'>,
  attributes: Iterable<readonly [string, string]>,
): GroupTopicConfig => ({
  readQueueNums,
  writeQueueNums,
  perm,
  order,
  topicFilterType: topicFilterType === 'MULTI_TAG' ? topicFilterType : 'SINGLE_TAG',
  topicSysFlag,
  attributes: Object.fromEntries(attributes),
})

async function configIn(
  connection: AdminConnection,
  topic: string,
  group: BrokerGroup,
): Promise<GroupTopicConfig | undefined> {
  const response = await connection.leader(group, { code: RequestCode.GET_ALL_TOPIC_CONFIG, header: { topic } })
  const config = decodeResponse(TopicConfigWrapper, response.body).topicConfigTable.get(topic)
  return config && configOf(config, config.attributes)
}

/**
 * Returns the topic's configuration on each matching broker group that has it.
 * @throws `CLIENT_MESSAGE_ILLEGAL` if the topic name is invalid.
 */
export async function topicSettings(
  connection: AdminConnection,
  topic: string,
  selector: BrokerSelector,
): Promise<TopicSettings[]> {
  checkTopicName(topic)
  const groups = await connection.brokersOf(selector)
  return (await connection.fromEach(groups, (group) => configIn(connection, topic, group))).flatMap((one) =>
    one === undefined ? [] : settingsOf(one),
  )
}

/** Those of `groups` that know a cluster-wide definition of the topic, even if only groups that are down have it. */
export async function groupsThatDefine(
  connection: AdminConnection,
  groups: readonly BrokerGroup[],
  topic: string,
): Promise<BrokerGroup[]> {
  const ask = (group: BrokerGroup) => connection.call(group, getTopicDefinition, { topic }).catch(() => [])
  const definitions = await Promise.all(groups.map(ask))
  return definitions.flatMap((one, at) => (one.length > 0 ? (groups[at] ?? []) : []))
}

/**
 * The topic's configuration by broker group, before a change. A group that is down has the configuration that is
 * defined for it, so that the change does not mistake the topic for a new one.
 */
export async function configsByGroup(
  connection: AdminConnection,
  topic: string,
  selector: BrokerSelector,
): Promise<Map<string, GroupTopicConfig>> {
  checkTopicName(topic)
  const groups = await connection.brokersOf(selector)
  const outcomes = await Promise.allSettled(groups.map((group) => configIn(connection, topic, group)))
  const responding = groups.filter((_group, at) => outcomes[at]?.status === 'fulfilled')
  const settings = new Map<string, GroupTopicConfig>()
  const [first] = responding
  if (first !== undefined && selector.broker === undefined) {
    const defined = await connection.call(first, getTopicDefinition, { topic }).catch((error: unknown) => {
      if (isUnsupported(error)) return []
      throw error
    })
    for (const [name, config] of defined) {
      const added = Object.entries(config.attributes).filter(([key]) => key.startsWith('+'))
      const attributes = added.map(([key, value]) => [key.slice(1), value] as const)
      settings.set(name, configOf(config, attributes))
    }
  }
  for (const [at, outcome] of outcomes.entries()) {
    const name = groups[at]?.brokerName ?? ''
    if (outcome.status === 'fulfilled') {
      if (outcome.value === undefined) settings.delete(name)
      else settings.set(name, outcome.value)
    } else if (
      first === undefined ||
      (!settings.has(name) && (await connection.route(topic))?.brokers.has(name) === true)
    ) {
      throw outcome.reason
    }
  }
  return new Map([...settings].sort(([a], [b]) => compareText(a, b)))
}
