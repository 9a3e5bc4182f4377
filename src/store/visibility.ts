/**
 * Which messages of a queue readers see, and who serves them. A floor hides messages that the log still has, and
 * providers (`older-messages.ts`) add messages that it no longer has.
 */
import { recordOffset, recordQueueOffset, recordSysFlag } from '../message/record.ts'
import { SysFlag, takesQueueOffset } from '../message/sys-flag.ts'
import { chained, type Floors, type OlderMessages } from './older-messages.ts'
import type { ConsumeQueue } from './consumequeue/consume-queue.ts'
import { QueueView } from './consumequeue/queue-view.ts'

export class Visibility {
  floors: Floors = () => 0
  readonly #providers: OlderMessages[] = []

  add(provider: OlderMessages): void {
    this.#providers.push(provider)
  }

  /** The providers that keep messages of the topic, as one. */
  olderOf(topic: string): OlderMessages | undefined {
    let older: OlderMessages | undefined
    for (const provider of this.#providers) {
      if (provider.keeps(topic)) older = older === undefined ? provider : chained(older, provider)
    }
    return older
  }

  /** The queue's floor, or the oldest message that the log or a provider has, whichever is higher. */
  minOf({ topic, queueId, minQueueOffset: min, nextQueueOffset: next, numbering }: ConsumeQueue): number {
    const oldest = Math.min(min, this.olderOf(topic)?.minQueueOffset(topic, queueId) ?? min)
    const visible = Math.min(next, Math.max(oldest, this.floors(topic, queueId)))
    return visible > min ? numbering.afterGap(visible) : visible
  }

  viewOf(queue: ConsumeQueue): QueueView {
    const countOlder = (from: number, to: number) => this.#olderCount(queue, from, to)
    return new QueueView(this.minOf(queue), queue.nextQueueOffset, queue.numbering, countOlder)
  }

  /** Whether a record with the topic and id of `queue` belongs to it, and is at or above its floor. */
  shows(queue: ConsumeQueue, record: Buffer): boolean {
    if (recordQueueOffset(record, 0) < this.floors(queue.topic, queue.queueId)) return false
    const offset = recordOffset(record, 0)
    // A record that precedes the first message that a queue has ever had belongs to a deleted topic of the same name.
    // Records from before a restart of the queue stay visible: the queue may have moved to another group, and consumers
    // may still return them.
    const isBeforeQueue = queue.min === 0 && offset < queue.minUnitOffset && offset >= queue.restartedBefore
    return !isBeforeQueue || !takesQueueOffset(recordSysFlag(record, 0) & ~SysFlag.survivor)
  }

  /**
   * The size of the messages from `from` on that a provider serves, and the queueOffset at which the log takes over.
   */
  olderBytes(queue: ConsumeQueue, from: number): { readonly bytes: number; readonly end: number } {
    const { topic, queueId } = queue
    const older = this.olderOf(topic)
    const end = older === undefined ? from : Math.max(from, olderEnd(older, queue))
    return { bytes: end > from ? (older?.bytes?.({ topic, queueId, from, end }) ?? 0) : 0, end }
  }

  /** At most how many messages of `[from, max)` a provider serves, and the queueOffset at which its part ends. */
  #olderCount(queue: ConsumeQueue, from: number, max: number): { readonly kept: number; readonly end: number } {
    const { topic, queueId } = queue
    const older = this.olderOf(topic)
    const end = older === undefined ? from : Math.max(from, Math.min(max, olderEnd(older, queue)))
    return { kept: end > from ? (older?.count?.({ topic, queueId, from, end }) ?? Infinity) : 0, end }
  }

  /** The message that was stored at a CommitLog offset before the log start, if a provider has it. */
  async olderRecordAt(offset: number, owner: string | undefined): Promise<Buffer | undefined> {
    let record: Buffer | undefined
    for (const provider of this.#providers) record ??= await provider.recordAt(offset, owner)
    return record
  }
}

/** The queueOffset at which the log takes over from `older`. */
export function olderEnd(older: OlderMessages, queue: ConsumeQueue): number {
  const end = older.endQueueOffset?.(queue.topic, queue.queueId) ?? 0
  return Math.min(queue.nextQueueOffset, Math.max(queue.minQueueOffset, end))
}
