/** A link on which the client receives: a consumer or a browser. It fetches only as much as it has credit for. */
import { jmsOperations } from '../../broker/extensions/jms/operations.ts'
import { compileSelector } from '../../filter/jms-selector.ts'
import { nextTurn, sleep } from '../../lib/clock.ts'
import { Perm } from '../../domain/topic-flags.ts'
import { pacedDecompress, PLAIN_BODY_BYTES_MAX } from '../../message/paced-compression.ts'
import { isCompressed } from '../../message/plain-bodies.ts'
import { isDlqTopic } from '../../message/topic-name.ts'
import type { Arrival } from '../../net/arrivals.ts'
import type { Reader } from './addresses.ts'
import { type Composite, entriesOf } from './codec.ts'
import { AmqpError, isTransient } from './errors.ts'
import { BrowserFeed, ConsumerFeed, type Feed, type Fetched } from './feeds.ts'
import type { Ending, Link, Port } from './link.ts'
import { toAmqp } from './messages.ts'
import { HOLDER } from './broker-client.ts'
import { TAKE_MAX } from '../../broker/extensions/jms/shapes.ts'

interface Supply {
  readonly feed: Feed
  isReady: boolean
  isWaiting: boolean
  /** Consecutive fetches without a message. */
  misses: number
}

const RETRY_MS = 50

export class OutgoingLink implements Link {
  readonly #port: Port
  readonly #reader: Reader
  readonly #isPresettled: boolean
  /** The client's limit; 0 for none. */
  readonly #maxMessageBytes: number
  /** By broker group, in the order of their turns. */
  readonly #supplies = new Map<string, Supply>()
  /** Fetched and not sent yet, last first. */
  #fetched: Fetched[] = []
  #openedMs = 0
  /** A detach answers the attach, so it was sent in this term or later. */
  #openedTerm = 0
  #deliveryCount = 0
  #credit = 0
  #isDraining = false
  #isPumping = false
  #pumped: Promise<void> | undefined
  #extending: Promise<void> | undefined
  #isClosed = false

  constructor(port: Port, reader: Reader, isPresettled: boolean, maxMessageBytes: number) {
    this.#port = port
    this.#reader = reader
    this.#isPresettled = isPresettled
    this.#maxMessageBytes = maxMessageBytes
  }

  get description(): string {
    const { definition, isBrowser } = this.#reader
    const verb = isBrowser ? 'browses' : definition.kind === 'queue' ? 'consumes' : 'subscribes to'
    return `${verb} ${definition.address}${definition.kind === 'durable' ? ' (durable)' : ''}`
  }

  /** Call `close` if it fails. */
  async open(arrival: Arrival | undefined): Promise<void> {
    const { definition } = this.#reader
    compileSelector(definition.selector)
    this.#openedMs = this.#port.peer.clock.nowMs()
    const brokers = await this.#port.peer.client.brokersOf(definition.topic, Perm.read)
    const isDurable = definition.kind === 'durable'
    // A durable subscription replaces one of the same name that has another topic or selector.
    for (const broker of brokers) await this.#add(broker, undefined, isDurable ? arrival : undefined)
    this.#openedTerm = this.#port.peer.currentTerm
    if (isDurable) this.#deleteReplaced(brokers).catch(() => undefined)
  }

  start(): void {}

