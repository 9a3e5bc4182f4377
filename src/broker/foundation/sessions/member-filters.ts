/**
 * The subscriptions of each member of one consumer group, where RocketMQ keeps only the group's latest. They are kept
 * for the members that can pass a queue to each other, which say so with `raftmqRevision` in their heartbeats.
 */
import { crc32 } from 'node:zlib'
import { covers, holdsRetries, SubscribedMessages, type TopicFilter } from '../../../filter/subscribed-messages.ts'
import type { ConsumerInfo, GroupShares, SubscriptionInfo } from '../api/shapes.ts'
import { sumOf } from '../common/budgets.ts'
import type { Budget } from '../limits/ledger.ts'
import type { Member } from './member.ts'
import { subscriptionBytes } from './subscription.ts'

/** The members that have the same subscriptions. */
export interface Peers {
  readonly subscribed: SubscribedMessages
  /** Sorted. */
  readonly clientIds: readonly string[]
}

interface Variant {
  readonly key: string
  readonly subscriptions: readonly SubscriptionInfo[]
  readonly subscribed: SubscribedMessages
  readonly owner: string
  readonly bytes: number
  connections: number
}

interface Registration {
  readonly clientId: string
  readonly revision: number
  readonly variant: Variant
}

/** A queue that its assigned member has passed to another. */
interface Passed {
  readonly topic: string
  readonly queueId: number
  readonly clientId: string
  readonly owner: string
}

interface View {
  readonly peers: readonly Peers[]
  readonly byClient: ReadonlyMap<string, Peers>
  filterIds?: ReadonlySet<string>
}

const PASSED_BYTES = 256

export class MemberFilters {
  readonly #group: string
  readonly #budget: Budget
  readonly #byConnection = new Map<string, Registration>()
  readonly #variants = new Map<string, Variant>()
  readonly #passed = new Map<string, Passed>()
  #view: View | undefined
  #version = 0
  /** How often the last member with certain subscriptions has left or changed them, while others differed. */
  departures = 0

  constructor(group: string, budget: Budget) {
    this.#group = group
    this.#budget = budget
  }

  get isMixed(): boolean {
    return this.#variants.size > 1
  }

  /** Changes with the subscriptions of a mixed group, and whenever a queue is passed. */
  get digest(): string {
    return this.isMixed ? `.${this.#version}` : ''
  }

  /** The number of clients. */
  get size(): number {
    return this.#current().byClient.size
  }

  get peers(): readonly Peers[] {
    return this.#current().peers
  }

  of(clientId: string): Peers | undefined {
    return this.#current().byClient.get(clientId)
  }

  /** Whether a member has the filter with this id, which is from `sharesOf`. */
  hasFilter(id: string): boolean {
    const view = this.#current()
    view.filterIds ??= new Set(view.peers.flatMap(({ subscribed }) => [...subscribed.filters.values()].map(idOf)))
    return view.filterIds.has(id)
  }

  /** The sorted ids of the members that subscribe to the topic. */
  subscribersOf(topic: string): string[] {
    return this.peers.flatMap(({ subscribed, clientIds }) => (subscribed.filters.has(topic) ? clientIds : [])).sort()
  }

