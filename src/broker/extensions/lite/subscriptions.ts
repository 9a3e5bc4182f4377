/**
 * The replicated subscriptions of lite consumers, keyed by `topic@group@clientId` (RocketMQ LiteSubscriptionRegistry,
 * which is not replicated).
 */
import { assert } from '../../../lib/assert.ts'
import { arrayOf, type Guarded, isBoolean, isCount, isString, shape, tupleOf } from '../../../lib/guards.ts'
import { SetMap } from '../../../lib/set-map.ts'
import { NO_GROWTH, sumOf, type TableBudget, textBytes } from '../../foundation/common/budgets.ts'
import { command, commandGrowth, commandHandlers, defineCommands } from '../../foundation/common/commands.ts'
import type { ReplicatedTable } from '../../foundation/common/ports.ts'
import type { ConsumerOffsets } from '../../foundation/metadata/consumer-offsets.ts'
import { RowTable, TableRows } from '../../foundation/metadata/table-rows.ts'
import type { ConsumeServices } from '../../messaging/consume/services.ts'
import type { MessageHomes } from '../../messaging/outbox/homes.ts'
import type { LiteCursors } from './cursors.ts'
import type { Binding } from './groups.ts'
import { type LiteKeys, prefixOf } from './keys.ts'

/** What the services of lite topics have in common. */
export interface LiteBase extends ConsumeServices {
  readonly liteKeys: LiteKeys
  readonly liteCursors: LiteCursors
  readonly liteSubscriptions: LiteSubscriptions
  readonly messageHomes: MessageHomes
}

export interface Subscriber extends Binding {
  readonly id: string
  readonly clientId: string
  readonly keys: Set<string>
  /**
   * The exclusive subscriptions that this client has lost to another. They are remembered so that the client, until it
   * has been notified, does not take them back by resending its old set.
   */
  readonly displaced: Set<string>
  /** The memory of both sets. */
  keyBytes: number
}

const names = arrayOf(isString)
const SubscriptionChange = shape({
  topic: isString,
  group: isString,
  clientId: isString,
  added: names,
  removed: names,
  /** The keys whose consumer offset is moved, each with its new queue offset. */
  starts: arrayOf(tupleOf<[key: string, queueOffset: number]>(isString, isCount)),
  /** The number of queues of the parent topic. The group gets an offset in each. */
  queues: isCount,
  isExclusive: isBoolean,
  resetsWhenDisplaced: isBoolean,
  resetsWhenUnsubscribed: isBoolean,
  quota: isCount,
})
export type SubscriptionChange = Guarded<typeof SubscriptionChange>

export type Refusal = 'quota' | 'subscribers'

export interface LiteSubscriptionsDeps {
  readonly keys: LiteKeys
  readonly offsets: ConsumerOffsets
  readonly isKnown: (binding: Binding) => boolean
}

const TABLE = 'liteSubscriptions'
/** The most subscribers of one key in a group, because each message wakes all of them. */
export const SUBSCRIBERS_MAX = 1_024
const ROW_BYTES = 900
const Encoded = tupleOf<[keys: readonly string[], displaced: readonly string[]]>(names, names)

export const subscriberId = (client: Binding & { readonly clientId: string }): string =>
  prefixOf(client) + client.clientId

const keyBytesOf = ({ topic, group }: Binding, key: string): number =>
  150 + topic.length + group.length + 2 * key.length

export const subscriptionCommands = defineCommands(TABLE, {
  /** Adds and removes keys. It changes nothing if a limit would be exceeded. */
  change: command({ change: SubscriptionChange }).returns<Refusal | undefined>(),
  /** Removes the client. */
  delete: command({ id: isString }),
})

export class LiteSubscriptions extends RowTable<Subscriber> implements ReplicatedTable {
  readonly name = TABLE
  readonly budget: TableBudget = {
    parts: [this.stored],
    growth: commandGrowth(subscriptionCommands, {
      change: ({ change }) => this.#growth(change),
    }),
  }
  /** Called during apply when a client has gained or lost a key. */
  onChange: (subscriber: Subscriber, key: string) => void = () => {}
  readonly #deps: LiteSubscriptionsDeps
  readonly #byTopic = this.stored.indexBy(({ topic }) => topic, 'topic')
  readonly #byGroup = this.stored.indexBy(({ group }) => group, 'group')
  /** From the id of a key to those of its subscribers. */
  readonly #byKey = new SetMap()

  constructor(deps: LiteSubscriptionsDeps) {
    super(
      { name: TABLE, bytes: ({ clientId, keyBytes }) => ROW_BYTES + textBytes(clientId) + keyBytes },
      { encode: ({ keys, displaced }) => [[...keys].sort(), [...displaced].sort()], decode },
    )
    this.#deps = deps
    this.stored.drop = (id) => this.#delete(id)
  }

  get(id: string): Subscriber | undefined {
    return this.stored.get(id)
  }

  all(): Iterable<Subscriber> {
    return this.stored.values()
  }

