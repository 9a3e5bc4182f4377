/**
 * What the consumer groups of a parent topic have consumed. Each group's offset in a queue of the parent topic is kept
 * at or before its first unconsumed message. Retention, draining, mirrors and the ordinary tools can therefore use
 * those offsets safely without knowing about keys.
 */
import { BufferLoan } from '../../../lib/buffer-pool.ts'
import { workMeter } from '../../../lib/pacing.ts'
import { listingsIn, liteQueueName } from '../../../message/logical-queues.ts'
import { recordQueueOffset, splitRecords, type StoredMessage } from '../../../message/record.ts'
import { sumOf } from '../../foundation/common/budgets.ts'
import type { MessageState } from '../../foundation/progress/consumer-kind.ts'
import type { GroupQueue } from '../../foundation/metadata/consumer-offsets.ts'
import { isLiteTopic } from '../../foundation/metadata/topics.ts'
import type { PopProposer } from '../../messaging/pop/pop-proposer.ts'
import { type Binding, boundTopicOf, isWildcard } from './groups.ts'
import { failuresOf, keyOfId, liteChanges, prefixOf } from './keys.ts'
import { keyIn } from './scan.ts'
import type { LiteBase } from './subscriptions.ts'
import type { PeriodicTask } from '../../foundation/tasks/tasks.ts'

export interface LiteProgressDeps extends LiteBase {
  readonly liteProposer: PopProposer
}

/** The unconsumed messages of a key. */
export interface Behind {
  readonly key: string
  readonly next: number
  readonly lag: number
}

const PERIOD_MS = 1_000
const READ_MESSAGES_MAX = 1_024
const READ_BYTES = 1 << 20
/** The maximum number of messages by which one round advances a group's offset in one queue. */
const PASSED_MAX = 65_536
const PAGE_KEYS = 256
/**
 * A computed lag is cached for this long per key that was visited, so that expensive counts are repeated less often. A
 * count of 100,000 keys is reused for 2 s.
 */
const REUSE_MS_PER_KEY = 0.02

export class LiteProgress {
  readonly #deps: LiteProgressDeps
  readonly #task: PeriodicTask
  /** The parent topics in which an offset may be able to advance. */
  readonly #changed = new Set<string>()
  /** The cached lags by topic and group. A count of few keys is cheap, so it is not cached. */
  readonly #counts = new Map<string, { readonly lag: number; readonly stored: number; readonly untilMs: number }>()

  constructor(deps: LiteProgressDeps) {
    this.#deps = deps
    this.#task = deps.tasks.every({ name: 'lite-offsets', periodMs: PERIOD_MS }, () => this.#run())
  }

  /** Notes that consumers of the topic are active, so that the next round tries to advance their offsets. */
  changed(topic: string): void {
    this.#changed.add(topic)
  }

  /** The groups that are bound to `topic` and have begun to consume it here. */
  readersOf(topic: string): string[] {
    const { offsets, groups } = this.#deps
    return offsets.groupsOfTopic(topic).filter((group) => boundTopicOf(groups.get(group)) === topic)
  }

  /**
   * For a group with explicit subscriptions: the queue offset in a key before which it needs no messages. If the group
   * has never subscribed to the key, the furthest offset of any other group applies, or 0 if there is none.
   */
  settledIn(binding: Binding, key: string): number {
    const { liteKeys, liteSubscriptions, offsets } = this.#deps
    const own = liteKeys.offsetOf(binding, key)
    if (own !== undefined || liteSubscriptions.isSubscribed(prefixOf(binding) + key)) return own ?? 0
    const name = liteQueueName(binding.topic, key)
    return offsets.groupsOfTopic(name).reduce((next, group) => Math.max(next, offsets.get(name, group, 0) ?? 0), 0)
  }

  /**
   * The messages of the parent topic that a wildcard group has not scanned, as the first position and the count of each
   * queue.
   */
  unscanned(binding: Binding): { readonly queueId: number; readonly from: number; readonly count: number }[] {
    const { liteCursors, offsets, store } = this.#deps
    const { topic, group } = binding
    const cursor = liteCursors.get(binding)
    return store.queueIds(topic).flatMap((queueId) => {
      const queue = store.queue(topic, queueId)
      const from = Math.max(
        queue.min,
        (cursor === undefined ? offsets.get(topic, group, queueId) : cursor.next[queueId]) ?? 0,
      )
      return from < queue.max ? { queueId, from, count: queue.count(from) } : []
    })
  }

