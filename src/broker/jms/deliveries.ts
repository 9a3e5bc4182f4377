/** Selects messages for JMS consumers and browsers on the leader. One take at a time runs for a group. */
import { compileSelector, type Selector } from '../../filter/jms-selector.ts'
import { assert } from '../../lib/assert.ts'
import { type Clock, nextTurn } from '../../lib/clock.ts'
import type { Random } from '../../lib/prng.ts'
import { isExpired, JmsProperty } from '../../message/jms-properties.ts'
import { decodeProperties } from '../../message/properties.ts'
import { recordBornTimestampMs, recordProperties, recordQueueOffset, recordSize } from '../../message/record.ts'
import { retryTopic } from '../../message/topic-name.ts'
import type { MessageStore } from '../../store/index.ts'
import {
  type Deliveries as Result,
  History,
  type QueuePosition,
  type SubscriptionDefinition,
  type TakeRequest,
} from './shapes.ts'
import type { Proposals } from '../common/ports.ts'
import type { GroupReader } from '../script-filters/group-reader.ts'
import type { GroupQueue } from '../metadata/consumer-offsets.ts'
import { MESSAGE_TYPE } from '../metadata/message-types.ts'
import type { Topics } from '../metadata/topics.ts'
import { AVAILABLE, type QueueTake, reportedFailures } from './backlogs.ts'
import { type Consumer, destinationCommand, type DestinationsTable } from './destinations-table.ts'
import { groupOf } from './names.ts'

export interface DeliveriesDeps {
  readonly table: DestinationsTable
  readonly topics: Pick<Topics, 'get'>
  readonly proposals: Pick<Proposals, 'command'>
  readonly store: Pick<MessageStore, 'queueBounds'>
  readonly reader: Pick<GroupReader, 'pull'>
  readonly random: Random
  readonly clock: Clock
}

/** `pass` leaves a message for other consumers, and `drop` removes it from the group. */
type Judge = (record: Buffer) => 'take' | 'pass' | 'drop'

