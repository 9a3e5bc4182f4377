/**
 * Who reads a topic, and which of its messages they have yet to consume. Retention, limits, drains, lag reports and
 * metrics all ask here. Only the leader knows all of this.
 */
import { workMeter } from '../../../lib/pacing.ts'
import { isLightQueue, isLmq, listingsOf } from '../../../message/logical-queues.ts'
import type { StoredMessage } from '../../../message/record.ts'
import {
  isDlqTopic,
  isRetryTopic,
  isSystemGroup,
  isSystemTopic,
  replyTopic,
  RESEND_GROUP,
  retryTopic,
  SystemTopic,
  BENCH_TOPIC,
} from '../../../message/topic-name.ts'
import type { Base } from '../base/base.ts'
import { sumOf } from '../common/budgets.ts'
import type { GroupQueue } from '../metadata/consumer-offsets.ts'
import type { Clients } from '../sessions/clients.ts'
import type { Registrant } from '../sessions/member.ts'
import type { ConsumerKind, IndependentMember, MessageState, TopicGroup } from './consumer-kind.ts'
import type { Hold, RecordFilter } from './queue-holds.ts'
import type { Span, SubscriptionMatches } from './subscription-matches.ts'

export interface ConsumerProgressDeps extends Base {
  readonly clients: Clients
  /** Whether a connected consumer has the permissions to read a topic. */
  readonly mayConsume: (registrant: Registrant, reader: TopicGroup) => boolean
  readonly matches: SubscriptionMatches
}

/**
 * Which messages a backlog has. Deleted, expired and compacted messages are never among them.
 *
 * - `replicated`: all that the replicated tables do not show as consumed.
 * - `reported`: the same, less what consumers have reported to this leader, such as commits that are on their way to
 *   the log.
 * - `receivable`: the same, less what the group's connected consumers filter out. This is the group's lag.
 *   Nothing may be deleted on this basis, because the next consumer may have another filter.
 */
export type Basis = 'replicated' | 'reported' | 'receivable'

export interface BacklogQuery {
  readonly basis: Basis
  /** Default: the visible messages of the queues that are served here. */
  readonly spans?: readonly Span[] | undefined
  /** Default: `readersOf` the topic. */
  readonly groups?: readonly string[] | undefined
}

export interface Backlog {
  readonly group: string
  readonly messages: number
  /** For each queue that has any of them, the span that starts at the first, and their number. */
  readonly spans: readonly (Span & { readonly messages: number })[]
  /**
   * False if the group consumes out of order. Then the spans may start too early, and only the sum of their numbers is
   * right.
   */
  readonly isLocated: boolean
}

/** Stands for the consumers that a topic does not have yet. */
export const NO_GROUP = ''
/** The work of reading a unit and a record, in the units of `pace`. */
export const READ_UNITS = 20

/**
 * Whether the topic holds dead letters or abandoned transactions. Reports count such a message as handled once any one
 * group has consumed it. A dead letter may be deleted only once it has been resent, because a group may merely log it.
 */
const isDiscarded = (topic: string): boolean => isDlqTopic(topic) || topic === SystemTopic.transactionCheckMax

const applicationGroups = (groups: Iterable<string>): string[] =>
  [...new Set(groups)].filter((group) => !isSystemGroup(group)).sort()

export class ConsumerProgress {
  readonly #deps: ConsumerProgressDeps
  readonly #kinds: ConsumerKind[] = []

  constructor(deps: ConsumerProgressDeps) {
    this.#deps = deps
  }

  register(kind: ConsumerKind): void {
    this.#kinds.push(kind)
  }

  /**
   * False for traces, replies, benchmarks and the broker's own records, which are written even if nobody reads them.
   */
  expectsReaders(topic: string): boolean {
    const { identity, options } = this.#deps
    if (isSystemTopic(topic)) return isDiscarded(topic)
    if ([replyTopic(identity.clusterName), options.msgTraceTopicName, BENCH_TOPIC].includes(topic)) return false
    return this.#ask((kind) => kind.isTransient?.(topic) || undefined) === undefined
  }

