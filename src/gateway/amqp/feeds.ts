/** The supply of one consumer link from one broker group. */
import { jmsOperations } from '../../broker/extensions/jms/operations.ts'
import type { History, Outcome, QueuePosition, SubscriptionDefinition } from '../../broker/extensions/jms/shapes.ts'
import { sleep } from '../../lib/clock.ts'
import { decodeRecord, type StoredMessage } from '../../message/record.ts'
import type { Arrival } from '../../net/arrivals.ts'
import { randomId } from './addresses.ts'
import { isTransient } from './errors.ts'
import type { Delivery, Peer } from './link.ts'
import { HOLDER } from './broker-client.ts'

export interface Fetched extends History {
  readonly stored: StoredMessage
  /** Undefined for a browsed message. */
  readonly delivery: Delivery | undefined
}

export interface Feed {
  /** A new subscription starts with the messages stored since `sinceMs`, or else at the end. */
  open(sinceMs?: number, arrival?: Arrival): Promise<void>
  /** Does not wait for messages. If `hasMore` is set, call it again without calling `wait` first. */
  fetch(maxCount: number, isDraining: boolean): Promise<{ readonly messages: Fetched[]; readonly hasMore: boolean }>
  /** Resolves with true when a fetch is worthwhile, or with false after some time. */
  wait(): Promise<boolean>
  /** Releases the messages that are not settled. */
  close(): Promise<void>
}

const WAIT_MS = 10_000
const BROWSE_POLL_MS = 500

export class ConsumerFeed implements Feed {
  readonly #peer: Peer
  readonly #broker: string
  readonly #definition: SubscriptionDefinition
  readonly #id = randomId()
  #attempt = 0
  #received = 0
  /**
   * The last settlement that returned a message to the broker. A fetch waits for it, so that later messages do not
   * overtake the returned one.
   */
  #returning: Promise<void> | undefined
  #enlisted = 0
  #unenlisted: PromiseWithResolvers<void> | undefined

  constructor(peer: Peer, broker: string, definition: SubscriptionDefinition) {
    this.#peer = peer
    this.#broker = broker
    this.#definition = definition
  }

  async open(sinceMs?: number, arrival?: Arrival): Promise<void> {
    const { client } = this.#peer
    await client.openLease(this.#broker)
    const request = { lease: client.lease, consumer: this.#id, definition: this.#definition, sinceMs }
    await client.request(this.#broker, jmsOperations.openConsumer, { waitedMs: 0, ...request }, arrival)
  }

  async fetch(maxCount: number, isDraining: boolean) {
    await this.#returning
    const attempt = ++this.#attempt
    const request = {
      consumer: this.#id,
      topic: this.#definition.topic,
      attempt,
      received: this.#received,
      maxCount,
      isDraining,
    }
    const { messages, hasMore } = await this.#peer.client.call(this.#broker, jmsOperations.takeDeliveries, request)
    const fetched = messages.map(({ record, failures, isSuspect }) => {
      const stored = decodeRecord(record, 0)
      return { stored, failures, isSuspect, delivery: this.#delivery(stored, attempt) }
    })
    if (fetched.length > 0) this.#received = attempt
    return { messages: fetched, hasMore }
  }

  wait(): Promise<boolean> {
    const request = { consumer: this.#id, topic: this.#definition.topic, received: this.#received, waitMs: WAIT_MS }
    return this.#peer.client.call(this.#broker, jmsOperations.awaitDeliveries, request)
  }

  async close(): Promise<void> {
    const { client } = this.#peer
    const close = async (): Promise<void> => {
      await client.settled(this.#broker)
      await client
        .request(this.#broker, jmsOperations.closeConsumer, { consumer: this.#id, atHolder: this.#broker === HOLDER })
        .catch((error: unknown) => {
          // If the consumer cannot be closed, abort the connection: closing its lease frees the consumer's messages.
          if (isTransient(error) && !client.isRemoved(this.#broker)) this.#peer.abort(error)
        })
    }
    if (this.#enlisted === 0) return close()
    // A transaction still holds messages of this consumer. The client may discharge it after the detach, so the
    // consumer is closed later, in the background.
    this.#unenlisted = Promise.withResolvers()
    void this.#unenlisted.promise.then(() => this.#peer.track(close()))
  }

  #delivery({ topic, queueId, queueOffset }: QueuePosition, attempt: number): Delivery {
    const broker = this.#broker
    const { kind, isShared } = this.#definition
    const settlement = (requested: Outcome) => {
      // An unshared volatile subscription never has another consumer, so a refused message would only fill its backlog.
      const isUnwanted = kind === 'volatile' && !isShared && (requested === 'refuse' || requested === 'failAndRefuse')
      return {
        consumer: this.#id,
        topic,
        queueId,
        queueOffset,
        attempt,
        outcome: isUnwanted ? 'reject' : requested,
      } as const
    }
    const settle = (outcome: Outcome): Promise<void> => {
      const stored = this.#peer.client.settle(broker, settlement(outcome))
      if (outcome !== 'accept') this.#returning = stored
      return stored
    }
    const end = async (isCommitted: boolean): Promise<void> => {
      const returned = isCommitted ? undefined : settle('fail')
      if (--this.#enlisted === 0) this.#unenlisted?.resolve()
      await returned
    }
    const enlist = (outcome: Outcome) => {
      this.#enlisted++
      return { broker, settlement: settlement(outcome), end }
    }
    return { broker, settle, enlist }
  }
}

export class BrowserFeed implements Feed {
  readonly #peer: Peer
  readonly #broker: string
  readonly #definition: SubscriptionDefinition
  #positions: readonly QueuePosition[] = []

  constructor(peer: Peer, broker: string, definition: SubscriptionDefinition) {
    this.#peer = peer
    this.#broker = broker
    this.#definition = definition
  }

  async open(): Promise<void> {
    await this.#peer.client.request(this.#broker, jmsOperations.openDestination, {
      topic: this.#definition.topic,
      toSend: false,
    })
  }

  async fetch(maxCount: number) {
    const { topic, selector } = this.#definition
    const request = { topic, selector, positions: this.#positions, maxCount }
    // Retried, because a client takes an empty result for the end of the queue.
    const { messages, hasMore, positions } = await this.#peer.client.request(
      this.#broker,
      jmsOperations.browseQueue,
      request,
    )
    this.#positions = positions
    const fetched = messages.map(({ record, failures, isSuspect }) => ({
      stored: decodeRecord(record, 0),
      failures,
      isSuspect,
      delivery: undefined,
    }))
    return { messages: fetched, hasMore }
  }

  async wait(): Promise<boolean> {
    await sleep(this.#peer.clock, BROWSE_POLL_MS)
    return true
  }

  async close(): Promise<void> {}
}