  of({ topic, group }: Binding): Subscriber[] {
    return this.#resolve(this.#byGroup.values(group)).filter((subscriber) => subscriber.topic === topic)
  }

  /** `keyId` is `topic@group@key`. */
  subscribersOf(keyId: string): Subscriber[] {
    return this.#resolve(this.#byKey.values(keyId))
  }

  isSubscribed(keyId: string): boolean {
    return this.#byKey.count(keyId) > 0
  }

  readonly apply = commandHandlers(subscriptionCommands, {
    change: ({ change }) => this.#change(change),
    delete: ({ id }) => this.#delete(id),
  })

  forgetTopic(topic: string): void {
    for (const id of this.#byTopic.get(topic)) this.#delete(id)
  }

  forgetGroup(group: string): void {
    for (const id of this.#byGroup.get(group)) this.#delete(id)
  }

  override load(rows: Iterable<readonly [key: string, value: unknown]>): void {
    super.load(rows)
    this.#byKey.clear()
    for (const row of this.stored.values()) for (const key of row.keys) this.#byKey.add(prefixOf(row) + key, row.id)
  }

  #resolve(ids: Iterable<string>): Subscriber[] {
    return Array.from(ids).flatMap((id) => this.stored.get(id) ?? [])
  }

  #growth(change: SubscriptionChange) {
    const { topic, group, clientId, added, starts, queues } = change
    const { keys, offsets } = this.#deps
    const id = subscriberId(change)
    const row = this.stored.get(id)
    if (added.length === 0) return NO_GROWTH
    const isKnown = (key: string): boolean => row !== undefined && (row.keys.has(key) || row.displaced.has(key))
    return {
      [TABLE]:
        (row === undefined ? TableRows.bytesOfNew(id, ROW_BYTES + textBytes(clientId)) : 0) +
        sumOf(added, (key) => (isKnown(key) ? 0 : keyBytesOf(change, key))),
      offsets:
        offsets.growth(topic, group, [...Array<void>(queues).keys()]) +
        keys.offsetGrowth(
          change,
          starts.flatMap(([key, queueOffset]) => (queueOffset > 0 ? key : [])),
        ),
    }
  }

  #change(change: SubscriptionChange): Refusal | undefined {
    const { topic, group, clientId, added, removed, isExclusive } = change
    const { keys, offsets, isKnown } = this.#deps
    if (!isKnown(change)) return undefined
    const id = subscriberId(change)
    const prefix = prefixOf(change)
    const row = this.stored.get(id) ?? {
      topic,
      group,
      id,
      clientId,
      keys: new Set(),
      displaced: new Set(),
      keyBytes: 0,
    }
    const fresh = added.filter((key) => !row.keys.has(key))
    const kept = row.keys.size - sumOf(removed, (key) => Number(row.keys.has(key)))
    if (fresh.length > 0 && kept + fresh.length > change.quota) return 'quota'
    if (!isExclusive && fresh.some((key) => this.#byKey.count(prefix + key) >= SUBSCRIBERS_MAX)) return 'subscribers'

    for (const key of removed) {
      const wasSubscribed = this.#unsubscribe(row, key)
      if (wasSubscribed || row.displaced.delete(key)) row.keyBytes -= keyBytesOf(row, key)
      if (wasSubscribed && change.resetsWhenUnsubscribed) keys.seek(row, key, 0)
    }
    for (const key of fresh) {
      for (const other of isExclusive ? this.subscribersOf(prefix + key) : []) {
        other.displaced.add(key)
        this.#unsubscribe(other, key)
        this.stored.touch(other.id)
        if (change.resetsWhenDisplaced) keys.seek(row, key, 0)
      }
      if (!row.displaced.delete(key)) row.keyBytes += keyBytesOf(row, key)
      row.keys.add(key)
      this.#byKey.add(prefix + key, id)
      this.onChange(row, key)
    }
    for (const [key, queueOffset] of change.starts) keys.seek(row, key, queueOffset)
    if (fresh.length > 0) offsets.startAtBeginning(topic, group, 0, change.queues)
    if (row.keys.size + row.displaced.size > 0) this.stored.set(id, row)
    else this.stored.delete(id)
    return undefined
  }

  #unsubscribe(row: Subscriber, key: string): boolean {
    if (!row.keys.delete(key)) return false
    this.#byKey.delete(prefixOf(row) + key, row.id)
    this.onChange(row, key)
    return true
  }

  #delete(id: string): void {
    const row = this.stored.get(id)
    if (row === undefined) return
    for (const key of row.keys) this.#unsubscribe(row, key)
    this.stored.delete(id)
  }
}

function decode(value: unknown, id: string): Subscriber {
  assert(Encoded(value), 'invalid lite subscriber')
  const [topic = '', group = ''] = id.split('@')
  const [keys, displaced] = value
  const keyBytes = sumOf([...keys, ...displaced], (key) => keyBytesOf({ topic, group }, key))
  const clientId = id.slice(prefixOf({ topic, group }).length)
  return { topic, group, id, clientId, keys: new Set(keys), displaced: new Set(displaced), keyBytes }
}
