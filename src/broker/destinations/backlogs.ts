/**
 * The delivery state of JMS consumer groups, a part of `DestinationsTable`. As with POP, consumers compete for single
 * messages. Unlike POP, a message that is returned or that a selector passes over stays at its position, so that it is
 * delivered next and in order (compare Kafka's share groups, KIP-932).
 *
 * A queue has a row only while some message before `next` is unacknowledged. The group's committed offset is the first
 * of those, so lag and offset resets work as for any other group.
 */
import { assert } from '../../lib/assert.ts'
import { arrayOf, isCount, isString, tupleOf } from '../../lib/guards.ts'
import type { Outcome, QueuePosition } from '../api/destination-shapes.ts'
import type { ConsumerOffsets, GroupQueue } from '../metadata/consumer-offsets.ts'
import { TableRows } from '../metadata/table-rows.ts'

export const AVAILABLE = ''
/** Waiting to be moved to the dead-letter topic. */
export const DEAD = '!'

export interface Pending {
  /** A consumer, `AVAILABLE` or `DEAD`. */
  holder: string
  attempt: number
  failures: number
}

export interface Backlog extends GroupQueue {
  /** The first queueOffset that no consumer has examined. */
  next: number
  /** By ascending queueOffset. */
  readonly pending: Map<number, Pending>
  availableCount: number
  deadCount: number
  /** Not replicated. By consumer: its selector matches no available message before this queueOffset. */
  readonly scanned: Map<string, number>
}

/** What one take does to one queue. All lists are ascending queueOffsets. */
export interface QueueTake {
  readonly topic: string
  readonly queueId: number
  /** The expected `position`. */
  readonly from: number
  next: number
  readonly taken: number[]
  /** New messages that are left for other consumers. */
  readonly passed: number[]
  /** Available messages that have expired or been deleted. */
  readonly dropped: number[]
}

export interface BacklogsDeps {
  readonly offsets: Pick<ConsumerOffsets, 'get' | 'move'>
  readonly maxRedeliveries: (group: string) => number
  /** Consumers of the group may be able to take more. */
  readonly changed: (group: string) => void
}

/** Unacknowledged messages of one group in one queue, and of all together. */
const QUEUE_PENDING_MAX = 100_000
const PENDING_MAX = 2_000_000

const isEncoded = tupleOf(isCount, arrayOf(tupleOf(isCount, isString, isCount, isCount)))
const keyOf = ({ topic, group, queueId }: GroupQueue): string => `${topic}@${group}@${queueId}`

export class Backlogs {
  readonly rows = new TableRows<Backlog>()
  readonly #deps: BacklogsDeps
  #size = 0

  constructor(deps: BacklogsDeps) {
    this.#deps = deps
  }

  get(queue: GroupQueue): Backlog | undefined {
    return this.rows.get(keyOf(queue))
  }

  /** Where new messages start; -1 if the group has no offset. */
  position(queue: GroupQueue): number {
    return this.get(queue)?.next ?? this.#deps.offsets.get(queue.topic, queue.group, queue.queueId) ?? -1
  }

