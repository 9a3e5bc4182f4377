/**
 * Remembers the messages whose send recently had an unknown outcome. Stock clients retry such a send and report only
 * the last response, so "not stored" for the retry would be a false statement about the message.
 */
import { Buffer } from 'node:buffer'
import { crc32 } from 'node:zlib'
import { errorCode } from '../../../lib/errors.ts'
import { evictFairly } from '../../../lib/evict-oldest.ts'
import { PropertyName } from '../../../message/properties.ts'
import { outcomeUnknown } from '../../foundation/replication/proposal-outcomes.ts'
import { lastProperty } from './sent-properties.ts'

const MESSAGES_MAX = 65_536
/** Longer than the retries of any client. */
const KEPT_MS = 60_000
/** Real ids have up to 56 characters. */
const ID_LENGTH_MAX = 64

const SLOT_BITS = 19
/** The index of the latest time of all slots. */
const LATEST = 2 ** SLOT_BITS

/**
 * A Bloom filter of the ids in an `UnknownOutcomes`, which other threads can read. A slot holds the second at which it
 * expires. With `MESSAGES_MAX` ids, one in twenty others is a false hit.
 */
export class UnknownIds {
  readonly memory: SharedArrayBuffer
  readonly #slots: Uint32Array

  constructor(memory = new SharedArrayBuffer(4 * (LATEST + 1))) {
    this.memory = memory
    this.#slots = new Uint32Array(memory)
  }

  isEmpty(nowMs: number): boolean {
    return !this.#isSet(LATEST, nowMs)
  }

  /** False only if the message with these encoded properties has had no unknown outcome. */
  mayHave(properties: string, nowMs: number): boolean {
    const id = lastProperty(properties, PropertyName.UNIQ_KEY)
    return id !== undefined && slotsOf(id).every((slot) => this.#isSet(slot, nowMs))
  }

  add(id: string, untilMs: number): void {
    for (const slot of [...slotsOf(id), LATEST]) Atomics.store(this.#slots, slot, Math.ceil(untilMs / 1_000))
  }

  #isSet(slot: number, nowMs: number): boolean {
    return nowMs < 1_000 * Atomics.load(this.#slots, slot)
  }
}

function slotsOf(id: string): readonly number[] {
  const hash = crc32(id.slice(-ID_LENGTH_MAX))
  return [hash % LATEST, hash >>> (32 - SLOT_BITS)]
}

export class UnknownOutcomes {
  /** Set if other threads refuse sends. */
  sharedIds: UnknownIds | undefined
  readonly #clock: { monotonicMs(): number }
  /** By topic and message id, the time at which the message is forgotten. */
  readonly #messages = new Map<string, { readonly untilMs: number; readonly owner: string }>()
  #lastUntilMs = 0

  constructor(clock: { monotonicMs(): number }) {
    this.#clock = clock
  }

  /** True if no message is remembered, so that `errorFor` returns every rejection unchanged. */
  get isEmpty(): boolean {
    return this.#messages.size === 0 || this.#clock.monotonicMs() >= this.#lastUntilMs
  }

  /**
   * The error to report for a send with these encoded properties that failed with `error`. Pass the sender as `owner`
   * if the outcome can be unknown.
   */
  errorFor(topic: string, properties: string, error: Error, owner = ''): Error {
    const nowMs = this.#clock.monotonicMs()
    if (this.#messages.size > 0 && nowMs >= this.#lastUntilMs) this.#messages.clear()
    const code = errorCode(error)
    const isUnknown = code === 'BROKER_OUTCOME_UNKNOWN'
    const isRejectedRetry =
      this.#messages.size > 0 && ['BROKER_BUSY', 'BROKER_DISK_FULL', 'BROKER_TOPIC_FULL'].includes(code ?? '')
    const id = isUnknown || isRejectedRetry ? lastProperty(properties, PropertyName.UNIQ_KEY) : undefined
    if (id === undefined) return error
    const key = `${topic} ${id.slice(-ID_LENGTH_MAX)}`
    if (isUnknown) {
      this.#lastUntilMs = nowMs + KEPT_MS
      // The key is copied, because a V8 substring would keep all properties of the message in memory.
      this.#messages.set(Buffer.from(key).toString(), { untilMs: this.#lastUntilMs, owner })
      this.sharedIds?.add(id, this.#lastUntilMs)
      evictFairly(this.#messages, MESSAGES_MAX)
    } else if (nowMs < (this.#messages.get(key)?.untilMs ?? 0)) {
      return outcomeUnknown(`an earlier attempt had an unknown outcome, and this one failed: ${error.message}`)
    }
    return error
  }
}
