/**
 * Chooses how much to request in each pull of a queue. A queue has one pull in flight, so a fixed size caps the rate at
 * that size per round trip. Beside a producer in the same process, a round trip lasts as long as an event loop
 * iteration, in which the producer can send thousands of messages.
 */
import type { ResolvedGroupOptions } from './group-options.ts'

type Limits = Pick<ResolvedGroupOptions, 'pullBatch' | 'maxMessagesPerQueue' | 'maxSpanPerQueue' | 'maxBytesPerQueue'>

const INITIAL_MESSAGES = 256
const BYTES_MAX = 4 * 1024 * 1024

export class PullSize {
  readonly bytes: number
  readonly #minMessages: number
  readonly #maxMessages: number
  #messages: number

  constructor({ pullBatch, maxMessagesPerQueue, maxSpanPerQueue, maxBytesPerQueue }: Limits) {
    this.bytes = Math.min(BYTES_MAX, maxBytesPerQueue)
    this.#maxMessages = Math.min(pullBatch, maxMessagesPerQueue, maxSpanPerQueue)
    this.#minMessages = Math.min(INITIAL_MESSAGES, this.#maxMessages)
    this.#messages = this.#minMessages
  }

  get messages(): number {
    return this.#messages
  }

  /**
   * Grows while the handlers wait for the broker, and shrinks while messages wait for the handlers.
   * @param lag messages that remain on the broker after a response.
   * @param waiting messages of earlier responses that no handler has taken.
   */
  adapt({ lag, waiting }: { readonly lag: number; readonly waiting: number }): void {
    if (waiting > 0) this.#messages = Math.max(this.#minMessages, this.#messages >> 1)
    else if (lag > 0) this.#messages = Math.min(this.#maxMessages, 2 * this.#messages)
  }
}
