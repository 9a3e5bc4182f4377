/** The limits of topics, what topics hold, and purges (docs/operations/retention.md). RaftMQ brokers only. */
import * as z from 'zod/mini'
import {
  type Purged,
  retentionContracts,
  type TopicStorage as Stored,
  type UnconsumedMessages,
} from '../../../domain/contracts/retention.ts'
import type { Guarded } from '../../../lib/guards.ts'
import { LimitAttribute, STORAGE_TOPICS_MAX } from '../../../domain/topic-flags.ts'
import { boolean, integer, string } from '../../../lib/value-types.ts'
import { clientErrors } from '../../core/errors.ts'
import { compareText } from '../../core/message-queue.ts'
import { checkTopicName } from '../../core/names.ts'
import type { BrokerGroup } from '../../core/topic-route.ts'
import { type Fields, parseOptions } from '../../core/validation.ts'
import { isUnsupported } from '../base/change-clusters.ts'
import { changeGroups, changeGroupsOfTopic } from '../base/change-groups.ts'
import type { AdminConnection } from '../base/connection.ts'

/**
 * The limits of a topic, which each broker group applies to its own part. 0 removes a limit, and what is omitted stays
 * as it is.
 */
export interface TopicLimits {
  /** The maximum age of a message, from 1,000. The broker group must be able to keep messages that long. */
  readonly maxAgeMs?: number | undefined
  /** `reject` keeps unconsumed messages beyond `maxAgeMs`, and rejects sends while there are any. Default `discard`. */
  readonly agePolicy?: 'discard' | 'reject' | undefined
  /** The maximum size of the stored messages, consumed or not. */
  readonly maxBytes?: number | undefined
  /** Whether the oldest messages are discarded at `maxBytes`, or new ones rejected. Default `discard`. */
  readonly bytesPolicy?: 'discard' | 'reject' | undefined
  /** Sends are rejected if a consumer group would have more unconsumed messages than this. */
  readonly backlogMessages?: number | undefined
  /** The consumer groups whose unconsumed messages count and are protected. Empty: every group that reads the topic. */
  readonly backlogGroups?: readonly string[] | undefined
}

/** The messages of a topic that were deleted before a consumer group had consumed them. */
export interface DeletedMessages extends UnconsumedMessages {
  /** Any of `age`, `bytes`, `purge`, `retention` (`fileReservedTime`) and `disk`. */
  readonly causes: readonly string[]
  /** When that last happened, in Unix milliseconds. */
  readonly lastMs: number
}

/** What a topic holds in one broker group, and its limits there. A limit that is not set is absent. */
export interface TopicStorage extends TopicLimits, Omit<Stored, keyof TopicLimits | 'deleted'> {
  /** The name of the broker group. */
  readonly broker: string
  /** The effective retention. Absent if messages do not expire. */
  readonly maxAgeMs?: number | undefined
  /** The latest first. */
  readonly deleted: readonly DeletedMessages[]
}

/** Options of {@link Admin.purgeTopic}. Without any, all messages are removed. */
export interface PurgeOptions {
  /** Removes only the messages stored before this time, in Unix milliseconds. */
  readonly beforeMs?: number | undefined
  /** Restricts the purge to one broker group. */
  readonly broker?: string | undefined
  /** Restricts the purge to one queue. Needs `broker` if several broker groups have a queue with that ID. */
  readonly queueId?: number | undefined
  /** Removes only the messages below this offset of the queue `queueId`. */
  readonly queueOffset?: number | undefined
  /** Reports what would be removed, and changes nothing. */
  readonly isDryRun?: boolean | undefined
}

/** What a purge has removed in one broker group. */
export interface PurgeResult extends Guarded<typeof Purged> {
  /** The name of the broker group. */
  readonly broker: string
}

const purgeSchema = z.strictObject({
  beforeMs: z.optional(integer(0)),
  broker: z.optional(string),
  queueId: z.optional(integer(0)),
  queueOffset: z.optional(integer(0)),
  isDryRun: z.optional(boolean),
} satisfies Fields<PurgeOptions>)

/** The values of topic attributes, undefined for those that stay as they are. */
export const limitAttributes = (limits: TopicLimits = {}): Record<string, string | number | undefined> => ({
  // Clear `reserve.time` whenever the maximum age is changed. Otherwise an earlier value would take effect again when
  // the maximum age is removed.
  [LimitAttribute.reserveTime]: limits.maxAgeMs === undefined ? undefined : -1,
  [LimitAttribute.maxAgeMs]: limits.maxAgeMs,
  [LimitAttribute.agePolicy]: limits.agePolicy,
  [LimitAttribute.maxBytes]: limits.maxBytes,
  [LimitAttribute.bytesPolicy]: limits.bytesPolicy,
  [LimitAttribute.backlogMessages]: limits.backlogMessages,
  [LimitAttribute.backlogGroups]: limits.backlogGroups?.join(':'),
})

/** Both requests may read a record of every queue, from a disk or a remote store. */
const PATIENT = { timeoutMs: 30_000 }

/** By broker group and then topic. Stock broker groups are left out. */
export async function topicStorage(
  connection: AdminConnection,
  groups: readonly BrokerGroup[],
  all: readonly string[],
): Promise<TopicStorage[]> {
  const inGroup = async (group: BrokerGroup): Promise<TopicStorage[]> => {
    const rows: TopicStorage[] = []
    try {
      for (let at = 0; at < all.length; at += STORAGE_TOPICS_MAX) {
        const topics = all.slice(at, at + STORAGE_TOPICS_MAX)
        const stored = await connection.call(group, retentionContracts.getTopicStorage, { topics }, PATIENT)
        rows.push(...stored.map((row) => ({ broker: group.brokerName, ...row })))
      }
    } catch (error) {
      if (!isUnsupported(error)) throw error
    }
    return rows
  }
  const sorted = groups.toSorted((a, b) => compareText(a.brokerName, b.brokerName))
  return (await connection.fromEach(sorted, inGroup, true)).flat()
}

export async function purgeTopic(
  connection: AdminConnection,
  topic: string,
  options: PurgeOptions,
): Promise<PurgeResult[]> {
  checkTopicName(topic)
  const { broker, ...request } = parseOptions(purgeSchema, options, 'purgeTopic')
  const route = await connection.requireRoute(topic)
  const isQueue = request.queueId !== undefined
  if (isQueue && broker === undefined && route.isStatic !== true && route.brokers.size > 1) {
    const names = [...route.brokers.keys()].sort().join(', ')
    throw clientErrors.create(
      'CLIENT_OPTION',
      `${names} each have a queue ${request.queueId} of ${topic}; select a broker group`,
    )
  }
  const purge = (group: BrokerGroup) =>
    connection.call(group, retentionContracts.purgeTopic, { topic, ...request }, PATIENT)
  // The route may be behind a move, so every group is asked for a static queue, and its home purges it.
  const everywhere = broker === undefined || (isQueue && route.isStatic === true)
  const results = await (everywhere
    ? changeGroupsOfTopic(connection, topic, purge)
    : changeGroups(connection, { broker }, purge))
  return results
    .map(({ broker: name, result }) => ({ broker: name, ...result }))
    .sort((a, b) => (a.broker < b.broker ? -1 : 1))
}
