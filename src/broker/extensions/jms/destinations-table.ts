/**
 * The replicated state of JMS destinations: leases, temporary topics, subscriptions, consumers and their backlogs.
 * A lease stands for one client connection. When it ends, so do its consumers and temporary topics.
 *
 * Each command takes one argument and checks its preconditions when it is applied.
 */
import { LEVEL_OF } from '../../../domain/feature-levels.ts'
import { assert, present } from '../../../lib/assert.ts'
import { isString } from '../../../lib/guards.ts'
import { type History, type QueuePosition, type Settlement, SubscriptionDefinition } from './shapes.ts'
import {
  applyTo,
  command,
  commandGrowth,
  commandHandlers,
  defineCommands,
  growthIn,
  trusted,
  unchecked,
} from '../../foundation/common/commands.ts'
import type { ReplicatedTable } from '../../foundation/common/ports.ts'
import type { ConsumerTables, GroupQueue } from '../../foundation/metadata/consumer-offsets.ts'
import { groupCommands, subscriptionGroup } from '../../foundation/metadata/subscription-groups.ts'
import { TableRows } from '../../foundation/metadata/table-rows.ts'
import { Backlogs, DEAD, encodeBacklog, type QueueTake, REFUSAL_BYTES } from './backlogs.ts'
import { groupOf } from './names.ts'
import { dataBytes, sumOf, type TableBudget, textBytes } from '../../foundation/common/budgets.ts'
import { decodeBindings, encodeBindings, MessageGroups, UNGROUPED } from './message-groups.ts'
import { isTemporaryTopic } from '../../../message/topic-name.ts'

export interface ConnectionLease {
  readonly id: string
  readonly username: string
  /** Scoped by user, as are the names of subscriptions. */
  readonly clientId: string
  readonly durationMs: number
  /** By slot, the sequence of the last committed transaction. */
  readonly commits: Record<string, number>
  /**
   * The `commits` of this lease in the groups that held the JMS state before. They recognize a transaction that is
   * retried after a move.
   */
  readonly movedCommits?: Readonly<Record<string, number>>
  /** The lease was copied here by a move, so its connection may not know yet that it must renew it in this group. */
  readonly isCopy?: boolean
}

export interface Consumer {
  readonly id: string
  readonly lease: string
  readonly group: string
  readonly selector: string
  /** The highest attempt that has been applied. */
  attempt: number
  /** The last attempt that took messages. */
  delivered: number
}

export interface NewConsumer {
  readonly id: string
  readonly lease: string
  readonly definition: SubscriptionDefinition
  /** By queue id, where a new subscription starts. */
  readonly starts: readonly number[]
}

/** Why a consumer cannot be opened. `holder` is the lease of a consumer that is in the way. */
export type Conflict =
  | { readonly reason: 'noLease' | 'noTopic' | 'foreignTemporary' | 'otherSharing' }
  | { readonly reason: 'inUse'; readonly holder: string }

interface Attempt {
  readonly consumer: string
  readonly attempt: number
  readonly received: number
}

const TABLE = 'destinations'

export const destinationCommands = defineCommands(TABLE, {
  /** Returns false if another lease has the client id. */
  openLease: command({ lease: unchecked<ConnectionLease> }).returns<boolean>(),
  /**
   * The messages of the lease's consumers get the outcome `interrupt`, because only the gateway knew which of those
   * messages the application was processing.
   */
  closeLease: command({ lease: unchecked<{ readonly id: string }> }),
  /** With an empty `lease`, marks the topic for deletion. */
  setTemporary: command({ temporary: unchecked<{ readonly topic: string; readonly lease: string }> }),
  openConsumer: command({ consumer: unchecked<NewConsumer> }).returns<Conflict | undefined>(),
  closeConsumer: command({ consumer: unchecked<{ readonly id: string; readonly outcome: 'release' | 'interrupt' }> }),
  /** Returns false if another user has adopted it. The origin of a connection's messages depends on its user. */
  adoptSubscription: command({ group: isString, adopter: isString, excludedOrigin: isString })
    .returns<boolean>()
    .since(LEVEL_OF.adoptedSubscriptions),
  /** Returns false if the subscription has consumers. */
  deleteSubscription: command({ subscription: unchecked<{ readonly group: string }> }).returns<boolean>(),
  /** Returns the history of each taken message, or false if the state has changed since the take was planned. */
  take: command({ attempt: unchecked<Attempt & { readonly queues: readonly QueueTake[] }> }).returns<
    History[] | false
  >(),
  /** Releases the messages of a take whose response was lost. */
  undoTake: command({ attempt: unchecked<Attempt> }),
  settle: command({ settled: unchecked<{ readonly settlements: readonly Settlement[] }> }),
  /** Commits a transaction. The entry's records are its sends. The leader has checked that all of it can be applied. */
  commit: command({
    transaction: unchecked<{
      readonly lease: string
      readonly slot: number
      readonly sequence: number
      readonly settlements: readonly Settlement[]
    }>,
  }),
  /** Unbinds the message groups of a consumer group, for an administrator. */
  forgetMessageGroups: command({ subscription: unchecked<{ readonly group: string }> }),
  /** Removes dead messages. The entry carries their copies for the dead-letter topic. */
  deadLetter: command({ letters: unchecked<{ readonly group: string; readonly positions: readonly QueuePosition[] }> }),
})

