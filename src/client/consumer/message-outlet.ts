/** Delivers a consumer's messages to the application, through either a handler or an async iterator. */
import { clientErrors } from '../core/errors.ts'
import type { Delivery } from '../core/feed.ts'
import type { ReceivedMessage } from '../core/received-message.ts'
import { type BatchHandler, type BatchRun, callBatchHandler } from './batch-handling.ts'
import type { ObservedHandling } from './observed-handling.ts'
import type { HandlerScheduler } from './handler-scheduler.ts'
import type { MessageHandler } from './message-context.ts'

export class MessageOutlet {
  readonly #scheduler: HandlerScheduler
  readonly #observed: ObservedHandling
  #mode: 'none' | 'handler' | 'iteration' = 'none'

  constructor(scheduler: HandlerScheduler, observed: ObservedHandling) {
    this.#scheduler = scheduler
    this.#observed = observed
  }

  /**
   * Starts delivering to `handler`.
   * @throws `CLIENT_STATE` if a handler or iterator is already active.
   */
  async setHandler(handler: MessageHandler): Promise<void> {
    this.#claim('handler')
    await this.#observed.start()
    this.#scheduler.setHandler(this.#observed.wrap(handler))
  }

  /** Like `setHandler`, for batches of up to `maxMessages`. */
  async setBatchHandler(handler: BatchHandler, maxMessages: number): Promise<void> {
    this.#claim('handler')
    await this.#observed.start()
    this.#scheduler.setHandler({ maxMessages, call: (run: BatchRun) => callBatchHandler(handler, run, this.#observed) })
  }

  /**
   * Creates an iterator that awaits `begin` before each message.
   * @throws `CLIENT_STATE` if a handler or iterator is already active.
   */
  iterate(begin: () => Promise<void>): AsyncIterator<ReceivedMessage, undefined> {
    this.#claim('iteration')
    let current: Delivery | undefined
    let isClosed = false
    const settle = (): void => {
      const delivery = current
      current = undefined
      if (delivery === undefined) return
      this.#observed.done(delivery.message)
      delivery.handled(false)
      this.#scheduler.offer(delivery.feed)
    }
    return {
      next: async () => {
        settle()
        if (!isClosed) await begin()
        const next = isClosed ? undefined : await this.#scheduler.next()
        // The iterator was closed while waiting, for example by a timeout. Release the message so that it is
        // redelivered.
        if (isClosed) next?.release()
        else current = next
        if (current === undefined) return { done: true, value: undefined }
        const { message, deliveries } = current
        this.#observed.taken(message, deliveries)
        return { done: false, value: message }
      },
      return: async () => {
        if (!isClosed) this.#scheduler.cancelNext()
        isClosed = true
        const delivery = current
        current = undefined
        this.#mode = 'none'
        if (delivery !== undefined) {
          this.#observed.released(delivery.message)
          await this.#scheduler.abandoned(delivery)
        }
        return { done: true, value: undefined }
      },
    }
  }

  #claim(mode: 'handler' | 'iteration'): void {
    if (this.#mode !== 'none') {
      throw clientErrors.create('CLIENT_STATE', `the consumer already has an active ${this.#mode}`)
    }
    this.#mode = mode
  }
}
