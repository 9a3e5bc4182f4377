/**
 * Follows one queue through RocketMQ's CommitLog, which may also hold the messages of earlier topics with the same
 * name.
 */
import { RECORD_BYTES_MIN } from '../../message/record.ts'
import type { QueueEnd } from './stock-queues.ts'

export class SourceQueue {
  readonly topic: string
  readonly queueId: number
  /** What RocketMQ's consume queue says. */
  readonly listed: QueueEnd | undefined
  /** The CommitLog offset of the first message. Earlier records belong to a deleted topic. */
  firstOffset = Infinity
  lastOffset = -1
  lastStoreMs = 0
  min = 0
  /** The queueOffset after the last message. */
  next = 0
  messages = 0
  bytes = 0
  /** The messages of earlier topics. */
  deleted = 0
  /** Records whose queueOffset is impossible. */
  misplaced = 0

  constructor(topic: string, queueId: number, listed: QueueEnd | undefined) {
    this.topic = topic
    this.queueId = queueId
    this.listed = listed
  }

  /** Returns whether the message has a place in the queue. If it leaves a gap, the messages in that are lost. */
  add(queueOffset: number, offset: number, bytes: number): boolean {
    if (this.messages > 0 && (queueOffset === 0 || queueOffset < this.min)) {
      if (queueOffset === 0) this.deleted += this.messages
      else this.misplaced += this.messages
      this.messages = 0
      this.bytes = 0
    }
    if (this.messages === 0) {
      this.firstOffset = offset
      this.min = queueOffset
    } else if (queueOffset !== this.next && !this.#isPossibleGap(queueOffset, offset)) {
      this.misplaced++
      return false
    }
    this.next = queueOffset + 1
    this.lastOffset = offset
    this.messages++
    this.bytes += bytes
    return true
  }

  #isPossibleGap(queueOffset: number, offset: number): boolean {
    const gap = queueOffset - this.next
    return gap > 0 && (queueOffset < (this.listed?.max ?? 0) || gap * RECORD_BYTES_MIN < offset - this.lastOffset)
  }
}