  /**
   * Visits the keys in which a group is behind, and resolves with its lag. A wildcard group knows only the keys that it
   * has scanned.
   */
  async count(binding: Binding, visit?: (behind: Behind) => void): Promise<number> {
    const { liteKeys, groups, store, clock } = this.#deps
    const { topic, group } = binding
    const spend = workMeter(clock)
    const stored = this.#storedIn(topic)
    let total = 0
    let keys = 0
    const add = (key: string, from: number, end?: number): void => {
      const queue = store.queue(liteQueueName(topic, key), 0)
      const next = Math.max(from, queue.min)
      keys++
      if (next >= queue.max) return
      total += queue.distance(next, end)
      visit?.({ key, next, lag: queue.distance(next) })
    }
    if (isWildcard(groups.get(group))) {
      total = sumOf(this.unscanned(binding), ({ count }) => count)
      for (const { id, next, end } of liteKeys.of(binding)) {
        add(keyOfId(id), next, end)
        const turn = spend(2)
        if (turn !== undefined) await turn
      }
    } else {
      const prefixLength = liteQueueName(topic, '').length
      for (let cursor: number | undefined = 0; cursor !== undefined; await spend(3 * PAGE_KEYS)) {
        const page = store.logical.list({ topic, cursor, limit: PAGE_KEYS })
        for (const state of page.queues) {
          const key = state.name.slice(prefixLength)
          if (state.name === liteQueueName(topic, key)) add(key, this.settledIn(binding, key))
        }
        ;({ cursor } = page)
      }
    }
    const reuseMs = keys * REUSE_MS_PER_KEY
    if (reuseMs > PERIOD_MS / 10) {
      this.#counts.set(prefixOf(binding), { lag: total, stored, untilMs: clock.monotonicMs() + reuseMs })
    }
    return total
  }

  /**
   * An upper bound of the messages of `topic` that the group has not consumed; undefined if it does not consume lite
   * topics. Its offsets in the parent topic would overstate the lag, because one failing key holds them back while the
   * other keys are consumed.
   */
  lagOf(binding: Binding): Promise<number> | undefined {
    const { topics, groups, clock } = this.#deps
    const { topic, group } = binding
    if (!isLiteTopic(topics.get(topic) ?? { attributes: {} }) || boundTopicOf(groups.get(group)) !== topic) {
      return undefined
    }
    const known = this.#counts.get(prefixOf(binding))
    if (known === undefined || known.untilMs < clock.monotonicMs()) return this.count(binding)
    return Promise.resolve(known.lag + Math.max(0, this.#storedIn(topic) - known.stored))
  }

  /**
   * See `ConsumerKind.stateOf`. Nothing is kept about a message once the group has passed it, so a consumed message
   * cannot be told from a skipped one, and both are reported as `passed`.
   */
  stateOf(queue: GroupQueue, { properties, queueOffset: inParent }: StoredMessage): MessageState | undefined {
    const { liteKeys, liteCursors, offsets, groups, store, clock } = this.#deps
    const { topic, group, queueId } = queue
    if (boundTopicOf(groups.get(group)) !== topic) return undefined
    const prefix = liteQueueName(topic, '')
    const listing = listingsIn(topic, properties, 0, properties.length).find(({ name }) => name.startsWith(prefix))
    if (listing === undefined) return { state: 'filtered' }
    const key = listing.name.slice(prefix.length)
    const { queueOffset } = listing
    const row = liteKeys.get(prefixOf(queue) + key)
    const flight = row?.flight
    if (flight?.acked[flight.offsets.indexOf(queueOffset)] === true) return { state: 'consumed' }
    const isFirst = row?.next === queueOffset
    if (flight?.isPending(queueOffset) === true && flight.remainingMs > 0) {
      const nextAtMs = clock.nowMs() + Math.ceil(flight.remainingMs)
      return { state: 'inFlight', attempt: isFirst ? row.failures + 1 : undefined, nextAtMs }
    }
    if (isFirst && failuresOf(row) > 0) return { state: 'retrying', attempt: failuresOf(row) + 1 }
    const passed: MessageState = { state: 'committed', reason: 'passed' }
    const next = isWildcard(groups.get(group)) ? row?.next : liteKeys.offsetOf(queue, key)
    if (next !== undefined) {
      return queueOffset < next
        ? passed
        : { state: 'waiting', ahead: store.queue(listing.name, 0).distance(next, queueOffset) }
    }
    if (!isWildcard(groups.get(group))) return { state: 'waiting', reason: 'noOffset' }
    const scanned = liteCursors.get(queue)?.next[queueId] ?? offsets.get(topic, group, queueId) ?? 0
    return inParent < scanned ? passed : { state: 'waiting' }
  }

  /**
   * See `ConsumerKind.filterOf`. The group's offset stays at its slowest key, so many messages after it are already
   * consumed. The filter matches only the others.
   */
  filterOf(queue: GroupQueue): ((record: Buffer) => boolean) | undefined {
    const { groups, liteCursors } = this.#deps
    const group = groups.get(queue.group)
    if (boundTopicOf(group) !== queue.topic) return undefined
    return (record) => {
      const scanned = isWildcard(group) ? (liteCursors.get(queue)?.next[queue.queueId] ?? 0) : Infinity
      return recordQueueOffset(record, 0) >= scanned || this.#isUnconsumed(queue, record)
    }
  }

  /**
   * Whether the group has yet to consume the record. For a wildcard group, call it only for records that were scanned.
   */
  #isUnconsumed(binding: Binding, record: Buffer): boolean {
    const { liteKeys, groups, store } = this.#deps
    const listing = keyIn(binding.topic, record)
    if (listing === undefined) return false
    const next = isWildcard(groups.get(binding.group))
      ? (liteKeys.get(prefixOf(binding) + listing.key)?.next ?? Infinity)
      : this.settledIn(binding, listing.key)
    return listing.queueOffset >= next && store.logical.state(liteQueueName(binding.topic, listing.key)) !== undefined
  }

  #storedIn(topic: string): number {
    const { store } = this.#deps
    return sumOf(store.queueIds(topic), (queueId) => store.queue(topic, queueId).distance(0))
  }

