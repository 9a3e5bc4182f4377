/**
 * The next queueOffset of every queue on a leader. Derived from the *end* of its log: when a leader becomes ready, every
 * entry before its own empty one is applied, so what the store knows then is the end; from there the leader counts what
 * it proposes itself. Forgotten whenever leadership or a topic ends.
 */
import { draftMessages, type MessagesDraft } from '../../message/batch-draft.ts'

export interface AppliedQueues {
  /** The queueOffset after the last applied record of the queue; 0 for a queue without any. */
  nextQueueOffset(topic: string, queueId: number): number
}

export class QueueCounters {
  readonly #applied: AppliedQueues
  readonly #next = new Map<string, number[]>()

  constructor(applied: AppliedQueues) {
    this.#applied = applied
  }

  /** Takes for each record of the drafts the next queueOffset of its queue. */
  take(drafts: readonly MessagesDraft[]): number[] {
    const queueOffsets: number[] = []
    for (const draft of drafts) {
      const { topic, queueId } = draft
      let queues = this.#next.get(topic)
      if (queues === undefined) this.#next.set(topic, (queues = []))
      let next = queues[queueId] ?? this.#applied.nextQueueOffset(topic, queueId)
      for (const end = next + draftMessages(draft); next < end; next++) queueOffsets.push(next)
      queues[queueId] = next
    }
    return queueOffsets
  }

  /** What `take` would give, without taking it: the end of the queue as this leader knows it. */
  peek(topic: string, queueId: number): number {
    return this.#next.get(topic)?.[queueId] ?? this.#applied.nextQueueOffset(topic, queueId)
  }

  forgetTopic(topic: string): void {
    this.#next.delete(topic)
  }

  clear(): void {
    this.#next.clear()
  }
}
