/** Consumer of lite topics. */
import { RequestCode, ResponseCode } from '../../remoting/codes.ts'
import { NotifyUnsubscribeLiteRequestHeader } from '../../remoting/headers/lite.ts'
import { route } from '../../remoting/route.ts'
import { checkLiteTopic } from '../core/names.ts'
import { subscriptionOf } from '../core/subscription.ts'
import {
  offsetOptionOf,
  resolveLiteOptions,
  type LiteConsumerOptions,
  type LiteSubscribeOptions,
} from './lite-options.ts'
import { LiteSubscriptions } from './lite-subscriptions.ts'
import { PoppingConsumer } from './popping-consumer.ts'

/**
 * Consumes the lite topics of a parent topic in parallel, and the messages of each one in order.
 *
 * ```ts
 * await producer.send({ topic: 'Orders', liteTopic: 'order-17', body: 'paid' })
 *
 * const consumer = new LiteConsumer({ namesrv: '127.0.0.1:9876', group: 'billing', topic: 'Orders' })
 * await consumer.run(async (message) => { await bill(message.liteTopic, message.body) })
 * ```
 *
 * The group must be bound to the topic: `raftmq group create billing --lite Orders`. Its members then share all lite
 * topics. In a `shared` or `exclusive` group, they receive only those that they {@link subscribe} to.
 *
 * Delivery is at least once. A message whose handler fails or exceeds `invisibleMs` is retried with increasing delays,
 * and finally dead-lettered. Until then it blocks its own lite topic, and no other.
 */
export class LiteConsumer extends PoppingConsumer {
  readonly #subscriptions: LiteSubscriptions

  /** @throws `CLIENT_OPTION` if an option is invalid; `CLIENT_MESSAGE_ILLEGAL` for an invalid topic name. */
  constructor(options: LiteConsumerOptions) {
    const resolved = resolveLiteOptions(options)
    const { topic, clock } = resolved
    const unsubscribed = route({
      code: RequestCode.NOTIFY_UNSUBSCRIBE_LITE,
      request: NotifyUnsubscribeLiteRequestHeader,
      handle: ({ liteTopic }) => {
        if (this.#subscriptions.lose(liteTopic)) options.onUnsubscribed?.(liteTopic)
        return { code: ResponseCode.SUCCESS }
      },
    })
    super(resolved, new Map([[topic, subscriptionOf(topic, '*', clock.nowMs())]]), {
      routes: [unsubscribed],
      start: () => this.#subscriptions.start(),
      stop: () => this.#subscriptions.stop(),
    })
    this.#subscriptions = new LiteSubscriptions(this.core, resolved)
  }

  /** The lite topics that this consumer has subscribed to. */
  get liteTopics(): readonly string[] {
    return this.#subscriptions.names
  }

  /**
   * Subscribes to lite topics, in a `shared` or `exclusive` group. They need not have messages yet. Before the consumer
   * starts, this only records them, and `run` reports a refusal.
   * @throws `CLIENT_MESSAGE_ILLEGAL` (invalid name), `CLIENT_OPTION`, `CLIENT_CLOSED`; `CLIENT_REJECTED` above the
   * group's quota and in a wildcard group; a request error if a broker group of the topic is unavailable.
   */
  async subscribe(liteTopics: string | readonly string[], options: LiteSubscribeOptions = {}): Promise<void> {
    const offsetOption = offsetOptionOf(options)
    await this.#subscriptions.change({ action: 'PARTIAL_ADD', liteTopicSet: this.#checked(liteTopics), offsetOption })
  }

  /** Ends subscriptions. Messages that the consumer already holds are still handled. Throws like {@link subscribe}. */
  async unsubscribe(liteTopics: string | readonly string[]): Promise<void> {
    await this.#subscriptions.change({ action: 'PARTIAL_REMOVE', liteTopicSet: this.#checked(liteTopics) })
  }

  #checked(liteTopics: string | readonly string[]): string[] {
    this.checkOpen()
    const names = [liteTopics].flat()
    for (const name of names) checkLiteTopic(name)
    return names
  }
}