  async #run(): Promise<void> {
    const { leadership, store, clock } = this.#deps
    for (const [key, { untilMs }] of this.#counts) if (untilMs < clock.monotonicMs()) this.#counts.delete(key)
    if (!leadership.isReady) return
    const topics = [...this.#changed]
    this.#changed.clear()
    for (const topic of topics) {
      for (const group of this.readersOf(topic)) {
        const outcomes = await Promise.allSettled(
          store.queueIds(topic).map((queueId) => this.#advance({ topic, group }, queueId)),
        )
        const failure = outcomes.find((outcome) => outcome.status === 'rejected')
        if (failure === undefined) continue
        this.#task.skipped(`${topic} of group ${group}`, failure.reason)
        this.changed(topic)
      }
    }
  }

  async #advance(binding: Binding, queueId: number): Promise<void> {
    const { liteKeys, liteCursors, liteProposer, offsets, groups, store, corruptMessages, clock } = this.#deps
    const { topic, group } = binding
    const cursor = liteCursors.get(binding)
    const wildcard = isWildcard(groups.get(group))
    const { min, max } = store.queue(topic, queueId)
    const from = offsets.get(topic, group, queueId) ?? 0
    const end = wildcard ? (cursor?.next[queueId] ?? 0) : max
    const isUnconsumed = (record: Buffer): boolean => this.#isUnconsumed(binding, record)
    const spend = workMeter(clock)
    let to = wildcard && liteKeys.countOf(group) === 0 ? end : Math.max(from, min)
    // The reads start small, because the very first message is often still unconsumed, and the offset then cannot
    // advance.
    for (let maxCount = 1, passed = 0; to < end; maxCount = Math.min(8 * maxCount, READ_MESSAGES_MAX)) {
      const loan = new BufferLoan()
      const pull = {
        topic,
        queueId,
        queueOffset: to,
        maxCount: Math.min(maxCount, end - to),
        maxBytes: READ_BYTES,
        loan,
      }
      const read = await corruptMessages.pull(pull)
      const first = read.slices.flatMap(splitRecords).find(isUnconsumed)
      const next = Math.min(end, first === undefined ? read.nextQueueOffset : recordQueueOffset(first, 0))
      loan.end()
      if (next <= to) break
      to = next
      if (first !== undefined) break
      passed += read.count
      if (passed >= PASSED_MAX) {
        this.changed(topic)
        break
      }
      await spend(5 + 2 * read.count)
    }
    if (to > from) {
      await liteProposer.propose(
        liteChanges.pass({ topic, group, generation: cursor?.generation ?? 0, queueId, from, to }),
      )
    }
  }
}