const RESPONSE_BYTES = 1024 * 1024
/** Limits the work of one request that finds few matches. */
const EXAMINED_MAX = 2_048
const READ_COUNT = 256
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

  get readCount(): number {
    return this.#isSelective || this.#examined > this.records.length ? READ_COUNT : this.#maxCount - this.records.length
  }

  /** Counts a record. Returns a promise if it is time to yield. */
  examined(taken: Buffer | undefined): Promise<void> | undefined {
    this.#examined++
    if (taken !== undefined) this.records.push(taken)
    this.#bytes += taken?.length ?? 0
    if (this.#clock.monotonicMs() - this.#sliceStartMs < SLICE_MS) return undefined
    this.#slices++
    return nextTurn(this.#clock).then(() => void (this.#sliceStartMs = this.#clock.monotonicMs()))
  }
}

export class Deliveries {
  readonly #deps: DeliveriesDeps
  readonly #selectors = new WeakMap<Consumer, Selector>()
  /** By group, the end of its last take. */
  readonly #turns = new Map<string, Promise<unknown>>()

  constructor(deps: DeliveriesDeps) {
    this.#deps = deps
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
  ): Promise<Result> {
    const { group } = consumer
    const result = (this.#turns.get(group) ?? Promise.resolve()).then(() =>
      this.#take(consumer, subscription, request, owner, maxBytes),
    )
    const endTurn = (): void => {
      if (this.#turns.get(group) === turn) this.#turns.delete(group)
    }
    const turn = result.then(endTurn, endTurn)
    this.#turns.set(group, turn)
    return result
  }

  /** Reads the messages that wait in a queue, from `positions` on. Those that a consumer holds are left out. */
  async browse(
    topic: string,
    selector: string,
    positions: readonly QueuePosition[],
    maxCount: number,
  ): Promise<Result & { readonly positions: QueuePosition[] }> {
    const { table, clock } = this.#deps
    const group = groupOf({ kind: 'queue', topic, name: '' })
    const judge = this.#judge({ kind: 'queue', excludedOrigin: '' }, compileSelector(selector))
    const limits = new TakeLimits(clock, maxCount, selector)
    const messages: Result['messages'][number][] = []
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
  ): Promise<Result> {
    const { table, proposals, clock } = this.#deps
    const { id, group, selector } = consumer
    const attempt = { consumer: id, attempt: request.attempt, received: request.received }
    if (consumer.delivered !== request.received) await proposals.command(destinationCommand('undoTake', attempt))
    if (!this.#selectors.has(consumer)) this.#selectors.set(consumer, compileSelector(selector))
    const judge = this.#judge(subscription, this.#selectors.get(consumer))
    const limits = new TakeLimits(clock, request.maxCount, selector, maxBytes)
    const all = this.#queues(subscription.topic, group)
    let taken: unknown
    try {
      const queues: QueueTake[] = []
      for (const queue of all) {
        const take = limits.isSpent ? undefined : await this.#plan(queue, id, judge, limits)
        if (take !== undefined) queues.push(take)
      }
      taken =
        queues.length === 0 ? [] : await proposals.command(destinationCommand('take', { queues, ...attempt }, owner))
    } finally {
      // The matches that were not taken must be found again.
      if (!Array.isArray(taken)) for (const queue of all) table.backlogs.get(queue)?.scanned.delete(id)
    }
    if (!Array.isArray(taken)) return { messages: [], hasMore: true }
    const histories: readonly unknown[] = taken
    const messages = limits.records.map((record, at) => {
      const history = histories[at]
      assert(History(history), 'a take returns the history of each message')
      return { record, ...history }
    })
    return { messages, hasMore: limits.isSpent }
  }

  /** Examines the available messages of a queue, then the new ones. Undefined if nothing would change. */
  async #plan(queue: GroupQueue, consumer: string, judge: Judge, limits: TakeLimits): Promise<QueueTake | undefined> {
    const { backlogs } = this.#deps.table
    const { topic, queueId } = queue
    const from = backlogs.position(queue)
    const take: QueueTake = { topic, queueId, from, next: from, taken: [], passed: [], dropped: [] }
    const scanned = backlogs.get(queue)?.scanned
    let at = scanned?.get(consumer) ?? 0
    // A message that is released during the scan lowers this mark from Infinity, which is how `wasReleased` detects it.
    scanned?.set(consumer, Infinity)
    for (let run; !limits.isSpent && (run = this.#availableRun(queue, at, limits.readCount)) !== undefined; ) {
      const [first, count] = run
      const kept = new Set<number>()
      const reached =
        first >= this.#bounds(queue).max
          ? Infinity
          : await this.#scan(queue, run, limits, (queueOffset, record) => {
              const verdict = judge(record)
              if (verdict !== 'drop') kept.add(queueOffset)
              if (backlogs.pending(queue.group, { topic, queueId, queueOffset })?.refusers?.has(consumer)) return false
              return verdict === 'take' && take.taken.push(queueOffset) > 0
            })
      at = Math.min(reached, first + count)
      for (let queueOffset = first; queueOffset < at; queueOffset++)
        if (!kept.has(queueOffset)) take.dropped.push(queueOffset)
      if (at <= first) break
    }
    const wasReleased = scanned !== undefined && scanned.get(consumer) !== Infinity
    scanned?.set(consumer, Math.min(at, scanned.get(consumer) ?? 0))

    const { min, max } = this.#bounds(queue)
    // A queue that lost its tail continues at its new end, after its pending messages are gone.
    if (from <= max || backlogs.get(queue) === undefined) take.next = Math.min(Math.max(from, min), max)
    // New messages must not overtake released ones.
    while (take.next < max && !limits.isSpent) {
      const room = backlogs.room(queue) - take.taken.length - take.passed.length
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
      for (let at = 0; at < slice.length; ) {
        const record = slice.subarray(at, (at += recordSize(slice, at)))
        const queueOffset = recordQueueOffset(record, 0)
        if (limits.isSpent || queueOffset >= from + count) return queueOffset
        const pause = limits.examined(takes(queueOffset, record) ? record : undefined)
        if (pause !== undefined) await pause
      }
    }
    if (read.count === 0) await limits.examined(undefined)
    return Math.max(from, read.nextQueueOffset)
  }

  /** The first consecutive available messages from `from` on. */
  #availableRun(queue: GroupQueue, from: number, maxCount: number): [first: number, count: number] | undefined {
    const backlog = this.#deps.table.backlogs.get(queue)
    if (backlog === undefined || backlog.availableCount === 0) return undefined
    const { pending, next } = backlog
    const [lowest = next] = pending.keys()
    const start = Math.max(from, lowest)
    // Iterates over whichever is shorter: the remaining range of queueOffsets, or all pending messages.
    const candidates = next - start < pending.size ? range(start, next) : pending.keys()
    for (const first of candidates) {
      if (first < start || pending.get(first)?.holder !== AVAILABLE) continue
      let count = 1
      while (count < maxCount && pending.get(first + count)?.holder === AVAILABLE) count++
      return [first, count]
    }
    return undefined
  }

  #judge(
    { kind, excludedOrigin }: Pick<SubscriptionDefinition, 'kind' | 'excludedOrigin'>,
    selector?: Selector,
  ): Judge {
    const otherDomain = kind === 'queue' ? 'topic' : 'queue'
    return (record) => {
      const properties = decodeProperties(recordProperties(record, 0))
      if (properties.get(JmsProperty.domain) === otherDomain) return 'drop'
      if (properties.get(JmsProperty.origin) === excludedOrigin) return 'drop'
      if (isExpired(properties, this.#deps.clock.nowMs())) return 'drop'
      if (selector?.({ properties, bornTimestampMs: recordBornTimestampMs(record, 0) }) !== false) return 'take'
      return kind === 'queue' ? 'pass' : 'drop'
    }
  }

  /** In the order in which they are read. The retry topic holds the dead letters that an operator has resent. */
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

  #bounds({ topic, queueId }: GroupQueue): { readonly min: number; readonly max: number } {
    return this.#deps.store.queueBounds(topic, queueId) ?? { min: 0, max: 0 }
  }
}

function* range(from: number, to: number): Generator<number> {
  for (let value = from; value < to; value++) yield value
}
