/** The messages of a topic that are not in its queues, or not settled there, and how a promotion takes them from a source. */
import { findProperty, PropertyName } from '../../../message/properties.ts'
import { realDestination } from '../../../message/real-destination.ts'
import { decodeRecord, type RecordDraft, type StoredMessage } from '../../../message/record.ts'
import type { TopicConfig } from '../../foundation/metadata/topics.ts'
import { type CopyEnd, mirrorOperations, type Place, type StillPending } from './operations.ts'
import type { MirrorSession } from './session.ts'
import { describeSource, type SourceOffsets } from './source.ts'
import { chunksOf, type QueueRows } from './tables.ts'
import { poppedTopicOf, subscribedTopicOf } from '../../../message/pop-retries.ts'
import { isRetryOf, type RetryTables } from '../../messaging/consume/retry-topics.ts'

export type Pending =
  /** `message` is a delayed or timer message as it is stored. */
  | { readonly message: StoredMessage; readonly dueMs: number; readonly place?: Place | undefined }
  /** A half message. */
  | { readonly message: StoredMessage; readonly dueMs?: undefined }
  | { readonly queue: QueueRows }
  /** A scheduled message of another topic, which an early copy passes over. */
  | { readonly place: Place }
  | { readonly stillPending: StillPending }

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
  /** Changes whenever a `Place` may come to mean another message or due time. Undefined if the source cannot serve an early copy. */
  version(): Promise<string | undefined>
  /** The scheduled messages after `copied`, with their places and in the order of each level. Call it after `prepare`. */
  scheduled(copied: CopyEnd): AsyncIterable<Pending>
  /** Once it has resolved, the source acknowledges no message for these topics. */
  fence(configs: readonly TopicConfig[]): Promise<void>
  unfence(configs: readonly TopicConfig[]): Promise<void>
  /**
   * The pending messages and POP state. Read them after `offsets` and before the last copy of the queues. Messages move in that direction,
   * so none is missed. If the source still has the version of `copied`, the messages before it may come as `stillPending`.
   */
  pending(offsets: SourceOffsets, copied: CopyEnd | undefined): AsyncIterable<Pending>
  /** Like `pending`, without a fence, so the messages keep moving. Undefined if the source's version cannot do that. */
  preview(offsets: SourceOffsets): AsyncIterable<Pending> | undefined
}

/** The topic whose consumers get a delayed, timer or half message. */
export function consumedTopicOf(message: RecordDraft): string | undefined {
  const destination = realDestination(message)
  return destination && subscribedTopicOf({ topic: destination.topic, properties: message.properties })
}

export function isDestinedFor(isSelected: (topic: string) => boolean, message: RecordDraft): boolean {
  const topic = consumedTopicOf(message)
  return topic !== undefined && isSelected(topic)
}

/** The topic for which `group` gets a message of one of its retry topics. Undefined if that is another group's, or names no topic. */
export function retriedTopicOf(groups: RetryTables['groups'], group: string, message: RecordDraft): string | undefined {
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
  async function* read(unfenced: readonly string[] | undefined, copied?: CopyEnd): AsyncGenerator<Pending> {
    let cursor: string | undefined
    do {
      const page = await source.call(mirrorOperations.readFencedPending, { id, cursor, unfenced, copied })
      for (const { record, dueMs, place, queue, stillPending } of page.items) {
        if (record !== undefined) {
          const message = decodeRecord(Buffer.from(record, 'base64'), 0)
          yield dueMs === undefined ? { message } : { message, dueMs, place }
        } else if (place !== undefined) yield { place }
        else if (queue !== undefined) yield { queue }
        else if (stillPending !== undefined) yield { stillPending }
      }
      ;({ cursor } = page)
    } while (cursor !== undefined)
  }
  return {
    keepsDelivering: false,
    obstacles: () => Promise.resolve([]),
    prepare: () => Promise.resolve(),
    version: async () => (await describeSource(source))?.version,
    scheduled: (copied) => read(session.mirror.topics, copied),
    checkFence: (configs) => fence(configs, { isDryRun: true }),
    fence,
    async unfence() {
      // Check for a fence first. The promotion may have failed for lack of permission to set one, and lifting it needs the same permission.
      if ((await source.call(mirrorOperations.describeMirrorSource, {})).fenceIds.includes(id))
        await source.call(mirrorOperations.unfenceTopics, { id, name })
    },
    pending: (_offsets, copied) => read(undefined, copied),
    preview: () => (canPreview ? read(session.mirror.topics) : undefined),
  }
}
