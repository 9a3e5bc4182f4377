/** What a pull consumer gave out and did not yet count as consumed, and who waits for more. */
import type { Clock } from '../../lib/clock.ts'
import { queueKey } from '../core/message-queue.ts'
import type { MessageQueue } from '../core/message-queue.ts'
import type { ReceivedMessage } from '../core/received-message.ts'
import type { ObservedHandling } from '../producer/observed-handling.ts'
import type { QueueDelivery } from './queue-delivery.ts'
import type { QueueFeed } from './queue-feed.ts'

export interface PollBufferDeps {
  readonly feeds: () => readonly QueueFeed[]
  readonly observed: Pick<ObservedHandling, 'taken' | 'done' | 'givenBack'>
  readonly clock: Clock
}

export class PollBuffer {
  readonly #feeds: () => readonly QueueFeed[]
  readonly #observed: Pick<ObservedHandling, 'taken' | 'done' | 'givenBack'>
  readonly #clock: Clock
  /** When the program got what it has in hand. */
  #takenMs = 0
  #inHand: QueueDelivery[] = []
  #waiting: (() => void) | undefined
  /** The feed that comes first next time: none is served before another for ever. */
  #turn = 0

  constructor({ feeds, observed, clock }: PollBufferDeps) {
    this.#feeds = feeds
    this.#observed = observed
    this.#clock = clock
  }

  /** Up to `max` messages that are here, in order within each queue. */
  take(max: number): ReceivedMessage[] {
    const feeds = this.#feeds()
    const first = this.#turn++
    const taken: QueueDelivery[] = []
    for (let n = 0; n < feeds.length && taken.length < max; n++) {
      const feed = feeds[(first + n) % feeds.length]
      while (taken.length < max) {
        const delivery = feed?.mayTake === true ? feed.take() : undefined
        if (delivery === undefined) break
        taken.push(delivery)
      }
    }
    this.#inHand.push(...taken)
    this.#takenMs = this.#clock.monotonicMs()
    for (const { message, deliveries } of taken) this.#observed.taken(message, deliveries)
    return taken.map(({ message }) => message)
  }

  /** What was given counts as consumed. */
  settle(): void {
    const all = this.#inHand.splice(0)
    const nowMs = this.#clock.monotonicMs()
    const startMs = nowMs - (nowMs - this.#takenMs) / Math.max(1, all.length)
    for (const delivery of all) {
      this.#observed.done(delivery.message)
      delivery.feed.rates.consumed({ startMs, nowMs })
      delivery.feed.lastConsumeMs = nowMs
      delivery.settle()
    }
  }

  /** What was given of this queue never counts: it goes on elsewhere. */
  forget(queue: MessageQueue): void {
    const key = queueKey(queue)
    const isOf = ({ feed }: QueueDelivery): boolean => queueKey(feed.queue) === key
    const gone = this.#inHand.filter(isOf)
    this.#inHand = this.#inHand.filter((delivery) => !isOf(delivery))
    this.#release(gone)
  }

  /** What was given is given again. */
  giveBack(): void {
    this.#release(this.#inHand.splice(0))
  }

  /** Resolves when something may be taken, the signal fires, or `timeoutMs` are over. */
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
      this.#observed.givenBack(delivery.message)
      delivery.release()
    }
  }
}