  sharesOf(clientId: string): GroupShares {
    const own = this.of(clientId)?.subscribed.filters
    const others = this.peers
      .flatMap(({ subscribed }) => [...subscribed.filters.values()])
      .filter((filter) => !holdsRetries(filter.topic, this.#group) && !covers(own?.get(filter.topic), filter))
    return {
      members: this.peers.map(({ subscribed, clientIds }) => ({ clientIds, topics: [...subscribed.filters.keys()] })),
      otherFilters: others.map((filter) => ({ topic: filter.topic, id: idOf(filter) })),
      passedQueues: Array.from(this.#passed.values(), ({ owner: _owner, ...passed }) => passed),
    }
  }

  /** What the member on this connection has sent, given what the group's last heartbeat said. */
  dataOf(connectionKey: string, data: ConsumerInfo): ConsumerInfo {
    const known = this.#byConnection.get(connectionKey)
    const subscriptionDataSet = known?.variant.subscriptions ?? data.subscriptionDataSet
    return { ...data, subscriptionDataSet, raftmqRevision: known?.revision }
  }

  /** What `set` would charge. */
  growth(data: ConsumerInfo): number {
    return data.raftmqRevision === undefined || this.#variants.has(keyOf(data)) ? 0 : bytesOf(data)
  }

  /** Records a heartbeat. Returns whether the members must ask for their shares again. */
  set(connectionKey: string, { clientId, owner }: Member, data: ConsumerInfo): boolean {
    const { raftmqRevision: revision } = data
    const known = this.#byConnection.get(connectionKey)
    const variant = revision === undefined ? undefined : this.#variantOf(data, owner)
    if (known?.variant === variant && (known === undefined || known.clientId === clientId)) {
      if (known !== undefined && revision !== undefined) this.#byConnection.set(connectionKey, { ...known, revision })
      return false
    }
    const wasMixed = this.isMixed
    if (variant !== undefined) variant.connections += 1
    this.delete(connectionKey)
    if (variant !== undefined) this.#byConnection.set(connectionKey, { clientId, revision: revision ?? 0, variant })
    this.#changed()
    return wasMixed || this.isMixed
  }

  /** Returns whether the members must ask for their shares again. */
  delete(connectionKey: string): boolean {
    const variant = this.#byConnection.get(connectionKey)?.variant
    if (variant === undefined) return false
    const wasMixed = this.isMixed
    this.#byConnection.delete(connectionKey)
    variant.connections -= 1
    if (variant.connections === 0) {
      this.#variants.delete(variant.key)
      if (wasMixed) this.departures += 1
      this.#budget.release(variant.owner, variant.bytes, 0)
    }
    this.#changed()
    return wasMixed
  }

  /**
   * Gives a queue to a member until the members change. Does nothing if it has left or does not subscribe to the topic.
   * @throws `BROKER_LIMIT_EXCEEDED`
   */
  pass({ topic, queueId, clientId, owner }: Passed): void {
    if (!this.isMixed || this.of(clientId)?.subscribed.filters.has(topic) !== true) return
    const key = `${queueId} ${topic}`
    const known = this.#passed.get(key)
    if (known === undefined) {
      this.#budget.check(owner, PASSED_BYTES)
      this.#budget.charge(owner, PASSED_BYTES, 0)
    }
    this.#passed.set(key, { topic, queueId, clientId, owner: known?.owner ?? owner })
    this.#version += 1
  }

  #variantOf(data: ConsumerInfo, owner: string): Variant {
    const key = keyOf(data)
    const known = this.#variants.get(key)
    if (known !== undefined) return known
    const { subscriptionDataSet: subscriptions } = data
    const subscribed = new SubscribedMessages(this.#group, subscriptions)
    const variant = { key, subscriptions, subscribed, owner, bytes: bytesOf(data), connections: 0 }
    this.#variants.set(key, variant)
    this.#budget.charge(owner, variant.bytes, 0)
    return variant
  }

  /** The queues are assigned afresh, so that a new member gets its share. */
  #changed(): void {
    this.#view = undefined
    this.#version += 1
    for (const { owner } of this.#passed.values()) this.#budget.release(owner, PASSED_BYTES, 0)
    this.#passed.clear()
  }

  /**
   * A client's connections can disagree, because a follower reports its heartbeat later. The latest revision counts.
   */
  #current(): View {
    if (this.#view !== undefined) return this.#view
    const latest = new Map<string, Registration>()
    for (const one of this.#byConnection.values()) {
      if (one.revision >= (latest.get(one.clientId)?.revision ?? -Infinity)) latest.set(one.clientId, one)
    }
    const byVariant = new Map<Variant, Peers & { readonly clientIds: string[] }>()
    const byClient = new Map<string, Peers>()
    for (const { clientId, variant } of latest.values()) {
      const peers = byVariant.getOrInsert(variant, { subscribed: variant.subscribed, clientIds: [] })
      peers.clientIds.push(clientId)
      byClient.set(clientId, peers)
    }
    for (const { clientIds } of byVariant.values()) clientIds.sort()
    this.#view = { peers: [...byVariant.values()], byClient }
    return this.#view
  }
}

const textOf = ({ topic, expressionType, subString }: TopicFilter): string =>
  JSON.stringify([topic, expressionType, subString])

/** The same on every node. */
const idOf = (filter: TopicFilter): string => crc32(textOf(filter)).toString(36)

const keyOf = ({ subscriptionDataSet }: ConsumerInfo): string => subscriptionDataSet.map(textOf).sort().join()

const bytesOf = ({ subscriptionDataSet }: ConsumerInfo): number => sumOf(subscriptionDataSet, subscriptionBytes)
