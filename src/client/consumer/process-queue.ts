/**
 * Buffer of the messages pulled from one queue and not yet settled. Performs no I/O.
 *
 *      committed          taken           arrived
 *         │ settled … taken │ waiting ……… │
 *     ────┴─────────────────┴─────────────┴──▶ queueOffset
 *
 * Invariant: `commitOffset` never passes an unsettled message and never decreases.
 *
 * With manual commit, handled messages are retained until they are all settled (commit) or all released (rollback).
 */
import { assert } from '../../lib/assert.ts'

export interface QueuedMessage {
  readonly queueOffset: number
  /** Size counted against `maxBytes`. */
  readonly bytes: number
}

export interface ProcessQueueLimits {
  readonly maxMessages: number
  readonly maxBytes: number
  /** Maximum number of messages, including settled ones, from the oldest unsettled message onwards. */
  readonly maxSpan: number
}

/** An in-flight message. Pass `slot` to `settle` or `release`. */
export interface Taken<M> {
  readonly message: M
  readonly slot: number
}

export class ProcessQueue<M extends QueuedMessage> {
  readonly #limits: ProcessQueueLimits
  /** Messages from slot `#firstSlot` onwards; undefined once settled. */
  #messages: (M | undefined)[] = []
  /** Index of the oldest unsettled message. All earlier elements are undefined. */
  #head = 0
  /** Index of the first message that has never been taken. */
  #next = 0
  /** Slot number of `#messages[0]`. Slot numbers are never reused. */
  #firstSlot = 0
  /** Slots released for redelivery, ascending. */
  #released: number[] = []
  #inFlight = 0
  /** Slots that are handled but not yet committed, ascending. */
  #retained: number[] = []
  #bytes = 0
  /** Start of the next pull. Every earlier message is buffered, settled or filtered out. */
  #pulledTo: number

  constructor(startOffset: number, limits: ProcessQueueLimits) {
    this.#limits = limits
    this.#pulledTo = startOffset
  }

  /** Number of waiting, in-flight and retained messages. */
  get size(): number {
    return this.waiting + this.#inFlight + this.#retained.length
  }

  /** Whether the buffer is full of retained messages, so that only a commit or rollback can unblock it. */
  get isFullOfRetained(): boolean {
    return !this.hasCapacity && this.waiting + this.#inFlight === 0
  }

  get waiting(): number {
    return this.#messages.length - this.#next + this.#released.length
  }

  get inFlight(): number {
    return this.#inFlight
  }

  get bytes(): number {
    return this.#bytes
  }

  /** The queue offset of the next pull. */
  get pulledTo(): number {
    return this.#pulledTo
  }

  /**
   * False if pulling must pause. The span limit bounds how many messages after a stuck one are redelivered following a
   * crash (RocketMQ consumeConcurrentlyMaxSpan).
   */
  get hasCapacity(): boolean {
    const { maxMessages, maxBytes, maxSpan } = this.#limits
    return this.size < maxMessages && this.#bytes < maxBytes && this.#messages.length - this.#head < maxSpan
  }

  /** The queue offset before which every message is settled. */
  get commitOffset(): number {
    return this.#messages[this.#head]?.queueOffset ?? this.#pulledTo
  }

  /** The queue offset of the next message to take, or of the next pull if no message is waiting. */
  get nextOffset(): number {
    return this.peek()?.message.queueOffset ?? this.#pulledTo
  }

  /** The range of buffered queue offsets, for diagnostics; undefined if empty. */
  get span(): { readonly first: number; readonly last: number } | undefined {
    const first = this.#messages[this.#head]
    const last = this.#messages.findLast((message) => message !== undefined)
    return first === undefined || last === undefined ? undefined : { first: first.queueOffset, last: last.queueOffset }
  }

  /** Appends the messages of one pull, in ascending order, and sets the offset of the next pull. */
  append(messages: readonly M[], nextOffset: number): void {
    let floor = this.#pulledTo
    for (const message of messages) {
      assert(message.queueOffset >= floor, 'pulled message % is before the pull offset %', message.queueOffset, floor)
      floor = message.queueOffset + 1
      this.#messages.push(message)
      this.#bytes += message.bytes
    }
    assert(nextOffset >= floor, 'next pull offset % is before the end of the pulled messages, %', nextOffset, floor)
    this.#pulledTo = nextOffset
  }

  /** What `take` would return. */
  peek(): Taken<M> | undefined {
    const slot = this.#released[0] ?? this.#firstSlot + this.#next
    const message = this.#messages[slot - this.#firstSlot]
    return message && { message, slot }
  }

  /** Takes the next message in order, or returns undefined if no message is waiting. */
  take(): Taken<M> | undefined {
    const released = this.#released.shift()
    if (released !== undefined) {
      const message = this.#messages[released - this.#firstSlot]
      assert(message !== undefined, 'released message is missing')
      this.#inFlight += 1
      return { message, slot: released }
    }
    const message = this.#messages[this.#next]
    if (message === undefined) return undefined
    const slot = this.#firstSlot + this.#next
    this.#next += 1
    this.#inFlight += 1
    return { message, slot }
  }

  /** Removes a message that was handled, sent back or skipped. */
  settle(slot: number): void {
    const at = slot - this.#firstSlot
    const message = this.#messages[at]
    assert(message !== undefined, 'slot % was settled twice', slot)
    assert(at < this.#next, 'slot % was never taken', slot)
    this.#messages[at] = undefined
    this.#inFlight -= 1
    this.#bytes -= message.bytes
    while (this.#head < this.#next && this.#messages[this.#head] === undefined) this.#head += 1
    this.#compact()
  }

  /** Returns a message to the buffer, so that `take` delivers it again. */
  release(slot: number): void {
    assert(this.#messages[slot - this.#firstSlot] !== undefined, 'slot % was released after being settled', slot)
    const at = this.#released.findIndex((other) => other > slot)
    this.#released.splice(at < 0 ? this.#released.length : at, 0, slot)
    this.#inFlight -= 1
  }

  /** Retains a handled message until the next commit or rollback. */
  retain(slot: number): void {
    this.#inFlight -= 1
    this.#retained.push(slot)
  }

  settleRetained(): void {
    const retained = this.#retained.splice(0)
    this.#inFlight += retained.length
    for (const slot of retained) this.settle(slot)
  }

  /** Returns all retained messages to the buffer. */
  releaseRetained(): void {
    const retained = this.#retained.splice(0)
    this.#inFlight += retained.length
    for (const slot of retained) this.release(slot)
  }

  #compact(): void {
    if (this.#head === this.#messages.length) {
      this.#firstSlot += this.#head
      this.#messages = []
      this.#next = 0
      this.#head = 0
    } else if (this.#head >= 256 && this.#head * 2 >= this.#messages.length) {
      this.#messages = this.#messages.slice(this.#head)
      this.#firstSlot += this.#head
      this.#next -= this.#head
      this.#head = 0
    }
  }
}