const INDEX_BYTES = 100
const SLOT_BYTES = 48
const leaseBytes = ({ username, clientId, commits, movedCommits = {} }: ConnectionLease): number =>
  INDEX_BYTES +
  200 +
  textBytes(username) +
  textBytes(clientId) +
  SLOT_BYTES * (Object.keys(commits).length + Object.keys(movedCommits).length)
const consumerBytes = ({ lease, group, selector }: Consumer): number =>
  INDEX_BYTES + 100 + textBytes(lease) + textBytes(group) + textBytes(selector)
const refusalBytes = (settlements: readonly Settlement[]): number =>
  sumOf(settlements, ({ outcome }) => (outcome === 'refuse' || outcome === 'failAndRefuse' ? REFUSAL_BYTES : 0))

/** Snapshots need copies, because rows are mutated in place and a snapshot is written later. */
const copy = (row: unknown): unknown => structuredClone(row)

export class DestinationsTable implements ReplicatedTable {
  readonly name = TABLE
  readonly leases = new TableRows<ConnectionLease>({ name: 'jmsLeases', bytes: leaseBytes })
  readonly consumers = new TableRows<Consumer>({ name: 'jmsConsumers', bytes: consumerBytes })
  /** By consumer group. */
  readonly subscriptions = new TableRows<SubscriptionDefinition>({
    name: 'jmsSubscriptions',
    bytes: (row) => INDEX_BYTES + dataBytes(row),
  })
  /** By topic, the lease that owns it. Empty while the topic awaits deletion. */
  readonly temporaries = new TableRows<string>({
    name: 'jmsTemporaries',
    bytes: (lease) => INDEX_BYTES + textBytes(lease),
  })
  /** The temporary topics of each lease. */
  readonly temporariesByLease = this.temporaries.indexBy((lease) => lease)
  readonly #leasesByClient = this.leases.indexBy(({ clientId }) => clientId || undefined)
  readonly #consumersByGroup = this.consumers.indexBy(({ group }) => group, 'group')
  readonly consumersByLease = this.consumers.indexBy(({ lease }) => lease)
  readonly #subscriptionsByTopic = this.subscriptions.indexBy(({ topic }) => topic, 'topic')
  readonly backlogs: Backlogs
  readonly messageGroups = new MessageGroups({
    isOpen: (id) => this.consumers.has(id),
    heldKeys: (group) => this.backlogs.heldMessageGroups(group),
    released: (group) => this.backlogs.rescan(group),
  })
  readonly budget: TableBudget
  /** Called during apply when consumers of the group may be able to take more. */
  onChange: (group: string) => void = () => {}
  /** Called when the table may have gained its first row. */
  onUse: () => void = () => {}
  readonly #deps: ConsumerTables

  constructor(deps: ConsumerTables) {
    this.#deps = deps
    this.subscriptions.drop = (group) => {
      if (this.subscriptions.has(group)) this.#deleteGroup(group)
    }
    this.backlogs = new Backlogs({
      offsets: deps.offsets,
      maxRedeliveries: (group) => deps.groups.get(group)?.retryMaxTimes ?? 0,
      changed: (group) => this.onChange(group),
    })
    this.budget = {
      parts: [
        this.leases,
        this.consumers,
        this.subscriptions,
        this.temporaries,
        this.backlogs.rows,
        this.messageGroups.rows,
      ],
      growth: this.#growth,
    }
  }

