/** Tracks the messages that a pull consumer has returned but not yet settled, and its pending poll. */
import type { Clock } from '../../lib/clock.ts'
import { clientErrors } from '../core/errors.ts'
import { queueKey, type MessageQueue } from '../core/message-queue.ts'
import type { ReceivedMessage } from '../core/received-message.ts'
import type { ObservedHandling } from './observed-handling.ts'
import type { QueueDelivery, QueueFeed } from './queue-feed.ts'

export interface PollBufferDeps {
  readonly feeds: () => readonly QueueFeed[]
  readonly observed: Pick<ObservedHandling, 'taken' | 'done' | 'released' | 'refused'>
  readonly clock: Clock
}

export class PollBuffer {
  readonly #feeds: () => readonly QueueFeed[]
  readonly #observed: Pick<ObservedHandling, 'taken' | 'done' | 'released' | 'refused'>
  readonly #clock: Clock
  /** Time of the last `take`. */
  #takenMs = 0
  #inFlight: QueueDelivery[] = []
  #waiting: (() => void) | undefined
  /** The index of the feed after the one that was taken from last, so that queues take turns. */
  #next = 0

  constructor({ feeds, observed, clock }: PollBufferDeps) {
    this.#feeds = feeds
    this.#observed = observed
    this.#clock = clock
  }

  /** Takes up to `max` buffered messages, in order within each queue. A counted delivery is taken alone. */
  take(max: number): QueueDelivery[] {
    const feeds = this.#feeds()
    const first = this.#next
    const taken: QueueDelivery[] = []
    for (let n = 0; n < feeds.length && taken.length < max; n++) {
      const feed = feeds[(first + n) % feeds.length]
      while (taken.length < max) {
        if (feed?.canTake !== true || (feed.isNextCounted && taken.length > 0)) break
        const delivery = feed.take()
        if (delivery === undefined) break
        this.#next = (first + n + 1) % feeds.length
        if (delivery.isCounted) return [delivery]
        taken.push(delivery)
      }
    }
    return taken
  }

  /** Records that the application receives these deliveries. */
  handOver(taken: readonly QueueDelivery[]): ReceivedMessage[] {
    this.#inFlight.push(...taken)
    this.#takenMs = this.#clock.monotonicMs()
    for (const { message, deliveries } of taken) this.#observed.taken(message, deliveries)
    return taken.map(({ message }) => message)
  }

  /** Marks all returned messages as consumed. */
  settle(): void {
    const all = this.#inFlight.splice(0)
    const nowMs = this.#clock.monotonicMs()
    const startMs = nowMs - (nowMs - this.#takenMs) / Math.max(1, all.length)
    for (const delivery of all) {
      this.#observed.done(delivery.message)
      delivery.feed.rates.consumed({ startMs, nowMs })
      delivery.feed.lastConsumeMs = nowMs
      delivery.settle()
    }
  }

  /**
   * Hands over a returned message that the application has passed to `method`. The caller must settle or release it.
   * @throws `CLIENT_STATE`
   */
  refuse(message: ReceivedMessage, method: string): QueueDelivery {
    const delivery = this.#inFlight.find((one) => one.message === message)
    if (delivery === undefined) {
      throw clientErrors.create(
        'CLIENT_STATE',
        `${method}() takes a message of the last poll, once and before commit()`,
      )
    }
    this.#inFlight = this.#inFlight.filter((one) => one !== delivery)
    this.#observed.refused(message, method)
    return delivery
  }

  /** Hands over the message at which a loop has ended, unless it is settled. The caller must settle or release it. */
  abandon(message: ReceivedMessage): QueueDelivery | undefined {
    const delivery = this.#inFlight.find((one) => one.message === message)
    if (delivery === undefined) return undefined
    this.#inFlight = this.#inFlight.filter((one) => one !== delivery)
    this.#observed.released(message)
    return delivery
  }

  /** Releases the returned messages of a queue without consuming them; used before a seek. */
  releaseQueue(queue: MessageQueue): void {
    const key = queueKey(queue)
    const isFromQueue = ({ feed }: QueueDelivery): boolean => queueKey(feed.queue) === key
    const removed = this.#inFlight.filter(isFromQueue)
    this.#inFlight = this.#inFlight.filter((delivery) => !isFromQueue(delivery))
    this.#release(removed)
  }

  /** Releases all returned messages for redelivery. */
  releaseAll(): void {
    this.#release(this.#inFlight.splice(0))
  }

  /** Resolves when messages may be available, the signal aborts or the timeout expires. */
  async wait(timeoutMs: number, signal: AbortSignal | undefined): Promise<void> {
    const wake = (): void => this.wake()
    const timer = this.#clock.after(timeoutMs, wake)
    signal?.addEventListener('abort', wake, { once: true })
    await new Promise<void>((resolve) => {
      this.#waiting = resolve
    })
    timer.cancel()
    signal?.removeEventListener('abort', wake)
  }

  wake(): void {
    const waiting = this.#waiting
    this.#waiting = undefined
    waiting?.()
  }

  #release(deliveries: readonly QueueDelivery[]): void {
    for (const delivery of deliveries) {
      this.#observed.released(delivery.message)
      delivery.release()
    }
  }
}
