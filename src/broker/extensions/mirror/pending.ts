/** The messages of a topic that are not in its queues, or not settled there, and how a promotion takes them from a source. */
import { findProperty, PropertyName } from '../../../message/properties.ts'
import { realDestination } from '../../../message/real-destination.ts'
import { decodeRecord, type RecordDraft, type StoredMessage } from '../../../message/record.ts'
import { isRetryTopic } from '../../../message/topic-name.ts'
import type { TopicConfig } from '../../foundation/metadata/topics.ts'
import { mirrorOperations } from './operations.ts'
import type { MirrorSession } from './session.ts'
import type { SourceOffsets } from './source.ts'
import { chunksOf, popOriginsOf, type QueueRows } from './tables.ts'

export type Pending =
  /** `message` is a delayed or timer message as it is stored. */
  | { readonly message: StoredMessage; readonly dueMs: number }
  /** A half message. */
  | { readonly message: StoredMessage; readonly dueMs?: undefined }
  | { readonly queue: QueueRows }

/** What differs between a stock source and a RaftMQ one. */
export interface Handover {
  /** Whether the source goes on delivering while it is fenced, so that a pending message may also have reached the copy. */
  readonly keepsDelivering: boolean
  /** What cannot be carried over. */
  obstacles(): Promise<string[]>
  /** Rejects if the source would refuse `fence`. It changes nothing. */
  checkFence(configs: readonly TopicConfig[]): Promise<void>
  /** Does whatever can be done before the fence. */
  prepare(): Promise<void>
  /** Once it has resolved, the source acknowledges no message for these topics. */
  fence(configs: readonly TopicConfig[]): Promise<void>
  unfence(configs: readonly TopicConfig[]): Promise<void>
  /**
   * The pending messages and POP state. Read them after `offsets` and before the last copy of the queues. Messages move in that direction,
   * so none is missed.
   */
  pending(offsets: SourceOffsets): AsyncIterable<Pending>
  /** Like `pending`, without a fence, so the messages keep moving. Undefined if the source's version cannot do that. */
  preview(offsets: SourceOffsets): AsyncIterable<Pending> | undefined
}

/** Whether consumers of a selected topic get the messages that `topic` stores with these properties. */
export function concerns(isSelected: (topic: string) => boolean, topic: string, properties: Buffer): boolean {
  if (!isRetryTopic(topic)) return isSelected(topic)
  // The name alone does not tell the retries of group `a_b` from the POP retries of group `a` in topic `b`.
  if (findProperty(properties, PropertyName.FIRST_POP_TIME) !== undefined && isPopRetryOf(isSelected, topic))
    return true
  const origin = findProperty(properties, PropertyName.RETRY_TOPIC)
  return origin !== undefined && isSelected(origin)
}

export const isPopRetryOf = (isSelected: (topic: string) => boolean, topic: string): boolean =>
  popOriginsOf(topic).some(isSelected)

/** `concerns` for a delayed, timer or half message. */
export function isDestinedFor(isSelected: (topic: string) => boolean, message: RecordDraft): boolean {
  const destination = realDestination(message)
  return destination !== undefined && concerns(isSelected, destination.topic, message.properties)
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
      // Check for a fence first. The promotion may have failed for lack of permission to set one, and lifting it needs the same permission.
      if ((await source.call(mirrorOperations.describeMirrorSource, {})).fenceIds.includes(id))
        await source.call(mirrorOperations.unfenceTopics, { id, name })
    },
    pending: () => read(undefined),
    preview: () => (canPreview ? read(session.mirror.topics) : undefined),
  }
}
