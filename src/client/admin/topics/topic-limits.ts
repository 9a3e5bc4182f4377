/** The limits of topics, what topics hold, and purges (docs/operations/retention.md). RaftMQ brokers only. */
import * as z from 'zod/mini'
import { arrayOf, isBoolean, isNumber, isString, literal, maybe, shape } from '../../../lib/guards.ts'
import { LIMIT_POLICIES, LimitAttribute, STORAGE_TOPICS_MAX } from '../../../domain/topic-flags.ts'
import { boolean, integer, string } from '../../../lib/value-types.ts'
import { clientErrors } from '../../core/errors.ts'
import { checkTopicName } from '../../core/names.ts'
import type { BrokerGroup } from '../../core/topic-route.ts'
import { type Fields, parseOptions } from '../../core/validation.ts'
import { isUnsupported } from '../base/change-clusters.ts'
import { changeGroups, changeGroupsOfTopic } from '../base/change-groups.ts'
import { callOperation, checkedResult } from '../base/cluster.ts'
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

/** A number of messages that a consumer group has not consumed. */
export interface UnconsumedMessages {
  /** The consumer group; empty if the topic has no consumers. */
  readonly group: string
  /** The number of messages. */
  readonly messages: number
}

/** The messages of a topic that were deleted before a consumer group had consumed them. */
export interface DeletedMessages extends UnconsumedMessages {
  /** Any of `age`, `bytes`, `purge`, `retention` (`fileReservedTime`) and `disk`. */
  readonly causes: readonly string[]
  /** When that last happened, in Unix milliseconds. */
  readonly lastMs: number
}

/** What a topic holds in one broker group, and its limits there. A limit that is not set is absent. */
export interface TopicStorage extends TopicLimits {
  /** The topic name. */
  readonly topic: string
  /** The name of the broker group. */
  readonly broker: string
  /**
   * The distance between the first and the next offsets of its queues, which in a compacted topic includes the gaps.
   */
  readonly messages: number
  /** The stored size of its messages on one node. */
  readonly bytes: number
  /** The part of `bytes` that `keeper` has. */
  readonly olderBytes: number
  /** What keeps its messages beyond the retention of the log, if anything: `tier` or `compaction`. */
  readonly keeper?: string | undefined
  /** The store time of its oldest message, in Unix milliseconds. Absent if there is none, or it cannot be read now. */
  readonly oldestMs?: number | undefined
  /** The effective retention. Absent if messages do not expire. */
  readonly maxAgeMs?: number | undefined
  /** Whether `maxAgeMs` is set for the topic, rather than for the broker group. */
  readonly hasOwnAge: boolean
  /** Whether `maxAgeMs` is the built-in age, which deletes only consumed messages. */
  readonly keepsUnconsumed?: boolean | undefined
  /** The largest protected backlog, if a limit rejects sends. */
  readonly backlog?: UnconsumedMessages | undefined
  /**
   * The delayed and transactional messages that have not reached the topic, if a limit rejects sends. They count
   * towards it.
   */
  readonly pendingMessages?: number | undefined
  /** The limit that rejects sends now, if any. */
  readonly reachedLimit?: 'age' | 'bytes' | 'backlog' | undefined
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
export interface PurgeResult {
  /** The name of the broker group. */
  readonly broker: string
  /** The number of messages. */
  readonly messages: number
  /** The number of copies that were waiting for a redelivery to POP consumers. */
  readonly retries: number
  /** How many of the messages and of those copies each consumer group had not consumed. */
  readonly unconsumed: readonly UnconsumedMessages[]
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

const ofGroup = { group: isString, messages: isNumber }
const policy = literal(...LIMIT_POLICIES)
const isStorage = arrayOf(
  shape({
    topic: isString,
    messages: isNumber,
    bytes: isNumber,
    olderBytes: isNumber,
    keeper: maybe(isString),
    oldestMs: maybe(isNumber),
    maxAgeMs: maybe(isNumber),
    hasOwnAge: isBoolean,
    keepsUnconsumed: maybe(isBoolean),
    agePolicy: policy,
    maxBytes: maybe(isNumber),
    bytesPolicy: policy,
    backlogMessages: maybe(isNumber),
    backlogGroups: maybe(arrayOf(isString)),
    backlog: maybe(shape(ofGroup)),
    pendingMessages: maybe(isNumber),
    reachedLimit: maybe(literal('age', 'bytes', 'backlog')),
    deleted: arrayOf(shape({ ...ofGroup, causes: arrayOf(isString), lastMs: isNumber })),
  }),
)
const isPurged = shape({ messages: isNumber, retries: isNumber, unconsumed: arrayOf(shape(ofGroup)) })

/** Both requests may read a record of every queue, from a disk or a remote store. */
const TIMEOUT_MS = 30_000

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
        const result = await callOperation(connection, group, 'getTopicStorage', { topics }, { timeoutMs: TIMEOUT_MS })
        for (const row of checkedResult(isStorage, 'getTopicStorage', result)) {
          rows.push({ broker: group.brokerName, ...row })
        }
      }
    } catch (error) {
      if (!isUnsupported(error)) throw error
    }
    return rows
  }
  return (
    await connection.fromEach(
      groups.toSorted((a, b) => (a.brokerName < b.brokerName ? -1 : 1)),
      inGroup,
      true,
    )
  ).flat()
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
  const purge = async (group: BrokerGroup) => {
    const result = await callOperation(
      connection,
      group,
      'purgeTopic',
      { topic, ...request },
      { timeoutMs: TIMEOUT_MS },
    )
    return checkedResult(isPurged, 'purgeTopic', result)
  }
  // The route may be behind a move, so every group is asked for a static queue, and its home purges it.
  const everywhere = broker === undefined || (isQueue && route.isStatic === true)
  const results = await (everywhere
    ? changeGroupsOfTopic(connection, topic, purge)
    : changeGroups(connection, { broker }, purge))
  return results
    .map(({ broker: name, result }) => ({ broker: name, ...result }))
    .sort((a, b) => (a.broker < b.broker ? -1 : 1))
}
