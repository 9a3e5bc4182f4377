/**
 * Counts lost and duplicated messages while a load runs. Unlike `checkHistory`, it keeps only one bit per message, plus
 * the acknowledged messages that have not been read yet. Requires one producer, and a reader that reads each queue in
 * order.
 */
import type { HistoryEvent } from '../load/history.ts'

interface Queue {
  /** The offset after the last message read. */
  readTo: number
  /** sequence → acknowledged offset. */
  readonly unread: Map<number, number>
}

export class LiveChecker {
  readonly #counts = { sent: 0, acknowledged: 0, failed: 0, verified: 0, lost: 0, duplicated: 0 }
  readonly #queues = new Map<string, Queue>()
  /** A bit set of the sequences that were read. */
  #read = new Uint8Array(1_024)

  /** Each acknowledged message ends up as either verified or lost. */
  get counts() {
    return { ...this.#counts }
  }

  /** The number of acknowledged messages that are not yet verified or lost. */
  get undecided(): number {
    return this.#counts.acknowledged - this.#counts.verified - this.#counts.lost
  }

  append(event: HistoryEvent): void {
    const counts = this.#counts
    if (event.type === 'sent') counts.sent += 1
    else if (event.type === 'failed' || event.type === 'undecided') counts.failed += 1
    else if (event.type === 'acknowledged') {
      counts.acknowledged += 1
      this.#queue(event.queue).unread.set(event.sequence, event.queueOffset)
    } else if (event.type === 'received') {
      const queue = this.#queue(event.queue)
      // A repeated delivery of the same position is not a second copy.
      if (event.queueOffset < queue.readTo) return
      queue.readTo = event.queueOffset + 1
      if (this.#wasRead(event.sequence)) counts.duplicated += 1
      else this.#markRead(event.sequence)
    }
  }

  /** Decides the messages that were read or whose position the reader has passed; with `isAtEnd`, all messages. */
  settle({ isAtEnd }: { readonly isAtEnd: boolean }): void {
    for (const { readTo, unread } of this.#queues.values()) {
      for (const [sequence, queueOffset] of unread) {
        if (this.#wasRead(sequence)) this.#counts.verified += 1
        else if (isAtEnd || queueOffset < readTo) this.#counts.lost += 1
        else continue
        unread.delete(sequence)
      }
    }
  }

  #queue(key: string): Queue {
    const queue = this.#queues.get(key) ?? { readTo: 0, unread: new Map<number, number>() }
    this.#queues.set(key, queue)
    return queue
  }

  #wasRead(sequence: number): boolean {
    return ((this.#read[sequence >>> 3] ?? 0) & (1 << (sequence & 7))) !== 0
  }

  #markRead(sequence: number): void {
    const index = sequence >>> 3
    if (index >= this.#read.length) {
      const grown = new Uint8Array(index * 2)
      grown.set(this.#read)
      this.#read = grown
    }
    this.#read[index] = (this.#read[index] ?? 0) | (1 << (sequence & 7))
  }
}
