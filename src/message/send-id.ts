/**
 * Send ids make retries idempotent (client sessions, Raft thesis §6.3). An id is the text
 * `producerId:sequence:firstPending`:
 * - `producerId` is unique to one sender and one broker group. Each user has its own namespace.
 * - `sequence` numbers the send. The parts of a multi-queue request have consecutive numbers, starting with this one.
 * - `firstPending` is the lowest sequence that the sender may still retry. The group forgets the results of earlier
 *   sends, and never stores a late copy of one.
 */
import type { Random } from '../lib/prng.ts'
import { messageErrors } from './errors.ts'

export interface SendId {
  readonly producerId: string
  readonly sequence: number
  readonly firstPending: number
}

/** The replicated table that remembers stored sends. Its command shares an entry with the records of clients. */
export const SENDS_TABLE = 'sends'

/** A new `producerId`: the time and 75 random bits. */
export function newProducerId(random: Random, nowMs: number): string {
  const part = (): string =>
    random
      .integer(0, 2 ** 25 - 1)
      .toString(36)
      .padStart(5, '0')
  return Math.floor(Math.abs(nowMs)).toString(36) + part() + part() + part()
}

const SEND_ID = /^([\w-]{1,64}):(\d{1,15}):(\d{1,15})$/

/** Throws `MESSAGE_BAD_ID`. */
export function parseSendId(text: string): SendId {
  const [, producerId, sequence, firstPending] = SEND_ID.exec(text) ?? []
  if (producerId !== undefined && Number(firstPending) <= Number(sequence)) {
    return { producerId, sequence: Number(sequence), firstPending: Number(firstPending) }
  }
  throw messageErrors.create(
    'MESSAGE_BAD_ID',
    `sendId must be producerId:sequence:firstPending with firstPending <= sequence, got ${JSON.stringify(text.slice(0, 100))}`,
  )
}

/** Numbers the sends of one sender to one broker group. */
export class SendSequence {
  readonly #producerId: string
  #next = 0
  #firstPending = 0
  /** Sequences above `#firstPending` that have ended. */
  readonly #ended = new Set<number>()

  /** `producerId` has up to 64 letters, digits, `_` and `-`, and must never be used again, even after a restart. */
  constructor(producerId: string) {
    this.#producerId = producerId
  }

  /** Returns the sequence of a new send. Call `end` exactly once for it. */
  begin(): number {
    return this.#next++
  }

  /** The send id for every attempt of a pending send. */
  idOf(sequence: number): string {
    return `${this.#producerId}:${sequence}:${this.#firstPending}`
  }

  /** The send has succeeded or failed, and will not be attempted again. */
  end(sequence: number): void {
    if (sequence !== this.#firstPending) return void this.#ended.add(sequence)
    do this.#firstPending++
    while (this.#ended.size > 0 && this.#ended.delete(this.#firstPending))
  }
}

/** The table's name as a MessagePack fixstr. */
const SENDS_TABLE_BYTES = Buffer.from([0xa0 + SENDS_TABLE.length, ...Buffer.from(SENDS_TABLE)])

/**
 * Whether an entry's command holds the receipts of sends. A command is the MessagePack array
 * `[table, op, args]`, whose header takes one byte.
 */
export const isReceipts = (command: Buffer): boolean =>
  command.subarray(1, 1 + SENDS_TABLE_BYTES.length).equals(SENDS_TABLE_BYTES)