  /**
   * The groups that have begun to read the topic. If there are none and the topic expects readers: the groups that are
   * connected, such as broadcasting ones, or else `NO_GROUP`. A topic of discarded messages always has `NO_GROUP`.
   */
  readersOf(topic: string): string[] {
    if (isDiscarded(topic)) return [NO_GROUP]
    const groups = this.#knownReaders(topic)
    if (groups.length > 0 || !this.expectsReaders(topic)) return groups
    const connected = applicationGroups(this.#deps.clients.consumerGroups(topic))
    return connected.length > 0 ? connected : [NO_GROUP]
  }

  /**
   * For a search of many topics. Returns a function that lists, for one topic, every group that has begun to read it,
   * or is connected and has the permission to read it.
   */
  allReaders(): (topic: string) => string[] {
    const { clients } = this.#deps
    const connected = new Map<string, Set<string>>()
    for (const group of clients.consumerGroups()) {
      for (const topic of clients.consumerGroup(group)?.subscriptions.keys() ?? []) {
        connected.set(topic, (connected.get(topic) ?? new Set<string>()).add(group))
      }
    }
    return (topic) => {
      const permitted = [...(connected.get(topic) ?? [])].filter((group) => this.#hasPermittedMember({ topic, group }))
      return applicationGroups([...this.#knownReaders(topic), ...permitted])
    }
  }

  /** Whether a consumer of the group is connected, and reads the topic. Nobody subscribes to the retries of pops. */
  isConnected(reader: TopicGroup): boolean {
    const { clients } = this.#deps
    if (isRetryTopic(reader.topic)) return clients.consumerGroup(reader.group) !== undefined
    return clients.subscription(reader.group, reader.topic) !== undefined && this.#hasPermittedMember(reader)
  }

  #hasPermittedMember(reader: TopicGroup): boolean {
    const { clients, mayConsume } = this.#deps
    for (const { registrant } of clients.consumerGroup(reader.group)?.members ?? []) {
      if (mayConsume(registrant, reader)) return true
    }
    return false
  }

  /** See `ConsumerKind.retryTopicsOf`. */
  retryTopicsOf(reader: TopicGroup): readonly string[] {
    return this.#ask((kind) => kind.retryTopicsOf?.(reader)) ?? []
  }

  /** `topics`, and those in which the group has retries, whichever kind of consumer has left them. */
  withRetries(group: string, topics: readonly string[]): string[] {
    const returned = retryTopic(group)
    // Its name may also be that of another group's POP retries.
    const hasReturned = this.spans(returned).length > 0 && this.#knownReaders(returned).join() === group
    const popped = topics.flatMap((topic) => this.retryTopicsOf({ topic, group }))
    return [...new Set([...topics, ...popped, ...(hasReturned ? [returned] : [])])]
  }

  /** See `ConsumerKind.expectsOwners`. */
  get expectsOwners(): boolean {
    return this.#kinds.some((kind) => kind.expectsOwners?.() === true)
  }

  /** See `ConsumerKind.ownedBy`. */
  async ownedBy(username: string): Promise<string[]> {
    return (await Promise.all(this.#kinds.map(async (kind) => kind.ownedBy?.(username) ?? []))).flat()
  }

  /** See `ConsumerKind.durableSubscriptions`. */
  *durableSubscriptions(): Generator<TopicGroup> {
    for (const kind of this.#kinds) yield* kind.durableSubscriptions?.() ?? []
  }

  /**
   * Whether the group's connected consumers receive only some messages of the topic. If their filters differ, any may
   * be received.
   */
  isFiltered({ topic, group }: TopicGroup): boolean {
    const { clients } = this.#deps
    const subscription = clients.hasMixedSubscriptions(group) ? undefined : clients.subscription(group, topic)
    return (subscription?.tagsCodes ?? subscription?.filter) !== undefined && !isLmq(topic)
  }

  /**
   * The first message that the group has not been given. It may have been deleted, and earlier ones may be
   * unacknowledged.
   */
  nextOf(queue: GroupQueue, basis: Basis): number {
    const { offsets } = this.#deps
    const { topic, group, queueId } = queue
    if (group === NO_GROUP) {
      if (basis === 'replicated' && isDlqTopic(topic)) return offsets.get(topic, RESEND_GROUP, queueId) ?? 0
      const handlers = isDiscarded(topic) ? this.#knownReaders(topic) : []
      return handlers.reduce((next, one) => Math.max(next, offsets.get(topic, one, queueId) ?? 0), 0)
    }
    const own = this.#ask((kind) => kind.nextOf?.(queue, basis === 'replicated'))
    if (own !== undefined) return own
    const received = basis === 'replicated' ? this.#ask((kind) => kind.receivedOf?.(queue)) : undefined
    if (received !== undefined) return received
    const committed = offsets.get(topic, group, queueId) ?? 0
    const reported = this.#ask((kind) => kind.reportedNextOf?.(queue)) ?? committed
    // A reported position counts for `replicated` only if it is lower than the committed one: a consumer that has gone
    // back needs those messages again.
    return basis === 'replicated' ? Math.min(committed, reported) : reported
  }

  /** Whether the group's position is not its committed offset. */
  hasOwnPosition(queue: GroupQueue): boolean {
    return this.#ask((kind) => kind.nextOf?.(queue, true)) !== undefined
  }

  /**
   * What the group has done with a message. Undefined if the caller can tell that from the group's offsets and POP
   * popped batches.
   */
  stateOf(queue: GroupQueue, message: StoredMessage): MessageState | undefined {
    const own = this.#ask((kind) => kind.stateOf?.(queue, message))
    if (own !== undefined || !this.hasOwnPosition(queue)) return own
    const { queueOffset } = message
    if (queueOffset >= this.nextOf(queue, 'replicated')) return { state: 'waiting' }
    const isOpen = this.#unacknowledged(queue, queueOffset, queueOffset + 1).messages > 0
    return isOpen ? { state: 'unknown', reason: 'uncommitted' } : { state: 'committed', reason: 'passed' }
  }

  /** The visible messages of the queues that are served here. Empty queues are left out. */
  spans(topic: string): Span[] {
    const { store, isQueueClosed } = this.#deps
    return (isLmq(topic) ? [0] : store.queueIds(topic)).flatMap((queueId) => {
      const { min, max } = store.queue(topic, queueId)
      return min === max || isQueueClosed(topic, queueId) ? [] : { queueId, min, max }
    })
  }

  /** The messages that the group can still receive. */
  lagOf(reader: TopicGroup): Promise<Backlog> {
    return this.#backlogOf(reader, this.spans(reader.topic), 'receivable', workMeter(this.#deps.clock))
  }

  /** What each group has not consumed. Groups that have consumed everything are left out. */
  async *backlogs(topic: string, { basis, groups, spans = this.spans(topic) }: BacklogQuery): AsyncGenerator<Backlog> {
    const spend = workMeter(this.#deps.clock)
    for (const group of spans.length === 0 ? [] : (groups ?? this.readersOf(topic))) {
      const backlog = await this.#backlogOf({ topic, group }, spans, basis, spend)
      if (backlog.messages > 0) yield backlog
    }
  }

  /**
   * The largest backlog, and in each queue the span from the first message that any of the groups has not consumed. A
   * `receivable` backlog includes the group's retries, which have no span in this topic.
   */
  async slowest(topic: string, query: BacklogQuery): Promise<Backlog | undefined> {
    const { basis, groups = this.readersOf(topic), spans = this.spans(topic) } = query
    const spend = workMeter(this.#deps.clock)
    const firsts = new Map<number, Backlog['spans'][number]>()
    let largest: Backlog | undefined
    for (const group of groups) {
      const backlog = await this.#backlogOf({ topic, group }, spans, basis, spend)
      let { messages } = backlog
      for (const retries of basis === 'receivable' ? this.retryTopicsOf({ topic, group }) : []) {
        messages += (await this.#backlogOf({ topic: retries, group }, this.spans(retries), basis, spend)).messages
      }
      if (messages > (largest?.messages ?? 0)) largest = { ...backlog, messages }
      for (const span of backlog.spans) {
        if (span.min < (firsts.get(span.queueId)?.min ?? Infinity)) firsts.set(span.queueId, span)
      }
      const turn = spend()
      if (turn !== undefined) await turn
    }
    return largest && { ...largest, spans: [...firsts.values()] }
  }

  /** What one group has not consumed of one queue, according to the replicated tables. */
  holdOf(queue: GroupQueue): Hold {
    const from = this.nextOf(queue, 'replicated')
    const earlier = [...(this.#ask((kind) => kind.unacknowledgedOf?.(queue))?.queueOffsets ?? [])]
    const isParent = queue.group === NO_GROUP && this.#deps.store.logical.isParent(queue.topic)
    const filter = isParent ? this.#lacksReader : this.filterOf(queue)
    return { ...queue, reason: 'unconsumed', from, earlier, filter }
  }

  /** See `ConsumerKind.filterOf`. */
  filterOf(queue: GroupQueue, includes?: (member: string) => boolean): RecordFilter | undefined {
    return this.#ask((kind) => kind.filterOf?.(queue, includes))
  }

  /** See `ConsumerKind.membersOf`. */
  membersOf(topic: string): IndependentMember[] {
    return this.#kinds.flatMap((kind) => [...(kind.membersOf?.(topic) ?? [])])
  }

  /** See `ConsumerKind.consumersOf`. */
  consumersOf(group: string): ReturnType<Required<ConsumerKind>['consumersOf']> {
    return this.#ask((kind) => kind.consumersOf?.(group))
  }

  /** See `ConsumerKind.holderOf`. */
  holderOf(queue: GroupQueue, queueOffset: number) {
    return this.#ask((kind) => kind.holderOf?.(queue, queueOffset))
  }

  /** See `ConsumerKind.heldKeysOf`. */
  heldKeysOf(reader: TopicGroup, limitMs: number) {
    return this.#ask((kind) => kind.heldKeysOf?.(reader, limitMs))
  }

  /** See `ConsumerKind.skipperOf`. */
  skipperOf(queue: GroupQueue, queueOffset: number) {
    return this.#ask((kind) => kind.skipperOf?.(queue, queueOffset))
  }

  /** The first message of the queue that the group has been given and has not acknowledged, or Infinity. */
  firstUnacknowledged(queue: GroupQueue): number {
    const open = this.#ask((kind) => kind.unacknowledgedOf?.(queue))
    return open === undefined || open.count === 0 ? Infinity : open.first
  }

  /** Whether the group has been given messages of the queue that it has not acknowledged. */
  hasUnacknowledged(queue: GroupQueue): boolean {
    return (this.#ask((kind) => kind.unacknowledgedOf?.(queue))?.count ?? 0) > 0
  }

  /**
   * Accepts the messages of a parent topic that still await a reader. A message does not if every light message queue
   * that lists it has a reader.
   */
  readonly #lacksReader: RecordFilter = (record) => {
    const listings = listingsOf(record)
    const isRead = ({ name }: { name: string }): boolean => isLightQueue(name) && this.#knownReaders(name).length > 0
    return listings.length === 0 || !listings.every(isRead)
  }

  #ask<Answer>(question: (kind: ConsumerKind) => Answer | undefined): Answer | undefined {
    for (const kind of this.#kinds) {
      const answer = question(kind)
      if (answer !== undefined) return answer
    }
    return undefined
  }

  #knownReaders(topic: string): string[] {
    const registered = this.#kinds.flatMap((kind) => [...(kind.readersOf?.(topic) ?? [])])
    return applicationGroups([...this.#deps.offsets.groupsOfTopic(topic), ...registered])
  }

  async #backlogOf(
    reader: TopicGroup,
    spans: readonly Span[],
    basis: Basis,
    spend: ReturnType<typeof workMeter>,
  ): Promise<Backlog> {
    const { clients, store, matches } = this.#deps
    const { topic, group } = reader
    const isReceivable = basis === 'receivable'
    const filter = isReceivable && this.isFiltered(reader) ? clients.subscription(group, topic) : undefined
    const left: (Span & { messages: number })[] = []
    for (const { queueId, min, max } of spans) {
      const queue = { topic, group, queueId }
      const next = Math.min(max, Math.max(min, this.nextOf(queue, basis)))
      const held = this.#unacknowledged(queue, min, next)
      const unread =
        filter === undefined || next === max
          ? { messages: store.queue(topic, queueId).count(next, max), first: next }
          : await matches.count(filter, { queueId, min: next, max })
      const messages = held.messages + unread.messages
      if (messages > 0) left.push({ queueId, min: Math.min(held.first, unread.first), max, messages })
      const turn = spend(2 + held.visited / 20)
      if (turn !== undefined) await turn
    }
    const isCounted = left.length > 0 && basis !== 'replicated'
    const counted = await (isCounted ? this.#ask((kind) => kind.countOf?.(reader)) : undefined)
    let remaining = counted ?? Infinity
    for (const span of left) {
      span.messages = Math.min(span.messages, remaining)
      remaining -= span.messages
    }
    return { group, messages: sumOf(left, ({ messages }) => messages), spans: left, isLocated: counted === undefined }
  }

  /** The unacknowledged messages in `[min, end)`. */
  #unacknowledged(queue: GroupQueue, min: number, end: number): { messages: number; first: number; visited: number } {
    const all = this.#ask((kind) => kind.unacknowledgedOf?.(queue))
    const held = { messages: 0, first: Infinity, visited: 0 }
    if (all === undefined || all.first >= end) return held
    if (all.first >= min && this.nextOf(queue, 'replicated') <= end) {
      return { messages: all.count, first: all.first, visited: 0 }
    }
    for (const queueOffset of all.queueOffsets) {
      held.visited++
      if (queueOffset < min || queueOffset >= end) continue
      held.messages++
      held.first = Math.min(held.first, queueOffset)
    }
    return held
  }
}
