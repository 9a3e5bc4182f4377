/**
 * Sends a committed transaction or a due message to the home of its key, which may have changed since the message was
 * sent. Unless the key is here, finding its home takes a round trip. The message waits for that in the group's outbox
 * to itself, where it delays no other topic, and survives an election.
 */
import { sleep } from '../../../lib/clock.ts'
import { errorCode } from '../../../lib/errors.ts'
import { liteQueueName } from '../../../message/logical-queues.ts'
import { findProperty, PropertyName } from '../../../message/properties.ts'
import type { RecordDraft } from '../../../message/record.ts'
import { promised } from '../../foundation/api/broker-api.ts'
import { intercept, type Interceptor, invoke, type ResultOf } from '../../foundation/api/operation.ts'
import { envelopesOf } from '../../messaging/outbox/envelope.ts'
import { outboxOperations } from '../../messaging/outbox/operations.ts'
import type { Outbox } from '../../messaging/outbox/outbox.ts'
import { transactionOperations } from '../../messaging/transaction/operations.ts'
import type { Home, KeyHomes } from './key-homes.ts'
import type { LiteBase } from './subscriptions.ts'

export interface KeyPlacementDeps extends LiteBase {
  readonly outbox: Outbox
}

type HandedOver = ResultOf<typeof outboxOperations.receiveHandOver>
type Ended = ResultOf<typeof transactionOperations.endTransaction>

/** Below the 3 s timeout of stock clients. */
const SHIPPING_MS = 2_000
const POLL_MS = 5

export class KeyPlacement {
  readonly #deps: KeyPlacementDeps
  readonly #homes: KeyHomes
  /** By logical queue: the other groups that have the keys of the batch that is being placed. */
  readonly #found = new Map<string, string>()

  constructor(deps: KeyPlacementDeps, homes: KeyHomes) {
    this.#deps = deps
    this.#homes = homes
    deps.messageHomes.homeOfKey = (message) => {
      const name = this.#unplacedKey(message)
      return name === undefined ? undefined : (this.#found.get(name) ?? deps.identity.brokerName)
    }
  }

  get interceptors(): Interceptor[] {
    const { identity, outbox } = this.#deps
    return [
      intercept(outboxOperations.receiveHandOver, (next) => (request, context, done) => {
        if (request.brokerName !== identity.brokerName) return next(request, context, done)
        return this.#whileLocated(request.body, () =>
          promised<HandedOver>((settle) => invoke(next, request, context, settle)),
        )
      }),
      // The producer's next message of the key must not overtake the one that it has committed.
      intercept(transactionOperations.endTransaction, (next) => (request, context, done) => {
        if (!this.#homes.isRouted(request.topic ?? '')) return next(request, context, done)
        return promised<Ended>((settle) => invoke(next, request, context, settle)).then(async (result) => {
          if (outbox.backlogOf(identity.brokerName) > 0) await this.#untilShipped()
          return result
        })
      }),
    ]
  }

  /** The logical queue of the message's key, unless that is known to belong here. */
  #unplacedKey({ topic, properties }: RecordDraft): string | undefined {
    const key = this.#homes.scope(topic) ? findProperty(properties, PropertyName.LITE_TOPIC) : undefined
    const name = key === undefined ? undefined : liteQueueName(topic, key)
    return name !== undefined && this.#homes.needsSearch(topic, name) ? name : undefined
  }

  async #whileLocated(envelopes: Buffer, place: () => Promise<HandedOver>): Promise<HandedOver> {
    const claims = envelopesOf(envelopes).flatMap(({ message }) => {
      const name = this.#unplacedKey(message)
      return name === undefined ? [] : [{ name, ...this.#homes.claim(message.topic, name) }]
    })
    try {
      await Promise.all(claims.map(({ name, search }) => this.#record(name, search)))
      return await place()
    } finally {
      for (const { name, release } of claims) {
        this.#found.delete(name)
        release()
      }
    }
  }

  /** A key whose search fails, or whose group is draining, stays unknown. Its message is then offered again. */
  async #record(name: string, search: Promise<Home | undefined> | undefined): Promise<void> {
    try {
      const home = (await search)?.brokerName
      if (home !== undefined && this.#deps.brokerGroups.namesIn('active').includes(home)) this.#found.set(name, home)
    } catch (error) {
      if (errorCode(error) !== 'BROKER_BUSY') throw error
    }
  }

  /** A message passes through this group's outbox to itself, and then through that to its home. */
  async #untilShipped(): Promise<void> {
    const { outbox, clock } = this.#deps
    const endMs = clock.monotonicMs() + SHIPPING_MS
    for (let hop = 0; hop < 2; hop++) {
      const isShipped = outbox.watchShipping()
      while (!isShipped() && clock.monotonicMs() < endMs) await sleep(clock, POLL_MS)
    }
  }
}
