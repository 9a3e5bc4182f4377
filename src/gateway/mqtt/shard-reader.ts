/**
 * One connection's position in one shard. A message whose publisher had earlier stored another in a different shard is held back
 * until the connection has passed that one, which keeps the order of each publisher.
 */
import { awaitedQueueOffset, queueOffsetOf, shardOf, startIn } from '../../broker/extensions/mqtt/positions.ts'
import type { MqttRecord } from '../../broker/extensions/mqtt/records.ts'
import type { MqttDelivery, MqttSubscription } from '../../broker/extensions/mqtt/shapes.ts'
import type { OutgoingMessage } from './codec.ts'
import type { Route, Subscriber } from './feed.ts'
import type { Shard, Shards } from './shards.ts'

export interface ReaderOwner extends Pick<Subscriber, 'hasCapacity' | 'pump' | 'fail'> {
  /** By shard. */
  readonly readers: ReadonlyMap<number, ShardReader>
  readonly shards: Pick<Shards, 'holder' | 'lastId'>
  /** Undefined if the client does not get the message. */
  deliveryOf(
    record: MqttRecord,
    subscriptions: readonly MqttSubscription[],
    reader: ShardReader,
  ): MqttDelivery | undefined
  enqueue(delivery: MqttDelivery, message: OutgoingMessage): void
}

type Order = Pick<MqttRecord, 'after' | 'storedMs'>

interface Held extends Order {
  readonly delivery: MqttDelivery
  readonly message: OutgoingMessage
}

const HELD_BYTES_MAX = 262_144
const HELD_OVERHEAD_BYTES = 512

export class ShardReader implements Subscriber {
  isLive = false
  position: number
  /** The last cursor sent to the broker, as a queue offset. */
  storedCursor: number
  heldBytes = 0
  readonly shard: Shard
  /** QoS 0 messages before this queue offset were published while the client was offline. */
  readonly connectedAt: number
  readonly #owner: ReaderOwner
  readonly #routes = new Map<string, Route>()
  readonly #held: Held[] = []
  #isClosed = false

  constructor(owner: ReaderOwner, shard: Shard, position: number, connectedAt: number) {
    this.#owner = owner
    this.shard = shard
    this.position = this.storedCursor = position
    this.connectedAt = connectedAt
  }

  get hasCapacity(): boolean {
    return !this.#isClosed && this.#owner.hasCapacity && this.heldBytes < HELD_BYTES_MAX
  }

  get routes(): Route[] {
    return [...this.#routes.values()]
  }

  /** The owner has every matching message before this queue offset. */
  get passed(): number {
    const [first] = this.#held
    if (first !== undefined) return queueOffsetOf(first.delivery.queueOffset)
    return this.isLive ? Math.max(this.position, this.shard.feed.position) : this.position
  }

  get isIdle(): boolean {
    return this.#routes.size === 0 && this.#held.length === 0
  }

  /** `end` is a recent end of the shard's queue. */
  add(subscription: MqttSubscription, end: number): void {
    const { id, feed } = this.shard
    const from = startIn(subscription, id)
    const route = { subscriber: this, subscription: id === 0 ? subscription : { ...subscription, from } }
    this.#routes.set(subscription.filter, route)
    feed.add(route, end)
  }

  /** Called before `add`. The first subscription needs nothing from before its start. */
  skipTo(subscription: MqttSubscription): void {
    if (this.#routes.size === 0) this.position = Math.max(this.position, startIn(subscription, this.shard.id))
  }

  delete(filter: string): void {
    const route = this.#routes.get(filter)
    if (route !== undefined) this.shard.feed.delete(route)
    this.#routes.delete(filter)
  }

  offer(record: MqttRecord, message: OutgoingMessage, subscriptions: readonly MqttSubscription[]): void {
    const delivery = this.#owner.deliveryOf(record, subscriptions, this)
    if (delivery === undefined) return
    if (this.#held.length === 0 && this.#awaited(record) === undefined) return this.#owner.enqueue(delivery, message)
    this.#held.push({ delivery, message, after: record.after, storedMs: record.storedMs })
    this.heldBytes += HELD_OVERHEAD_BYTES + message.bytes
  }

  /** Passes on the held messages whose turn has come, or all of them. Returns whether there were any. */
  release(isForced = false): boolean {
    let count = 0
    for (const held of this.#held) {
      const awaited = isForced ? undefined : this.#awaited(held)
      // A feed that advances over the messages of others calls nobody.
      awaited?.feed.watch(this)
      if (awaited !== undefined) break
      this.#owner.enqueue(held.delivery, held.message)
      this.heldBytes -= HELD_OVERHEAD_BYTES + held.message.bytes
      count++
    }
    if (count > 0) this.#held.splice(0, count)
    return count > 0
  }

  follow(): void {
    if (this.heldBytes <= HELD_BYTES_MAX / 2) this.shard.feed.follow(this)
  }

  pump(): void {
    this.#owner.pump()
  }

  fail(error: Error): void {
    if (!this.#isClosed) this.#owner.fail(error)
  }

  close(): void {
    this.#isClosed = true
    this.shard.feed.leave(this)
    for (const filter of this.#routes.keys()) this.delete(filter)
  }

  /** The shard in which the connection must advance before a message may be passed on. */
  #awaited({ after, storedMs }: Order): Shard | undefined {
    const { readers, shards } = this.#owner
    for (const position of after) {
      // The publisher's gateway has learned of a new shard before this one. The holder's next report will list it.
      if (shardOf(position) > shards.lastId) {
        const { holder } = shards
        if (awaitedQueueOffset(position, storedMs, { end: 0, endAtMs: holder.endAtMs }) > 0) return holder
      }
      const other = readers.get(shardOf(position))
      if (other === undefined || other === this || other.isIdle) continue
      if (other.passed < awaitedQueueOffset(position, storedMs, other.shard)) return other.shard
    }
    return undefined
  }
}
