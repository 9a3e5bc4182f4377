/**
 * The messages of a topic that are not in its queues, or not settled there, and how a promotion takes them from a
 * source.
 */
import type { QueueRows } from '../../../domain/contracts/queue-rows.ts'
import { chunksOf } from '../../../lib/chunks.ts'
import { findProperty, PropertyName } from '../../../message/properties.ts'
import { realDestination } from '../../../message/real-destination.ts'
import { decodeRecord, type RecordDraft, type StoredMessage } from '../../../message/record.ts'
import type { TopicConfig } from '../../foundation/metadata/topics.ts'
import { mirrorOperations } from './operations.ts'
import type { MirrorSession } from './session.ts'
import type { SourceOffsets } from './source.ts'
import { poppedTopicOf, subscribedTopicOf } from '../../../message/pop-retries.ts'
import { isRetryOf } from '../../messaging/consume/retry-topics.ts'

export type Pending =
  /** `message` is a delayed or timer message as it is stored. */
  | { readonly message: StoredMessage; readonly dueMs: number }
  /** A half message. */
  | { readonly message: StoredMessage; readonly dueMs?: undefined }
  | { readonly queue: QueueRows }

/** What differs between a stock source and a RaftMQ one. */
export interface Handover {
  /**
   * Whether the source goes on delivering while it is fenced, so that a pending message may also have reached the copy.
   */
  readonly keepsDelivering: boolean
  /** What cannot be transferred. */
  obstacles(): Promise<string[]>
  /** Rejects if the source would refuse `fence`. It changes nothing. */
  checkFence(configs: readonly TopicConfig[]): Promise<void>
  /** Does whatever can be done before the fence. */
  prepare(): Promise<void>
  /** Once it has resolved, the source acknowledges no message for these topics. */
  fence(configs: readonly TopicConfig[]): Promise<void>
  unfence(configs: readonly TopicConfig[]): Promise<void>
  /**
   * The pending messages and POP state. Read the consumer offsets first, then these, and copy the queues last. A
   * message that changes state meanwhile moves to something that is read later, so none is missed.
   */
  pending(offsets: SourceOffsets): AsyncIterable<Pending>
  /** Like `pending`, without a fence, so the messages keep moving. Undefined if the source's version cannot do that. */
  preview(offsets: SourceOffsets): AsyncIterable<Pending> | undefined
}

/** Whether a delayed, timer or half message is for the consumers of a selected topic. */
export function isDestinedFor(isSelected: (topic: string) => boolean, message: RecordDraft): boolean {
  const destination = realDestination(message)
  const topic = destination && subscribedTopicOf({ topic: destination.topic, properties: message.properties })
  return topic !== undefined && isSelected(topic)
}

/**
 * The topic for which `group` gets a message of one of its retry topics. Undefined if that is another group's, or names
 * no topic.
 */
export function retriedTopicOf(
  groups: { has(group: string): boolean },
  group: string,
  message: RecordDraft,
): string | undefined {
  const popped = poppedTopicOf(message.topic, group)
  // Older RocketMQ brokers mark a POP retry with its time only.
  const has = (name: string): boolean => findProperty(message.properties, name) !== undefined
  if (popped !== undefined && has(PropertyName.FIRST_POP_TIME) && !has(PropertyName.ORIGIN_GROUP)) return popped
  return isRetryOf(groups, group, message) ? (popped ?? subscribedTopicOf(message)) : undefined
}

/** A RaftMQ source. `fenced-source.ts` is its other side. */
export function raftmqHandover(session: MirrorSession, canPreview: boolean): Handover {
  const { source } = session
  const { id, name } = session.mirror
  async function fence(configs: readonly TopicConfig[], options: { readonly isDryRun?: true } = {}): Promise<void> {
    for (const chunk of chunksOf(configs, 500)) {
      const topics = chunk.map(({ topicName }) => topicName)
      await source.call(mirrorOperations.fenceTopics, { id, name, topics, ...options })
    }
  }
  async function* read(unfenced: readonly string[] | undefined): AsyncGenerator<Pending> {
    let cursor: string | undefined
    do {
      const page = await source.call(mirrorOperations.readFencedPending, { id, cursor, unfenced })
      for (const { record, dueMs, queue } of page.items) {
        if (queue !== undefined) yield { queue }
        if (record === undefined) continue
        const message = decodeRecord(Buffer.from(record, 'base64'), 0)
        yield dueMs === undefined ? { message } : { message, dueMs }
      }
      ;({ cursor } = page)
    } while (cursor !== undefined)
  }
  return {
    keepsDelivering: false,
    obstacles: () => Promise.resolve([]),
    prepare: () => Promise.resolve(),
    checkFence: (configs) => fence(configs, { isDryRun: true }),
    fence,
    async unfence() {
      // Check for a fence first. The promotion may have failed for lack of permission to set one, and lifting it needs
      // the same permission.
      if ((await source.call(mirrorOperations.describeMirrorSource, {})).fenceIds.includes(id)) {
        await source.call(mirrorOperations.unfenceTopics, { id, name })
      }
    },
    pending: () => read(undefined),
    preview: () => (canPreview ? read(session.mirror.topics) : undefined),
  }
}
