/** Gives a consumer's messages to its program: to a handler, or one by one to a loop. */
import { clientErrors } from '../core/errors.ts'
import type { ReceivedMessage } from '../core/received-message.ts'
import type { ObservedHandling } from '../producer/observed-handling.ts'
import type { Dispatcher } from './dispatcher.ts'
import type { Delivery } from '../core/feed.ts'
import type { MessageHandler } from './message-context.ts'

export class MessageOutlet {
  readonly #dispatcher: Dispatcher
  readonly #observed: ObservedHandling
  #use: 'none' | 'handler' | 'iteration' = 'none'

  constructor(dispatcher: Dispatcher, observed: ObservedHandling) {
    this.#dispatcher = dispatcher
    this.#observed = observed
  }

  /** All messages are `handler`'s from now on. Errors: `CLIENT_STATE`. */
  async handleBy(handler: MessageHandler): Promise<void> {
    this.#claim('handler')
    await this.#observed.start()
    this.#dispatcher.handleBy(this.#observed.of(handler))
  }

  /** `begin` is called before each message. Errors: `CLIENT_STATE`. */
  iterate(begin: () => Promise<void>): AsyncIterator<ReceivedMessage, undefined> {
    this.#claim('iteration')
    let inHand: Delivery | undefined
    let isLeft = false
    const settle = (): void => {
      const delivery = inHand
      inHand = undefined
      if (delivery === undefined) return
      this.#observed.done(delivery.message)
      delivery.handled(false)
      this.#dispatcher.offer(delivery.feed)
    }
    return {
      next: async () => {
        settle()
        if (!isLeft) await begin()
        const next = isLeft ? undefined : await this.#dispatcher.next()
        // Left while it waited, as by who waits for so long and no longer: in nobody's hand it would not come again.
        if (isLeft) next?.release()
        else inHand = next
        if (inHand === undefined) return { done: true, value: undefined }
        const { message, deliveries } = inHand
        this.#observed.taken(message, deliveries)
        return { done: false, value: message }
      },
      return: async () => {
        if (!isLeft) this.#dispatcher.waitNoMore()
        isLeft = true
        const delivery = inHand
        inHand = undefined
        this.#use = 'none'
        if (delivery !== undefined) {
          this.#observed.givenBack(delivery.message)
          await this.#dispatcher.abandoned(delivery)
        }
        return { done: true, value: undefined }
      },
    }
  }

  #claim(use: 'handler' | 'iteration'): void {
    if (this.#use !== 'none') {
      throw clientErrors.create('CLIENT_STATE', `this consumer’s messages already go to a ${this.#use}`)
    }
    this.#use = use
  }
}
