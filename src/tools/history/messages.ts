/** What a history has revealed about each message and each position, in about 60 bytes per message. */
import { GAP_STEP } from '../../domain/queue-gaps.ts'
import { present } from '../../lib/assert.ts'
import type { Period } from './allowed-losses.ts'
import { Column } from './column.ts'
import type { MessageId, Position } from './events.ts'

/** Messages are numbered from 1, in the order in which their sends started. */
export type Message = number

export const MessageFlag = {
  sent: 1,
  acknowledged: 2,
  failed: 4,
  mayBeDuplicate: 8,
  durable: 16,
  /** Acknowledged after the audit began. */
  late: 32,
  /** Has been seen at some position, or durably acknowledged there. */
  placed: 64,
  /** Returned to a reader or a consumer. */
  seen: 128,
} as const

export const PositionFlag = {
  /** Confirmed by a reader or a durable acknowledgement, so even the loss of committed entries cannot change it. */
  final: 1,
  /** Consumed or durably acknowledged before the audit, so every replica must have it. */
  required: 2,
} as const

export class Queue {
  readonly name: string
  readonly number: number
  /** By queueOffset. */
  readonly messages = new Column(Uint32Array)
  readonly flags = new Column(Uint8Array)
  /** Retention has deleted everything before it. */
  minOffset = 0
  /** Where the last gap ends that a reader or a consumer has crossed. */
  gapEnd = 0

  constructor(name: string, number: number) {
    this.name = name
    this.number = number
  }

  place(message: Message, queueOffset: number): void {
    this.messages.set(queueOffset, message)
    if (queueOffset % GAP_STEP === 0 && queueOffset > this.gapEnd && this.messages.get(queueOffset - 1) === 0) {
      this.gapEnd = queueOffset
    }
  }
}

const SEQUENCES = 2 ** 36

export class Messages {
  readonly flags = new Column(Uint8Array)
  readonly queues: Queue[] = []
  readonly #queuesByName = new Map<string, Queue>()
  /** producer → sequence → message. */
  readonly #numbers = new Map<number, Column>()
  readonly #ids = new Column(Float64Array)
  readonly #ackQueues = new Column(Uint32Array)
  readonly #ackOffsets = new Column(Float64Array)
  /** The last message that had been sent when this one was acknowledged. */
  readonly #sentBeforeAck = new Column(Uint32Array)
  readonly #sentMs = new Column(Float64Array)
  readonly #acknowledgedMs = new Column(Float64Array)
  readonly #deliveredMs = new Column(Float64Array)
  readonly #nameOf: (id: MessageId) => string
  #last: Message = 0

  constructor(nameOf: (id: MessageId) => string) {
    this.#nameOf = nameOf
  }

  get last(): Message {
    return this.#last
  }

  numberOf({ producer, sequence }: MessageId): Message {
    const numbers = this.#numbers.getOrInsertComputed(producer, () => new Column(Uint32Array))
    const known = numbers.get(sequence)
    if (known !== 0) return known
    numbers.set(sequence, ++this.#last)
    this.#ids.set(this.#last, producer * SEQUENCES + sequence)
    return this.#last
  }

  idOf(message: Message): MessageId {
    const packed = this.#ids.get(message)
    const producer = Math.floor(packed / SEQUENCES)
    return { producer, sequence: packed - producer * SEQUENCES }
  }

  nameOf(message: Message): string {
    return this.#nameOf(this.idOf(message))
  }

  queue(name: string): Queue {
    return this.#queuesByName.getOrInsertComputed(name, () => {
      const queue = new Queue(name, this.queues.length)
      this.queues.push(queue)
      return queue
    })
  }

  /** The first event of a send dates its start. */
  send(message: Message, atMs: number): void {
    if (!this.flags.has(message, MessageFlag.sent)) this.#sentMs.set(message, atMs)
    this.flags.mark(message, MessageFlag.sent)
  }

  deliver(message: Message, atMs: number): void {
    this.#deliveredMs.set(message, Math.max(atMs, this.#deliveredMs.get(message)))
  }

  /** From the start of the send until its acknowledgement. */
  sendOf(message: Message): Period {
    return { fromMs: this.#sentMs.get(message), untilMs: this.#acknowledgedMs.get(message) }
  }

  /**
   * The period in which the copies that consumers have seen were stored. It can end after the acknowledgement, because
   * a timer, a transaction or a delayed attempt stores a message later.
   */
  storageOf(message: Message): Period {
    const untilMs = Math.max(this.#acknowledgedMs.get(message), this.#deliveredMs.get(message))
    return { fromMs: this.#sentMs.get(message), untilMs }
  }

  acknowledge(message: Message, { queue, queueOffset, atMs }: Position & { readonly atMs: number }): void {
    this.send(message, atMs)
    this.#acknowledgedMs.set(message, atMs)
    this.flags.mark(message, MessageFlag.acknowledged)
    this.#ackQueues.set(message, this.queue(queue).number)
    this.#ackOffsets.set(message, queueOffset)
    this.#sentBeforeAck.set(message, this.#last)
  }

  /** The message must have been acknowledged. */
  ackOf(message: Message): { readonly queue: Queue; readonly queueOffset: number } {
    const queue = present(this.queues[this.#ackQueues.get(message)], 'an acknowledged message has a queue')
    return { queue, queueOffset: this.#ackOffsets.get(message) }
  }

  /** Whether `earlier` was acknowledged before the send of `later` started. */
  precedes(earlier: Message, later: Message): boolean {
    return this.flags.has(earlier, MessageFlag.acknowledged) && this.#sentBeforeAck.get(earlier) < later
  }

  /** Whether the acknowledged copy may have been lost, and another attempt stored later at the same position. */
  mayBeReplacement(message: Message): boolean {
    return (this.flags.get(message) & (MessageFlag.mayBeDuplicate | MessageFlag.durable)) === MessageFlag.mayBeDuplicate
  }

  /** Whether another message has been seen at the position of this acknowledged one. */
  isReplaced(message: Message): boolean {
    const { queue, queueOffset } = this.ackOf(message)
    const holder = queue.messages.get(queueOffset)
    return holder !== 0 && holder !== message
  }

  /** Whether this acknowledged message is replaced, or nobody has seen it before a gap. Only a reader can prove it. */
  seemsLost(message: Message): boolean {
    const { queue, queueOffset } = this.ackOf(message)
    return this.isReplaced(message) || (queueOffset < queue.gapEnd && !this.flags.has(message, MessageFlag.seen))
  }
}

export const positionText = ({ name }: Queue, queueOffset: number): string => `${name}:${queueOffset}`
