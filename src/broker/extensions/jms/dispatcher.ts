/** Selects messages for JMS consumers and browsers on the leader. One take at a time runs for a group. */
import { compileSelector, type Selector } from '../../../filter/jms-selector.ts'
import { present } from '../../../lib/assert.ts'
import { type Clock, nextTurn } from '../../../lib/clock.ts'
import { hasExpired, JmsProperty } from '../../../message/jms-properties.ts'
import { decodeProperties, type Properties } from '../../../message/properties.ts'
import { recordBornTimestampMs, recordProperties, recordQueueOffset, recordSize } from '../../../message/record.ts'
import { retryTopic } from '../../../message/topic-name.ts'
import type { Foundation } from '../../foundation/foundation.ts'
import type { Deliveries, QueuePosition, SubscriptionDefinition, TakeRequest } from './shapes.ts'
import { chargedTo } from '../../foundation/common/ports.ts'
import type { GroupReader } from '../../messaging/script-filters/group-reader.ts'
import type { GroupQueue } from '../../foundation/metadata/consumer-offsets.ts'
import { type Pending, type QueueTake, reportedFailures } from './backlogs.ts'
import { type Consumer, destinationCommands, type DestinationsTable } from './destinations-table.ts'
import { groupOf } from './names.ts'
import { Competition } from './competition.ts'
import { messageGroupKey, UNGROUPED } from './message-groups.ts'
import { sumOf } from '../../foundation/common/budgets.ts'
import { MESSAGE_TYPE } from '../../../domain/topic-flags.ts'

export interface JmsDispatcherDeps extends Foundation {
  readonly table: DestinationsTable
  readonly reader: GroupReader
}

/** Decides about one message. `pass` leaves it for other consumers, and `drop` removes it for the whole group. */
type Judge = (record: Buffer, pending?: Pending) => 'take' | 'pass' | 'drop'

const RESPONSE_BYTES = 1024 * 1024
/** Limits the work of one request that finds few matches. */
const EXAMINED_MAX = 2_048
const READ_COUNT = 256
/** Limits the size of the entry that drops deleted messages, which are not examined one by one. */
const DROPPED_MAX = 65_536
/** Selectors yield to the event loop after this time. */
const SLICE_MS = 10

/** What is left of the limits of one request. */
class TakeLimits {
  readonly records: Buffer[] = []
  readonly #clock: Clock
  readonly #maxCount: number
  readonly #maxBytes: number
  readonly #isSelective: boolean
  #bytes = 0
  #examined = 0
  #sliceStartMs: number
  #slices = 0

  constructor(clock: Clock, maxCount: number, selector: string, maxBytes = Infinity) {
    this.#maxBytes = Math.min(maxBytes, RESPONSE_BYTES)
    this.#clock = clock
    this.#maxCount = maxCount
    this.#isSelective = selector !== ''
    this.#sliceStartMs = clock.monotonicMs()
  }

  get isSpent(): boolean {
    const isFull = this.records.length >= this.#maxCount || this.#bytes >= this.#maxBytes
    return isFull || this.#examined >= EXAMINED_MAX || this.#slices >= 10
  }

  get examinedCount(): number {
    return this.#examined
  }

  get readCount(): number {
    return this.#isSelective || this.#examined > this.records.length ? READ_COUNT : this.#maxCount - this.records.length
  }

  spend(): void {
    this.#examined = Math.max(this.#examined, EXAMINED_MAX)
  }

  /** Counts a record. Returns a promise if it is time to yield. */
  examined(taken: Buffer | undefined): Promise<void> | undefined {
    this.#examined++
    if (taken !== undefined) this.records.push(taken)
    this.#bytes += taken?.length ?? 0
    if (this.#clock.monotonicMs() - this.#sliceStartMs < SLICE_MS) return undefined
    this.#slices++
    return nextTurn(this.#clock).then(() => {
      this.#sliceStartMs = this.#clock.monotonicMs()
    })
  }
}

export class JmsDispatcher {
  readonly #deps: JmsDispatcherDeps
  readonly #selectors = new WeakMap<Consumer, Selector>()
  readonly #competitions = new WeakMap<Consumer, Competition>()
  /** By consumer group, a promise that resolves when its last queued take has ended. The next take waits for it. */
  readonly #turns = new Map<string, Promise<unknown>>()