  /** How many more messages may become pending. */
  room(queue: GroupQueue): number {
    return Math.min(QUEUE_PENDING_MAX - (this.get(queue)?.pending.size ?? 0), PENDING_MAX - this.#size)
  }

  pending(group: string, { topic, queueId, queueOffset }: QueuePosition): Pending | undefined {
    return this.get({ topic, group, queueId })?.pending.get(queueOffset)
  }

  /** Whether the queue is as it was when the take was planned. */
  allows(group: string, { topic, queueId, from, taken, dropped }: QueueTake): boolean {
    const queue = { topic, group, queueId }
    const pending = this.get(queue)?.pending
    const isAvailable = (offset: number): boolean => pending?.get(offset)?.holder === AVAILABLE
    return (
      this.position(queue) === from &&
      dropped.every(isAvailable) &&
      taken.every((offset) => offset >= from || isAvailable(offset))
    )
  }

  /** Returns the failures of each taken message. */
  take(group: string, take: QueueTake, holder: string, attempt: number): number[] {
    const { topic, queueId, from, next, taken, passed, dropped } = take
    const backlog = this.get({ topic, group, queueId }) ?? emptyBacklog({ topic, group, queueId }, next)
    this.rows.set(keyOf(backlog), backlog)
    backlog.next = next
    for (const offset of dropped) this.#remove(backlog, offset)
    for (const offset of [...taken.filter((one) => one >= from), ...passed].sort((a, b) => a - b))
      this.#add(backlog, offset, { holder: AVAILABLE, attempt: 0, failures: 0 })
    const failures = taken.map((offset) => {
      const pending = backlog.pending.get(offset)
      assert(pending !== undefined, 'a taken message is pending')
      this.#hand(backlog, pending, holder)
      pending.attempt = attempt
      return pending.failures
    })
    this.#save(backlog)
    return failures
  }

  /** Applies outcomes to the messages that `holder` has. Those of another `attempt` are ignored. */
  settle(
    group: string,
    holder: string,
    settlements: readonly (QueuePosition & { readonly attempt?: number; readonly outcome: Outcome })[],
  ): void {
    const touched = new Set<Backlog>()
    for (const { topic, queueId, queueOffset, attempt, outcome } of settlements) {
      const backlog = this.get({ topic, group, queueId })
      const pending = backlog?.pending.get(queueOffset)
      if (backlog === undefined || pending?.holder !== holder || (attempt ?? pending.attempt) !== pending.attempt)
        continue
      touched.add(backlog)
      if (outcome !== 'accept' || this.room(backlog) <= 0) this.#deps.changed(group)
      if (outcome === 'accept') {
        this.#remove(backlog, queueOffset)
        continue
      }
      if (outcome === 'fail') pending.failures++
      const isDead = outcome === 'reject' || pending.failures > Math.max(0, this.#deps.maxRedeliveries(group))
      this.#hand(backlog, pending, isDead ? DEAD : AVAILABLE)
      for (const [consumer, upTo] of backlog.scanned) if (upTo > queueOffset) backlog.scanned.set(consumer, queueOffset)
    }
    for (const backlog of touched) this.#save(backlog)
  }

  /** Settles all messages that `holder` has, or those of one attempt. */
  settleAll(group: string, holder: string, outcome: Outcome, attempt?: number): void {
    for (const { group: other, topic, queueId, pending, scanned } of Array.from(this.rows.values())) {
      if (other !== group) continue
      scanned.delete(holder)
      const held: (QueuePosition & { outcome: Outcome })[] = []
      for (const [queueOffset, message] of pending) {
        if (message.holder === holder && (attempt ?? message.attempt) === message.attempt)
          held.push({ topic, queueId, queueOffset, outcome })
      }
      this.settle(group, holder, held)
    }
  }

  /**
   * Makes the consumers of full queues examine the messages again that their selectors passed over. Those that have
   * expired or been deleted since then are dropped, which makes room.
   */
  rescanFull(): void {
    for (const backlog of this.rows.values()) {
      if (backlog.availableCount === 0 || this.room(backlog) > 0) continue
      backlog.scanned.clear()
      this.#deps.changed(backlog.group)
    }
  }

  /** Called while applying an entry that deletes a topic or a group, or resets an offset. */
  forget(matches: (queue: GroupQueue) => boolean): void {
    for (const [key, backlog] of Array.from(this.rows.entries())) {
      if (!matches(backlog)) continue
      this.#size -= backlog.pending.size
      this.rows.delete(key)
    }
  }

  load(rows: Iterable<readonly [key: string, value: unknown]>): void {
    this.#size = 0
    this.rows.load(rows, (value, key) => {
      assert(isEncoded(value), 'invalid backlog of %', key)
      const [topic = '', group = '', queueId] = key.split('@')
      const backlog = emptyBacklog({ topic, group, queueId: Number(queueId) }, value[0])
      for (const [offset, holder, attempt, failures] of value[1])
        this.#add(backlog, offset, { holder, attempt, failures })
      return backlog
    })
  }

  #add(backlog: Backlog, offset: number, pending: Pending): void {
    backlog.pending.set(offset, pending)
    count(backlog, pending, 1)
    this.#size++
  }

  #remove(backlog: Backlog, offset: number): void {
    const pending = backlog.pending.get(offset)
    if (pending === undefined) return
    backlog.pending.delete(offset)
    count(backlog, pending, -1)
    this.#size--
  }

  #hand(backlog: Backlog, pending: Pending, holder: string): void {
    count(backlog, pending, -1)
    pending.holder = holder
    count(backlog, pending, 1)
  }

  #save(backlog: Backlog): void {
    const [first] = backlog.pending.keys()
    this.#deps.offsets.move(backlog, first ?? backlog.next)
    if (first === undefined) this.rows.delete(keyOf(backlog))
    else this.rows.touch(keyOf(backlog))
  }
}

export function encodeBacklog({ next, pending }: Backlog): unknown {
  return [next, Array.from(pending, ([offset, { holder, attempt, failures }]) => [offset, holder, attempt, failures])]
}

function emptyBacklog({ topic, group, queueId }: GroupQueue, next: number): Backlog {
  return { topic, group, queueId, next, pending: new Map(), availableCount: 0, deadCount: 0, scanned: new Map() }
}

function count(backlog: Backlog, { holder }: Pending, change: number): void {
  if (holder === AVAILABLE) backlog.availableCount += change
  else if (holder === DEAD) backlog.deadCount += change
}