  get isEmpty(): boolean {
    return this.leases.size + this.subscriptions.size + this.temporaries.size === 0
  }

  leaseOfClient(clientId: string): ConnectionLease | undefined {
    const [id] = this.#leasesByClient.values(clientId)
    return id === undefined ? undefined : this.leases.get(id)
  }

  groupsOfTopic(topic: string): string[] {
    return this.#subscriptionsByTopic.get(topic)
  }

  *consumersOfGroup(group: string): Generator<Consumer> {
    for (const id of this.#consumersByGroup.values(group)) yield present(this.consumers.get(id), 'an indexed consumer')
  }

  consumerOfGroup(group: string): Consumer | undefined {
    const [first] = this.consumersOfGroup(group)
    return first
  }

  conflictOf({ lease, definition }: Pick<NewConsumer, 'lease' | 'definition'>): Conflict | undefined {
    const { topic, kind, isShared } = definition
    if (!this.leases.has(lease)) return { reason: 'noLease' }
    if (!this.#deps.topics.has(topic)) return { reason: 'noTopic' }
    if (isTemporaryTopic(topic) && this.temporaries.get(topic) !== lease) return { reason: 'foreignTemporary' }
    const group = groupOf(definition)
    const existing = this.subscriptions.get(group)
    if (existing === undefined || kind === 'queue') return undefined
    if (existing.isShared !== isShared) return { reason: 'otherSharing' }
    const active = isShared && isSame(existing, definition) ? undefined : this.consumerOfGroup(group)
    return active && { reason: 'inUse', holder: active.lease }
  }

  /**
   * Called while applying the entry that extends a subscription of another broker group to this one. Returns false if
   * a different subscription has its name.
   */
  adopt(definition: unknown): boolean {
    if (!SubscriptionDefinition(definition)) return false
    const group = groupOf(definition)
    const existing = this.subscriptions.get(group)
    if (existing !== undefined) return isSame(existing, definition)
    this.subscriptions.set(group, definition)
    this.onUse()
    return true
  }

  hasSubscriptionsTo(topic: string): boolean {
    return this.#subscriptionsByTopic.count(topic) > 0
  }

  forgetTopic(topic: string): void {
    this.temporaries.delete(topic)
    this.backlogs.forget('topic', topic)
    for (const group of this.#subscriptionsByTopic.get(topic)) this.#deleteGroup(group)
  }

  /** Called while applying an entry that resets an offset. */
  offsetReset(queue: GroupQueue): void {
    this.backlogs.forgetQueue(queue)
  }

  forgetGroup(group: string): void {
    if (!this.subscriptions.delete(group)) return
    this.backlogs.forget('group', group)
    this.messageGroups.forget(group)
    for (const id of this.#consumersByGroup.get(group)) this.consumers.delete(id)
  }

  takeChanges(): ReadonlyMap<string, unknown> {
    return new Map(this.#prefixed((rows, encode) => rows.takeChanges(encode)))
  }

  rows(): Iterable<readonly [key: string, value: unknown]> {
    return this.#prefixed((rows, encode) => rows.sorted(encode))
  }

  load(rows: Iterable<readonly [key: string, value: unknown]>): void {
    const all = [...rows]
    const under = (prefix: string) =>
      all.flatMap(([key, value]) => (key.startsWith(prefix) ? [[key.slice(1), copy(value)] as const] : []))
    this.backlogs.load(under('b'))
    this.consumers.load(under('c'), trusted)
    this.messageGroups.rows.load(under('g'), decodeBindings)
    this.leases.load(under('l'), trusted)
    this.subscriptions.load(under('s'), trusted)
    this.temporaries.load(under('t'), trusted)
    this.onUse()
  }

  /** In key order. */
  *#prefixed(
    read: <Row>(rows: TableRows<Row>, encode: (row: Row) => unknown) => Iterable<readonly [string, unknown]>,
  ): Generator<readonly [string, unknown]> {
    const parts = {
      b: read(this.backlogs.rows, encodeBacklog),
      c: read(this.consumers, copy),
      g: read(this.messageGroups.rows, encodeBindings),
      l: read(this.leases, copy),
      s: read(this.subscriptions, copy),
      t: read(this.temporaries, copy),
    }
    for (const [prefix, rows] of Object.entries(parts)) for (const [key, value] of rows) yield [prefix + key, value]
  }

  readonly #growth = commandGrowth(destinationCommands, {
    openLease: ({ lease }) => ({ jmsLeases: this.leases.growth(lease.id, lease) }),
    adoptSubscription: ({ adopter }) => ({ jmsSubscriptions: dataBytes({ adopter }) }),
    setTemporary: ({ temporary: { topic, lease } }) => ({ jmsTemporaries: this.temporaries.growth(topic, lease) }),
    openConsumer: ({ consumer: { id, lease, definition, starts } }) => {
      const { groups, offsets } = this.#deps
      const { topic, selector } = definition
      const group = groupOf(definition)
      const existing = this.subscriptions.get(group)
      const isKept = existing !== undefined && (definition.kind === 'queue' || isSame(existing, definition))
      return {
        jmsConsumers: this.consumers.growth(id, { id, lease, group, selector, attempt: 0, delivered: 0 }),
        jmsSubscriptions: isKept ? 0 : this.subscriptions.growth(group, definition),
        offsets: isKept || starts.length === 0 ? 0 : offsets.growth(topic, group, starts.length),
        ...growthIn(groups, groupCommands.create(subscriptionGroup(group))),
      }
    },
    take: ({ attempt: { consumer, queues } }) => {
      const group = this.consumers.get(consumer)?.group ?? ''
      return {
        jmsBacklogs: sumOf(queues, (queue) => this.backlogs.growth(group, queue)),
        jmsMessageGroups: this.messageGroups.growth(group, messageGroupsOf(queues)),
        offsets: sumOf(queues, ({ topic, queueId }) => this.#deps.offsets.growth(topic, group, [queueId])),
      }
    },
    settle: ({ settled: { settlements } }) => ({ jmsBacklogs: refusalBytes(settlements) }),
    commit: ({ transaction: { lease, slot, settlements } }) => ({
      jmsLeases: this.leases.get(lease)?.commits[slot] === undefined ? SLOT_BYTES : 0,
      jmsBacklogs: refusalBytes(settlements),
    }),
  })

  readonly apply = commandHandlers(destinationCommands, {
    openLease: ({ lease }) => {
      if (this.leases.has(lease.id)) return true
      if (this.leaseOfClient(lease.clientId) !== undefined) return false
      this.leases.set(lease.id, lease)
      this.onUse()
      return true
    },

    closeLease: ({ lease: { id } }) => {
      this.leases.delete(id)
      for (const consumer of this.consumersByLease.get(id)) this.#closeConsumer(consumer, 'interrupt')
      for (const topic of this.temporariesByLease.get(id)) this.temporaries.set(topic, '')
    },

    setTemporary: ({ temporary: { topic, lease } }) => {
      if (lease === '' ? this.temporaries.has(topic) : this.leases.has(lease) && !this.temporaries.has(topic)) {
        this.temporaries.set(topic, lease)
      }
    },

    openConsumer: ({ consumer }) => {
      const { id, lease, definition, starts } = consumer
      if (this.consumers.has(id)) return undefined
      const conflict = this.conflictOf(consumer)
      if (conflict !== undefined) return conflict
      const { topic, kind, selector } = definition
      const group = groupOf(definition)
      const existing = this.subscriptions.get(group)
      // JMS replaces an inactive subscription whose topic or selector changes.
      if (existing !== undefined && kind !== 'queue' && !isSame(existing, definition)) this.#deleteGroup(group)
      if (!this.subscriptions.has(group)) {
        applyTo(this.#deps.groups, groupCommands.create(subscriptionGroup(group)), this.#deps.groups.version)
        this.subscriptions.set(group, kind === 'queue' ? { ...definition, selector: '' } : definition)
        starts.forEach((start, queueId) => {
          if (kind !== 'queue') this.#deps.offsets.move({ topic, group, queueId }, start)
        })
      }
      this.consumers.set(id, { id, lease, group, selector, attempt: 0, delivered: 0 })
      return undefined
    },

    closeConsumer: ({ consumer: { id, outcome } }) => this.#closeConsumer(id, outcome),

    adoptSubscription: ({ group, adopter, excludedOrigin }) => {
      const existing = this.subscriptions.get(group)
      if (existing === undefined || existing.adopter !== undefined) return existing?.adopter === adopter
      this.subscriptions.set(group, { ...existing, adopter, excludedOrigin: existing.excludedOrigin && excludedOrigin })
      return true
    },

    deleteSubscription: ({ subscription: { group } }) => {
      if (this.consumerOfGroup(group) !== undefined) return false
      if (this.subscriptions.has(group)) this.#deleteGroup(group)
      return true
    },

    take: ({ attempt: { consumer: id, attempt, received, queues } }) => {
      const consumer = this.consumers.get(id)
      if (consumer === undefined || attempt < consumer.attempt || consumer.delivered !== received) return false
      if (!queues.every((queue) => this.#deps.topics.has(queue.topic) && this.backlogs.allows(consumer.group, queue))) {
        return false
      }
      const keys = messageGroupsOf(queues)
      if (keys.some((key) => (this.messageGroups.ownerOf(consumer.group, key) ?? id) !== id)) return false
      const histories = queues.flatMap((queue) => this.backlogs.take(consumer.group, queue, id, attempt))
      this.messageGroups.bind(consumer.group, keys, id)
      this.consumers.touch(id)
      consumer.attempt = attempt
      if (histories.length > 0) consumer.delivered = attempt
      return histories
    },

    undoTake: ({ attempt: { consumer: id, attempt, received } }) => {
      const consumer = this.consumers.get(id)
      if (consumer === undefined || attempt <= consumer.attempt || consumer.delivered === received) return
      this.backlogs.settleAll(consumer.group, id, 'release', consumer.delivered)
      this.consumers.touch(id)
      consumer.attempt = attempt
      consumer.delivered = received
    },

    settle: ({ settled: { settlements } }) => this.#settle(settlements),

    commit: ({ transaction: { lease: id, slot, sequence, settlements } }) => {
      const lease = this.leases.get(id)
      assert(lease !== undefined && sequence > (lease.commits[slot] ?? 0), 'a transaction commits once, in its lease')
      lease.commits[slot] = sequence
      this.leases.touch(id)
      this.#settle(settlements)
    },

    forgetMessageGroups: ({ subscription: { group } }) => this.messageGroups.forget(group),
    deadLetter: ({ letters: { group, positions } }) => {
      const settlements = positions.map((position) => ({ ...position, outcome: 'accept' as const }))
      this.backlogs.settle(group, DEAD, settlements)
    },
  })

  #closeConsumer(id: string, outcome: 'release' | 'interrupt'): void {
    const group = this.consumers.get(id)?.group
    if (group === undefined) return
    this.consumers.delete(id)
    // Ends the consumer's long poll.
    this.onChange(group)
    const isLast = this.consumerOfGroup(group) === undefined
    if (isLast) this.messageGroups.forget(group)
    else this.messageGroups.release(group)
    if (isLast && this.subscriptions.get(group)?.kind === 'volatile') this.#deleteGroup(group)
    else this.backlogs.settleAll(group, id, outcome)
  }

  #settle(settlements: readonly Settlement[]): void {
    for (const [id, list] of Map.groupBy(settlements, ({ consumer }) => consumer)) {
      const consumer = this.consumers.get(id)
      if (consumer !== undefined) this.backlogs.settle(consumer.group, id, list)
    }
  }

  /**
   * Deleting the group cascades to `forgetGroup`. The groups table keeps its current `version` timestamp, because the
   * timestamp of the entry is not known here.
   */
  #deleteGroup(group: string): void {
    applyTo(this.#deps.groups, groupCommands.delete(group, true), this.#deps.groups.version)
  }
}

const messageGroupsOf = (queues: readonly QueueTake[]): number[] =>
  queues.flatMap(({ messageGroups = [] }) => messageGroups.filter((key) => key !== UNGROUPED))

const isSame = (a: SubscriptionDefinition, b: SubscriptionDefinition): boolean =>
  a.topic === b.topic && a.selector === b.selector && a.excludedOrigin === b.excludedOrigin
