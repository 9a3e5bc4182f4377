/**
 * Assigns queueOffsets on the leader. When a leader becomes ready, all entries before its no-op entry are applied, so
 * the store knows the end of every queue. From there the leader counts its own proposals. The counters are reset when
 * leadership changes or a topic is deleted.
 */
import { draftMessages, type MessagesDraft } from '../../../message/batch-draft.ts'
import { isListed, withListingOffsets } from '../../../message/logical-queues.ts'
import type { QueueStart } from '../common/queue-commands.ts'

export interface AppliedQueues {
  /** The queueOffset after the queue's last applied record, or 0 if it has none. */
  nextQueueOffset(topic: string, queueId: number): number
}

export class QueueCounters {
  /** The queueOffset of the next message in a queue that ends at `end` (`consume/recoveries.ts`). */
  continuation = (_topic: string, end: number): number => end
  readonly #applied: AppliedQueues
  readonly #next = new Map<string, number[]>()
  /** The logical queues whose last proposed message is not applied yet. */
  readonly #logical = new Map<string, number>()

  constructor(applied: AppliedQueues) {
    this.#applied = applied
  }

  /**
   * Returns the queueOffset of each record of the drafts. A record gets the next one of its queue, except that a
   * survivor keeps the one that it already has.
   */
  take(drafts: readonly MessagesDraft[]): number[] {
    const queueOffsets: number[] = []
    for (const draft of drafts) {
      if ('survivorQueueOffset' in draft && draft.survivorQueueOffset !== undefined) {
        for (let n = 0; n < draftMessages(draft); n++) queueOffsets.push(draft.survivorQueueOffset + n)
        continue
      }
      const { topic, queueId } = draft
      const queues = this.#next.getOrInsertComputed(topic, () => [])
      let next = queues[queueId] ?? this.#applied.nextQueueOffset(topic, queueId)
      // A copy keeps the numbering of its source.
      next =
        draft.originalStoreTimestampMs === undefined
          ? this.continuation(topic, next)
          : Math.max(next, draft.minQueueOffset ?? 0)
      for (const end = next + draftMessages(draft); next < end; next++) queueOffsets.push(next)
      queues[queueId] = next
    }
    return queueOffsets
  }

  /** Returns the drafts with the next queueOffsets of the logical queues that they are listed in. */
  list(drafts: readonly MessagesDraft[]): readonly MessagesDraft[] {
    if (!drafts.some(isListed)) return drafts
    return drafts.map((draft) =>
      withListingOffsets(draft, (name, atLeast) => {
        const end = this.#logical.get(name) ?? this.#applied.nextQueueOffset(name, 0)
        const next = draft.originalStoreTimestampMs === undefined ? this.continuation(name, end) : end
        const queueOffset = Math.max(atLeast, next)
        this.#logical.set(name, queueOffset + 1)
        return queueOffset
      }),
    )
  }

  /** Whether a logical queue has a message that is proposed and not applied yet. */
  isListing(name: string): boolean {
    return this.#logical.has(name)
  }

  /** Called when the messages of a logical queue before `next` are applied. */
  listed(name: string, next: number): void {
    if ((this.#logical.get(name) ?? Infinity) <= next) this.#logical.delete(name)
  }

  /** The next queueOffset of a queue, including proposed records, without assigning it. */
  peek(topic: string, queueId: number): number {
    return this.#next.get(topic)?.[queueId] ?? this.#applied.nextQueueOffset(topic, queueId)
  }

  /** Called when a command that restarts the queue is proposed. */
  restart({ topic, queueId, queueOffset }: QueueStart): void {
    const queues = this.#next.get(topic) ?? []
    queues[queueId] = queueOffset
    this.#next.set(topic, queues)
  }

  forgetTopic(topic: string): void {
    this.#next.delete(topic)
  }

  clear(): void {
    this.#next.clear()
    this.#logical.clear()
  }
}