  onFlow(flow: Composite): void {
    if (entriesOf(flow.value(10)).has('txn-id')) {
      return this.#port.fail(new AmqpError('not-implemented', 'transactional acquisition is not supported'))
    }
    const credit = flow.uint(6)
    const unseen = (this.#deliveryCount - (flow.uint(5) ?? 0)) | 0
    if (credit !== undefined) this.#credit = Math.min(Math.max(0, credit - unseen), 2 ** 32 - 1)
    this.#isDraining = flow.flag(8)
    // A drain asks whether there are messages right now. A wait in progress cannot tell, so fetch from every supply.
    if (this.#isDraining) for (const supply of this.#supplies.values()) supply.isReady = true
    else if (flow.flag(9)) this.#port.flow(this.#deliveryCount, this.#credit, false)
    this.resume()
  }

  onTransfer(): never {
    throw new AmqpError('illegal-state', 'a receiver sent a transfer')
  }

  resume(): void {
    if (this.#isPumping) return
    this.#isPumping = true
    this.#pumped = this.#pump()
  }

  /** Follows the topic to further broker groups, and leaves those that were removed from the cluster. */
  tick(): void {
    const { client, cluster } = this.#port.peer
    if (this.#supplies.has(HOLDER)) return
    for (const broker of this.#supplies.keys()) if (client.isRemoved(broker)) this.#supplies.delete(broker)
    const route = cluster.cachedRoute(this.#reader.definition.topic)
    const added = route?.queueDatas.find(({ brokerName, perm }) => perm & Perm.read && !this.#supplies.has(brokerName))
    if (route === undefined) this.#port.peer.cluster.route(this.#reader.definition.topic).catch(() => undefined)
    if (added === undefined || this.#extending !== undefined) return
    this.#extending = client
      .findRemoved()
      .then(() => (client.isRemoved(added.brokerName) ? undefined : this.#add(added.brokerName, this.#openedMs)))
      .then(
        () => this.resume(),
        (error: unknown) => this.#port.fail(error),
      )
      .finally(() => {
        this.#extending = undefined
      })
  }

  async close(ending: Ending): Promise<void> {
    const { client, isolation, arrival } = this.#port.peer
    const { kind, name, topic } = this.#reader.definition
    this.#isClosed = true
    isolation.forget(this)
    await Promise.all([this.#pumped, this.#extending])
    this.#releaseFetched()
    await Promise.all(Array.from(this.#supplies.values(), ({ feed }) => feed.close()))
    if (kind !== 'durable' || ending !== 'closed') return
    const detach = arrival && { ...arrival, term: Math.max(arrival.term, this.#openedTerm) }
    for (const broker of this.#supplies.keys()) {
      await client.request(broker, jmsOperations.deleteSubscription, { name, topic }, detach)
    }
  }

  async #add(broker: string, sinceMs?: number, arrival?: Arrival): Promise<void> {
    const { definition, isBrowser } = this.#reader
    const feed: Feed = new (isBrowser ? BrowserFeed : ConsumerFeed)(this.#port.peer, broker, definition)
    const supply = { feed, isReady: false, isWaiting: false, misses: 0 }
    this.#supplies.set(broker, supply)
    await feed.open(sinceMs, arrival)
    supply.isReady = true
  }

  /** Deletes an earlier durable subscription with the same name, if it is to another topic in other broker groups. */
  async #deleteReplaced(brokers: readonly string[]): Promise<void> {
    const { client } = this.#port.peer
    const { name, topic } = this.#reader.definition
    for (const broker of await client.brokerNames()) {
      const found = brokers.includes(broker)
        ? undefined
        : await client.call(broker, jmsOperations.findSubscription, { name })
      if (found !== undefined && found.topic !== topic) {
        await client.call(broker, jmsOperations.deleteSubscription, { name, topic: found.topic })
      }
    }
  }

  async #pump(): Promise<void> {
    const port = this.#port
    let decompressed: { readonly of: Fetched; readonly body: Buffer | undefined } | undefined
    try {
      while (!this.#isClosed) {
        if (this.#credit === 0) this.#releaseFetched()
        if (!port.canTransfer) break
        // Suspects are not held back during a drain, because the client would take a withheld message for the end of
        // the queue.
        const isIsolated = this.#fetched.at(-1)?.isSuspect === true && !this.#isDraining && !this.#isPresettled
        if (isIsolated && !port.peer.isolation.admits(this)) break
        const next = this.#credit === 0 ? undefined : this.#fetched.at(-1)
        if (next !== undefined) {
          // The credit may be gone after the decompression, so the loop checks everything again.
          if (isCompressed(next.stored) && decompressed?.of !== next) {
            decompressed = { of: next, body: await this.#decompress(next) }
          } else {
            this.#fetched.pop()
            this.#send(next, decompressed?.body)
            decompressed = undefined
          }
          continue
        }
        decompressed = undefined
        const ready = this.#credit === 0 ? undefined : this.#nextSupply()
        if (ready !== undefined) await port.peer.inTurn(() => this.#fetch(...ready))
        else {
          if (this.#isDraining) this.#drain()
          break
        }
      }
    } catch (error) {
      port.fail(error)
    }
    this.#isPumping = false
  }

  /**
   * Chooses the supply to fetch from. A group that takes no more messages, such as a draining one, goes first, because
   * its messages are the older ones. Other groups take turns.
   */
  #nextSupply(): readonly [broker: string, supply: Supply] | undefined {
    const ready = [...this.#supplies].filter(([, { isReady }]) => isReady)
    if (ready.length < 2) return ready[0]
    const { queueDatas = [] } = this.#port.peer.cluster.cachedRoute(this.#reader.definition.topic) ?? {}
    const isClosed = (broker: string): boolean =>
      queueDatas.some(({ brokerName, perm }) => brokerName === broker && !(perm & Perm.write))
    return ready.find(([broker]) => isClosed(broker)) ?? ready[0]
  }

  #drain(): void {
    this.#deliveryCount = (this.#deliveryCount + this.#credit) >>> 0
    this.#credit = 0
    this.#isDraining = false
    this.#port.flow(this.#deliveryCount, 0, true)
  }

  async #fetch(broker: string, supply: Supply): Promise<void> {
    if (this.#isClosed || this.#credit === 0 || !this.#port.canTransfer) return
    this.#supplies.delete(broker)
    this.#supplies.set(broker, supply)
    supply.isReady = false
    let hasMore = false
    try {
      const fetched = await supply.feed.fetch(Math.min(this.#credit, TAKE_MAX), this.#isDraining)
      this.#fetched = fetched.messages.toReversed()
      this.#port.peer.hold(this.#fetched.reduce((sum, { stored }) => sum + stored.size, 0))
      hasMore = fetched.hasMore
    } catch (error) {
      if (!isTransient(error)) throw error
    }
    supply.misses = this.#fetched.length > 0 ? 0 : supply.misses + 1
    if (hasMore) supply.isReady = true
    else if (!supply.isWaiting) void this.#wait(broker, supply)
    // An empty fetch may have completed without I/O, so yield to the event loop before the next one.
    if (hasMore && supply.misses > 0) await nextTurn(this.#port.peer.clock)
  }

  async #wait(broker: string, supply: Supply): Promise<void> {
    const { clock } = this.#port.peer
    supply.isWaiting = true
    // Back off after many empty fetches: other consumers keep taking the messages, or the queue cannot be read now.
    if (supply.misses > 8) await sleep(clock, RETRY_MS)
    while (!this.#isClosed && !supply.isReady && this.#supplies.has(broker)) {
      // After a permanent error, proceed to a fetch, which reports it.
      const isWorthwhile = await supply.feed.wait().catch((error: unknown) => !isTransient(error))
      if (isWorthwhile) supply.isReady = true
      else await sleep(clock, RETRY_MS)
    }
    supply.isWaiting = false
    this.resume()
  }

  #decompress({ stored }: Fetched): Promise<Buffer | undefined> {
    const { clock, username } = this.#port.peer
    const converter = { clock, owner: username, isWanted: () => !this.#isClosed }
    return pacedDecompress(stored.body, stored.sysFlag, PLAIN_BODY_BYTES_MAX, converter)
  }

  #send({ stored, failures, isSuspect, delivery }: Fetched, plain: Buffer | undefined): void {
    const { peer } = this.#port
    peer.hold(-stored.size)
    // A body that cannot be decompressed is dead-lettered. Browsers and readers of dead letters get it as it is stored.
    if (plain === undefined && isCompressed(stored) && delivery !== undefined && !isDlqTopic(stored.topic)) {
      return void delivery.settle('reject')
    }
    const payload = toAmqp(stored, failures, peer.clock.nowMs(), plain)
    if (this.#maxMessageBytes > 0 && payload.length > this.#maxMessageBytes) {
      void delivery?.settle('release')
      throw new AmqpError(
        'link:message-size-exceeded',
        `the next message has ${payload.length} bytes; the link's max-message-size is ${this.#maxMessageBytes}`,
      )
    }
    this.#deliveryCount = (this.#deliveryCount + 1) >>> 0
    this.#credit--
    peer.counters[failures > 0 ? 'redelivered' : 'delivered']++
    this.#port.transfer(payload, this.#isPresettled ? undefined : delivery)
    if (this.#isPresettled) void delivery?.settle('accept')
    else if (isSuspect && delivery !== undefined) peer.isolation.begin(delivery)
  }

  /**
   * Returns the fetched messages that were not sent to the broker. A browser keeps them until it has credit again,
   * because its position is already past them.
   */
  #releaseFetched(): void {
    if (this.#reader.isBrowser && !this.#isClosed) return
    for (const { stored, delivery } of this.#fetched.splice(0)) {
      this.#port.peer.hold(-stored.size)
      void delivery?.settle('release')
    }
  }
}