  constructor(deps: JmsDispatcherDeps) {
    this.#deps = deps
  }

  /**
   * The maximum time that the consumer should wait before its next take. Undefined if it has no messages to examine.
   */
  delayMs(consumer: Consumer, topic: string): number | undefined {
    const competition = this.#competitionOf(consumer)
    if (!this.hasWork(consumer, topic)) {
      competition.idle(consumer)
      return undefined
    }
    competition.expect(consumer)
    return competition.delayMs(consumer)
  }

  /**
   * The consumer's long poll has ended. The consumer keeps its share of the messages that arrive before its next poll.
   */
  expect(consumer: Consumer): void {
    this.#competitionOf(consumer).expect(consumer)
  }

  /** Whether a take has anything to examine. */
  hasWork(consumer: Consumer, topic: string): boolean {
    const { backlogs } = this.#deps.table
    return this.#queues(topic, consumer.group).some((queue) => {
      if (this.#availableRun(queue, backlogs.get(queue)?.scanned.get(consumer.id) ?? 0, 1) !== undefined) return true
      const { min, max } = this.#bounds(queue)
      return Math.max(min, backlogs.position(queue)) !== max && backlogs.room(queue) > 0
    })
  }

  /** Rejects like `Proposals.command`. */
  take(
    consumer: Consumer,
    subscription: SubscriptionDefinition,
    request: TakeRequest,
    owner: string,
    maxBytes?: number,
  ): Promise<Deliveries> {
    const { group } = consumer
    const competition = this.#competitionOf(consumer)
    competition.begin(consumer, request)
    const result = (this.#turns.get(group) ?? Promise.resolve()).then(() =>
      this.#take(consumer, subscription, request, owner, maxBytes),
    )
    const endTurn = (count: number): void => {
      competition.end(consumer, request, count)
      if (this.#turns.get(group) === turn) this.#turns.delete(group)
    }
    const turn = result.then(
      ({ messages }) => endTurn(messages.length),
      () => endTurn(0),
    )
    this.#turns.set(group, turn)
    return result
  }

  /** Reads the messages that wait in a queue, from `positions` on. Those that a consumer holds are left out. */
  async browse(
    topic: string,
    selector: string,
    positions: readonly QueuePosition[],
    maxCount: number,
  ): Promise<Deliveries & { readonly positions: QueuePosition[] }> {
    const { table, clock } = this.#deps
    const group = groupOf({ kind: 'queue', topic, name: '' })
    const judge = this.#judge({ kind: 'queue', excludedOrigin: '' }, compileSelector(selector))
    const limits = new TakeLimits(clock, maxCount, selector)
    const messages: Deliveries['messages'][number][] = []
    const reached: QueuePosition[] = []
    for (const queue of this.#queues(topic, group)) {
      const { queueId } = queue
      let at = positions.find((one) => one.topic === queue.topic && one.queueId === queueId)?.queueOffset ?? 0
      while (!limits.isSpent) {
        const fresh = Math.max(at, table.backlogs.position(queue), this.#bounds(queue).min)
        const [from, count] = this.#availableRun(queue, at, limits.readCount) ?? [fresh, limits.readCount]
        if (from >= this.#bounds(queue).max) break
        at = await this.#scan(queue, [from, count], limits, (queueOffset, record) => {
          if (judge(record) !== 'take') return false
          const pending = table.backlogs.pending(group, { topic: queue.topic, queueId, queueOffset })
          return messages.push({ record, failures: pending ? reportedFailures(pending) : 0, isSuspect: false }) > 0
        })
        if (at <= from) break
      }
      reached.push({ topic: queue.topic, queueId, queueOffset: at })
    }
    return { messages, hasMore: limits.isSpent, positions: reached }
  }

  async #take(
    consumer: Consumer,
    subscription: SubscriptionDefinition,
    request: TakeRequest,
    owner: string,
    maxBytes?: number,
  ): Promise<Deliveries> {
    const { table, proposals, clock } = this.#deps
    const { id, group, selector } = consumer
    const attempt = { consumer: id, attempt: request.attempt, received: request.received }
    if (consumer.delivered !== request.received) await proposals.command(destinationCommands.undoTake(attempt))
    if (!this.#selectors.has(consumer)) this.#selectors.set(consumer, compileSelector(selector))
    const isBinding = subscription.kind === 'queue' || subscription.isShared
    const wereGroupsReleased = table.messageGroups.watch(group)
    // The message group of each match, in the order of `limits.records`.
    const keys: number[] = []
    const judge = this.#judge(subscription, this.#selectors.get(consumer), (properties, pending) => {
      if (pending?.refusers?.has(id) === true) return false
      const groupId = isBinding ? properties.get(JmsProperty.groupId) : undefined
      const key = groupId === undefined ? UNGROUPED : messageGroupKey(groupId)
      const groupOwner = table.messageGroups.ownerOf(group, key) ?? id
      // The message group is bound to another consumer. If that consumer has refused this message, nobody would ever
      // get it, so the message is treated as ungrouped.
      if (groupOwner !== id) return pending?.refusers?.has(groupOwner) === true && keys.push(UNGROUPED) > 0
      return keys.push(key) > 0
    })
    const limits = new TakeLimits(clock, request.maxCount, selector, maxBytes)
    const all = this.#queues(subscription.topic, group)
    let result: Deliveries | undefined
    try {
      const planned: QueueTake[] = []
      for (const queue of all) {
        const take = limits.isSpent ? undefined : await this.#plan(queue, id, judge, limits)
        if (take !== undefined) planned.push(take)
      }
      // A message group lost its consumer during the scan. Its earlier messages may have been skipped, and later ones
      // must not overtake them, so the take starts again.
      if (wereGroupsReleased()) return { messages: [], hasMore: true }
      const { kept, share } = this.#share(consumer, request, keys, limits, all)
      const left = kept.includes(false)
      const records = limits.records.filter((_record, at) => kept[at])
      const queues = this.#keepOnly(consumer, planned, kept, keys)
      // If all matches were left for other consumers, nothing is proposed. Their takes record how far the queue has
      // been examined.
      const isEmpty = queues.length === 0 || (left && records.length === 0)
      const taken = isEmpty
        ? []
        : await proposals.command(chargedTo(owner, destinationCommands.take({ queues, ...attempt })))
      if (taken === false) return { messages: [], hasMore: true }
      const messages = records.map((record, at) => ({
        record,
        ...present(taken[at], 'the history of a taken message'),
      }))
      const hasMore = limits.isSpent && !left
      this.#competitionOf(consumer).served(consumer, { share, left, hasMore })
      result = { messages, hasMore }
      return result
    } finally {
      // The take has failed, so the scan positions are reset. Its matches would otherwise be skipped next time.
      if (result === undefined) for (const queue of all) table.backlogs.get(queue)?.scanned.delete(id)
    }
  }

  /**
   * Decides which of the matching messages the consumer keeps. It keeps all messages of the message groups that are
   * bound to it. Each ungrouped message, and each unbound message group as a whole, is contested with the other
   * consumers; `share` counts those that it gets.
   */
  #share(
    consumer: Consumer,
    { isDraining }: TakeRequest,
    keys: readonly number[],
    limits: TakeLimits,
    queues: readonly GroupQueue[],
  ): { readonly kept: readonly boolean[]; readonly share: number } {
    const { messageGroups } = this.#deps.table
    const unowned = new Map<number, number>()
    let contested = 0
    const ranks = keys.map((key) => {
      if (key === UNGROUPED) return contested++
      if (messageGroups.ownerOf(consumer.group, key) !== undefined) return -1
      if (!unowned.has(key)) unowned.set(key, contested++)
      return unowned.get(key) ?? -1
    })
    // If the scan stopped early, extrapolate: the remaining messages are assumed to match at the same rate, and to
    // start no new message groups.
    const isEstimated = limits.isSpent && contested > 0 && unowned.size === 0
    const scale = isEstimated ? Math.max(1, sumOf(queues, (queue) => this.#waiting(queue)) / limits.examinedCount) : 1
    const fair = this.#competitionOf(consumer).shareOf(consumer, Math.round(contested * scale), contested)
    const share = isDraining === true ? Math.max(fair, Math.min(1, contested)) : fair
    return { kept: ranks.map((rank) => rank < share), share }
  }

  /**
   * Marks the matches that are not `kept` as passed over, so that they remain available to all consumers, including
   * this one.
   */
  #keepOnly(
    { id, group }: Consumer,
    takes: QueueTake[],
    kept: readonly boolean[],
    keys: readonly number[],
  ): QueueTake[] {
    let start = 0
    for (const take of takes) {
      const { topic, queueId, from, taken } = take
      const first = start
      start += taken.length
      const isKept = (_item: number, at: number): boolean => kept[first + at] === true
      const messageGroups = keys.slice(first, start).filter(isKept)
      if (messageGroups.some((key) => key !== UNGROUPED)) take.messageGroups = messageGroups
      const left = taken.filter((offset, at) => !isKept(offset, at))
      if (left[0] === undefined) continue
      take.taken = taken.filter(isKept)
      take.passed = [...take.passed, ...left.filter((offset) => offset >= from)].sort((a, b) => a - b)
      const scanned = this.#deps.table.backlogs.get({ topic, group, queueId })?.scanned
      scanned?.set(id, Math.min(left[0], scanned.get(id) ?? 0))
    }
    return takes
  }

  /** The number of messages that no consumer holds. */
  #waiting(queue: GroupQueue): number {
    const { backlogs } = this.#deps.table
    const stored = this.#bounds(queue)
    return stored.distance(Math.max(stored.min, backlogs.position(queue))) + (backlogs.get(queue)?.available.size ?? 0)
  }

  #competitionOf(consumer: Consumer): Competition {
    const { table, clock } = this.#deps
    const { group, selector } = consumer
    let competition = this.#competitions.get(consumer)
    if (competition !== undefined) return competition
    for (const other of table.consumersOfGroup(group)) {
      if (other.selector !== selector) continue
      competition = this.#competitions.get(other)
      if (competition !== undefined) break
    }
    competition ??= new Competition({
      clock,
      isOpen: ({ id }) => table.consumers.has(id),
      wake: () => table.onChange(group),
    })
    this.#competitions.set(consumer, competition)
    return competition
  }

  /** Examines the available messages of a queue, then the new ones. Undefined if nothing would change. */
  async #plan(queue: GroupQueue, consumer: string, judge: Judge, limits: TakeLimits): Promise<QueueTake | undefined> {
    const { backlogs } = this.#deps.table
    const { topic, queueId } = queue
    const from = backlogs.position(queue)
    const take: QueueTake = { topic, queueId, from, next: from, taken: [], passed: [], dropped: [] }
    const scanned = backlogs.get(queue)?.scanned
    let at = scanned?.get(consumer) ?? 0
    // Set the scan position to Infinity for the duration of the scan. Releasing a message lowers the position, which is
    // how `wasReleased` detects a release during the scan.
    scanned?.set(consumer, Infinity)
    while (!limits.isSpent) {
      const run = this.#availableRun(queue, at, limits.readCount)
      if (run === undefined) break
      const [first, count] = run
      const kept = new Set<number>()
      const reached =
        first >= this.#bounds(queue).max
          ? Infinity
          : await this.#scan(queue, run, limits, (queueOffset, record) => {
              const verdict = judge(record, backlogs.pending(queue.group, { topic, queueId, queueOffset }))
              if (verdict !== 'drop') kept.add(queueOffset)
              return verdict === 'take' && take.taken.push(queueOffset) > 0
            })
      at = Math.min(reached, first + count)
      for (let queueOffset = first; queueOffset < at; queueOffset++) {
        if (!kept.has(queueOffset)) take.dropped.push(queueOffset)
      }
      if (at <= first) break
      if (take.dropped.length >= DROPPED_MAX) limits.spend()
    }
    const wasReleased = scanned !== undefined && scanned.get(consumer) !== Infinity
    scanned?.set(consumer, Math.min(at, scanned.get(consumer) ?? 0))

    const { min, max } = this.#bounds(queue)
    // Start at the group's position, clamped to the queue's bounds. If the queue has lost its tail, the position is
    // beyond `max`, and moves back only after the backlog is empty.
    if (from <= max || backlogs.get(queue) === undefined) take.next = Math.min(Math.max(from, min), max)
    // New messages must not overtake released ones.
    while (take.next < max && !limits.isSpent) {
      const room = backlogs.room(queue) - take.taken.length
      if (room <= 0 || wasReleased) break
      const first = take.next
      take.next = await this.#scan(queue, [first, Math.min(room, limits.readCount)], limits, (queueOffset, record) => {
        const verdict = judge(record)
        if (verdict === 'pass') take.passed.push(queueOffset)
        return verdict === 'take' && take.taken.push(queueOffset) > 0
      })
      if (take.next <= first) break
    }
    return take.next === from && take.taken.length + take.dropped.length === 0 ? undefined : take
  }

  /** Offers up to `count` records to `takes` until `limits` are spent. Returns the queueOffset at which to continue. */
  async #scan(
    { topic, group, queueId }: GroupQueue,
    [from, count]: readonly [number, number],
    limits: TakeLimits,
    takes: (queueOffset: number, record: Buffer) => boolean,
  ): Promise<number> {
    const read = await this.#deps.reader.pull(group, {
      topic,
      queueId,
      queueOffset: from,
      maxCount: count,
      maxBytes: RESPONSE_BYTES,
    })
    for (const slice of read.slices) {
      for (let at = 0; at < slice.length;) {
        const size = recordSize(slice, at)
        const record = slice.subarray(at, at + size)
        at += size
        const queueOffset = recordQueueOffset(record, 0)
        if (limits.isSpent || queueOffset >= from + count) return queueOffset
        const pause = limits.examined(takes(queueOffset, record) ? record : undefined)
        if (pause !== undefined) await pause
      }
    }
    if (read.count === 0) await limits.examined(undefined)
    return Math.max(from, read.nextQueueOffset)
  }

  /** The first run of consecutive available messages at or after `from`, of at most `maxCount` messages. */
  #availableRun(queue: GroupQueue, from: number, maxCount: number): [first: number, count: number] | undefined {
    const available = this.#deps.table.backlogs.get(queue)?.available
    const first = available?.first(from)
    if (available === undefined || first === undefined) return undefined
    let count = 1
    while (count < maxCount && available.has(first + count)) count++
    return [first, count]
  }

  #judge(
    { kind, excludedOrigin }: Pick<SubscriptionDefinition, 'kind' | 'excludedOrigin'>,
    selector?: Selector,
    admits: (properties: Properties, pending: Pending | undefined) => boolean = () => true,
  ): Judge {
    const otherDomain = kind === 'queue' ? 'topic' : 'queue'
    return (record, pending) => {
      const properties = decodeProperties(recordProperties(record, 0))
      if (properties.get(JmsProperty.domain) === otherDomain) return 'drop'
      if (properties.get(JmsProperty.origin) === excludedOrigin) return 'drop'
      if (hasExpired(record, properties, this.#deps.clock)) return 'drop'
      if (selector?.({ properties, bornTimestampMs: recordBornTimestampMs(record, 0) }) !== false) {
        return admits(properties, pending) ? 'take' : 'pass'
      }
      return kind === 'queue' ? 'pass' : 'drop'
    }
  }

  /**
   * The queues of a subscription, in the order in which they are read. The retry topic holds the dead letters that an
   * operator has resent.
   */
  #queues(topic: string, group: string): GroupQueue[] {
    const { topics, random } = this.#deps
    const queuesOf = (name: string): GroupQueue[] =>
      Array.from({ length: topics.get(name)?.readQueueNums ?? 0 }, (_, queueId) => ({ topic: name, group, queueId }))
    const own = queuesOf(topic)
    const isByPriority = topics.get(topic)?.attributes[MESSAGE_TYPE] === 'PRIORITY'
    if (isByPriority) own.reverse()
    else if (own.length > 1) own.push(...own.splice(0, random.integer(0, own.length - 1)))
    return [...queuesOf(retryTopic(group)), ...own]
  }

  #bounds({ topic, queueId }: GroupQueue) {
    return this.#deps.store.queue(topic, queueId)
  }
}
