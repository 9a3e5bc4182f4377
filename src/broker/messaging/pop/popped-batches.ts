/**
 * Replicated table of popped, unacknowledged messages; it replaces RocketMQ's revive topic. A row is a popped batch:
 * the messages that one pop took from one queue. A group's pop position is its committed offset
 * (`consumer-offsets.ts`), which advances in the same entry.
 */
import { assert } from '../../../lib/assert.ts'
import type { Clock } from '../../../lib/clock.ts'
import {
  type ArgsOf,
  command,
  commandGrowth,
  commandHandlers,
  defineChanges,
  defineCommands,
  isAnyNumber,
  isChange,
} from '../../foundation/common/commands.ts'
import { arrayOf, isString, maybe, tupleOf } from '../../../lib/guards.ts'
import type { ReplicatedTable } from '../../foundation/common/ports.ts'
import { TableRows } from '../../foundation/metadata/table-rows.ts'
import { RECOUNTED_MAX_MS } from './invisibility.ts'
import { isNumbers, numbersOf } from './lists.ts'
import { orderChanges, OrderedPops } from './ordered-pops.ts'
import { type PoppedBatchesDeps, type PopQueue, queueKey } from './pop-queue.ts'
import { NO_GROWTH, type TableBudget, totalGrowth } from '../../foundation/common/budgets.ts'
import type { Unacknowledged } from '../../foundation/progress/consumer-kind.ts'

/** Read-only view of a popped batch. `pending` holds the unacknowledged queue offsets. */
export interface PoppedBatch extends PopQueue {
  readonly key: string
  /** The first queue offset at creation; part of the key. */
  readonly start: number
  readonly popTimeMs: number
  readonly invisibleMs: number
  /** Its redelivery does not increment `reconsumeTimes`. */
  readonly isUncounted: boolean
  readonly pending: ReadonlySet<number>
  /** Not replicated: this node hides the messages for at least `heldMs` from the monotonic time `seenMs`. */
  readonly seenMs: number
  readonly heldMs: number
}

/** The stored name, after RocketMQ's PopCheckPoint. */
const TABLE = 'popCheckpoints'
/** A loaded popped batch that expired this long ago comes from a backup or a long outage, and waits no longer. */
const STALE_MS = 86_400_000

/** `key.length` counts the topic and group names, which a row holds in its fields as well as in its key. */
const poppedBatchBytes = (key: string, messages: number): number => 480 + key.length + 32 * messages

interface Row extends PoppedBatch {
  readonly queueKey: string
  readonly pending: Set<number>
}

type Delivery = Pick<PoppedBatch, 'start' | 'popTimeMs' | 'invisibleMs' | 'isUncounted'> & {
  readonly offsets: readonly number[]
}

/** The popped batches of one queue. */
interface InFlight {
  readonly rows: Set<Row>
  /**
   * The number of rows with each `popTimeMs`. With it, `renewedAmong` can usually tell that nothing was renewed without
   * a lookup for each message.
   */
  readonly popTimes: Map<number, number>
  /** Number of unacknowledged messages. */
  pending: number
}

const noneInFlight = (): InFlight => ({ rows: new Set(), popTimes: new Map(), pending: 0 })

export const popCommands = defineCommands(TABLE, {
  /** Takes `popChanges` and `orderChanges`, and returns their results. */
  apply: command({ changes: arrayOf(isChange) }).returns<readonly unknown[]>(),
  /** Acknowledges messages. The same entry carries their redelivered records. */
  revive: command({ ends: arrayOf(tupleOf<[key: string, offsets: readonly number[]]>(isString, isNumbers)) }),
})

/** `uncounted` is 1 for true. */
export const popChanges = defineChanges({
  /**
   * If the group's offset is `from` (-1 for none), sets it to `next` and adds a popped batch. Returns whether it did.
   */
  pop: command({
    topic: isString,
    group: isString,
    queueId: isAnyNumber,
    popTimeMs: isAnyNumber,
    invisibleMs: isAnyNumber,
    from: isAnyNumber,
    next: isAnyNumber,
    offsets: isNumbers,
    uncounted: maybe(isAnyNumber),
  }).returns<boolean>(),
  /** Removes the messages from the popped batch. */
  ack: command({ key: isString, offsets: isNumbers }).returns<true>(),
  /** Moves the message to a new popped batch. Returns whether it was pending. */
  move: command({
    key: isString,
    offset: isAnyNumber,
    popTimeMs: isAnyNumber,
    invisibleMs: isAnyNumber,
    uncounted: isAnyNumber,
  }).returns<boolean>(),
})

export class PoppedBatches implements ReplicatedTable {
  readonly name = TABLE
  readonly ordered: OrderedPops
  readonly budget: TableBudget
  readonly #deps: PoppedBatchesDeps
  readonly #rows = new TableRows<Row>({
    name: 'popCheckpoints',
    bytes: ({ pending }, key) => poppedBatchBytes(key, pending.size),
  })
  readonly #indexes = {
    topic: this.#rows.indexBy(({ topic }) => topic, 'topic'),
    group: this.#rows.indexBy(({ group }) => group, 'group'),
  }
  readonly #queues = new Map<string, InFlight>()

  constructor(deps: PoppedBatchesDeps) {
    this.#deps = deps
    this.ordered = new OrderedPops(deps)
    this.#rows.drop = (key) => {
      const row = this.#rows.get(key)
      if (row !== undefined) this.#delete(row)
    }
    this.budget = {
      parts: [this.#rows, this.ordered.part],
      growth: commandGrowth(popCommands, {
        apply: ({ changes }) => totalGrowth(changes.map((change) => this.#growth(change[0], change.slice(1)))),
      }),
    }
  }

  get(key: string): PoppedBatch | undefined {
    return this.#rows.get(key)
  }

  /**
   * The popped batch to which a message was moved after `popTimeMs`, if it is still pending. Scans the queue's
   * popped batches.
   */
  movedTo(queue: PopQueue, offset: number, popTimeMs: number): PoppedBatch | undefined {
    for (const row of this.#queues.get(queueKey(queue))?.rows ?? []) {
      if (row.start === offset && row.popTimeMs > popTimeMs && row.pending.has(offset)) return row
    }
    return undefined
  }

  /** The popped batches to which renewals have moved these messages of the pop at `popTimeMs` (`renewals.ts`). */
  renewedAmong(queue: PopQueue, popTimeMs: number, offsets: readonly number[]): PoppedBatch[] {
    if (this.#queues.get(queueKey(queue))?.popTimes.has(popTimeMs - 1) !== true) return []
    return offsets.flatMap((offset) => {
      const row = this.#rows.get(poppedBatchKey(queue, offset, popTimeMs - 1))
      return row?.pending.size === 1 && row.pending.has(offset) ? row : []
    })
  }

  /** When the message was popped, in order or not, if it is unacknowledged. Scans the queue's popped batches. */
  popTimeOf(queue: PopQueue, offset: number): number | undefined {
    const flight = this.ordered.flightOf(queue)
    return this.holding(queue, offset)?.popTimeMs ?? (flight?.isPending(offset) === true ? flight.popTimeMs : undefined)
  }

  /** The popped batch in which the message is unacknowledged. Scans the queue's popped batches. */
  holding(queue: PopQueue, offset: number): PoppedBatch | undefined {
    for (const row of this.#queues.get(queueKey(queue))?.rows ?? []) if (row.pending.has(offset)) return row
    return undefined
  }

  all(): Iterable<PoppedBatch> {
    return this.#rows.values()
  }

  /** Number of popped, unacknowledged messages in the queue. */
  inFlight(queue: PopQueue): number {
    return this.#queues.get(queueKey(queue))?.pending ?? 0
  }

  /**
   * The group's popped and unacknowledged messages. They lie below its offset, because a pop advances the offset before
   * they are consumed.
   */
  unacknowledgedOf(queue: PopQueue): Unacknowledged | undefined {
    const state = this.#queues.get(queueKey(queue))
    if (state === undefined) return undefined
    let first = Infinity
    // Each set is in ascending order.
    for (const { pending } of state.rows) first = Math.min(first, pending.values().next().value ?? Infinity)
    const queueOffsets = {
      *[Symbol.iterator]() {
        for (const { pending } of state.rows) yield* pending
      },
    }
    return { count: state.pending, first, queueOffsets }
  }

  readonly apply = commandHandlers(popCommands, {
    apply: ({ changes }) =>
      changes.map((change) =>
        (this.#change.commands.has(change[0]) ? this.#change : this.ordered.change)(change[0], change.slice(1)),
      ),
    revive: ({ ends }) => {
      for (const [key, offsets] of ends) this.#acknowledge(key, offsets)
    },
  })

  forgetTopic(topic: string): void {
    this.#forget('topic', topic)
  }

  /**
   * If the offsets are kept, so are the popped batches: unacknowledged messages lie before the offsets and would not be
   * redelivered.
   */
  forgetGroup(group: string, withOffsets: boolean): void {
    if (withOffsets) this.#forget('group', group)
  }

  /** The popped batches of all groups in a queue. */
  ofQueue({ topic, queueId }: Omit<PopQueue, 'group'>): PoppedBatch[] {
    return this.#rowsOf(topic, queueId)
  }

  *ofGroup(group: string): Generator<PoppedBatch> {
    for (const key of this.#indexes.group.get(group)) {
      const row = this.#rows.get(key)
      if (row !== undefined) yield row
    }
  }

  /** Adds a popped batch that comes with its queue from another broker group. */
  restore(queue: PopQueue, moved: Delivery): void {
    const row = rowOf(queue, moved, this.#deps.clock)
    if (!this.#rows.has(row.key) && moved.offsets.length > 0) this.#add(row)
  }

  forgetQueue(queue: Omit<PopQueue, 'group'>): void {
    for (const row of this.#rowsOf(queue.topic, queue.queueId)) this.#delete(row)
    this.ordered.forgetQueue(queue)
  }

  #rowsOf(topic: string, queueId: number): Row[] {
    return this.#rows.rowsOf(this.#indexes.topic, topic).filter((row) => row.queueId === queueId)
  }

  offsetReset(queue: PopQueue): void {
    this.ordered.onOffsetReset(queue)
  }

  #forget(kind: 'topic' | 'group', name: string): void {
    for (const row of this.#rows.rowsOf(this.#indexes[kind], name)) this.#delete(row)
    this.ordered.forget(kind, name)
  }

  takeChanges(): ReadonlyMap<string, unknown> {
    return new Map([...this.#rows.takeChanges(encode), ...this.ordered.takeChanges()])
  }

  *rows(): Generator<readonly [key: string, value: unknown]> {
    // Keys of ordered rows start with a character that sorts after every valid name character.
    yield* this.#rows.sorted(encode)
    yield* this.ordered.rows()
  }

  load(rows: Iterable<readonly [key: string, value: unknown]>): void {
    const all = [...rows]
    this.ordered.load(all.filter(([key]) => OrderedPops.isOrderedKey(key)))
    this.#rows.load(
      all.filter(([key]) => !OrderedPops.isOrderedKey(key)),
      (value, key) => decode(key, value, this.#deps.clock),
    )
    this.#queues.clear()
    for (const row of this.#rows.values()) this.#index(row)
  }

  readonly #growth = commandGrowth(
    { pop: popChanges.pop, move: popChanges.move, orderPop: orderChanges.pop },
    {
      pop: (pop) => {
        const { length } = pop.offsets
        const key = poppedBatchKey(pop, pop.offsets[0] ?? 0, pop.popTimeMs)
        return {
          offsets: this.#deps.offsetGrowth(pop),
          popCheckpoints: length === 0 ? 0 : TableRows.bytesOfNew(key, poppedBatchBytes(key, length)),
        }
      },
      move: ({ key }) => {
        // Moving the last message replaces the popped batch, so a consumer can always renew a single message.
        const row = this.#rows.get(key)
        if (row === undefined || row.pending.size === 1) return NO_GROWTH
        return { popCheckpoints: TableRows.bytesOfNew(key, poppedBatchBytes(key, 1)) }
      },
      orderPop: (pop) => ({
        offsets: this.#deps.offsetGrowth(pop),
        orderedPops: this.ordered.growth(pop, pop.offsets.length, pop.attemptId, pop.recipient !== undefined),
      }),
    },
  )

  readonly #change = commandHandlers(popChanges, {
    pop: (args) => this.#pop(args),
    ack: ({ key, offsets }) => {
      this.#acknowledge(key, offsets)
      return true
    },
    move: (args) => this.#move(args),
  })

  #pop(args: ArgsOf<typeof popChanges.pop>): boolean {
    const { topic, group, queueId, popTimeMs, invisibleMs, from, next, offsets, uncounted } = args
    const queue = { topic, group, queueId }
    if (this.#deps.isPopClosed(queue)) return false
    if ((this.#deps.offsetOf(queue) ?? -1) !== from) return false
    const start = offsets[0]
    if (start !== undefined) {
      const delivery = { start, popTimeMs, invisibleMs, isUncounted: uncounted === 1, offsets }
      const row = rowOf(queue, delivery, this.#deps.clock)
      if (this.#rows.has(row.key)) return false
      this.#add(row)
    }
    this.#deps.commit(queue, next)
    return true
  }

  #move({ key, offset, popTimeMs, invisibleMs, uncounted }: ArgsOf<typeof popChanges.move>): boolean {
    const row = this.#rows.get(key)
    if (row?.pending.has(offset) !== true) return false
    this.#acknowledge(row.key, [offset])
    const delivery = { start: offset, popTimeMs, invisibleMs, isUncounted: uncounted === 1, offsets: [offset] }
    // A renewal is not dated after the pop, and its `invisibleMs` includes the time that has passed (`renewals.ts`).
    this.#add(rowOf(row, delivery, this.#deps.clock, popTimeMs > row.popTimeMs ? invisibleMs : row.heldMs))
    return true
  }

  #acknowledge(key: string, offsets: readonly number[]): void {
    const row = this.#rows.get(key)
    if (row === undefined) return
    const inFlight = this.#queues.get(row.queueKey)
    assert(inFlight !== undefined, 'every popped batch is indexed by its queue')
    let count = 0
    for (const offset of offsets) if (row.pending.delete(offset)) count++
    inFlight.pending -= count
    assert(inFlight.pending >= row.pending.size, 'the in-flight count of a queue must cover each of its batches')
    if (row.pending.size === 0) this.#delete(row)
    else if (count > 0) this.#rows.touch(key)
  }

  #add(row: Row): void {
    this.#rows.set(row.key, row)
    this.#index(row)
  }

  #index(row: Row): void {
    const inFlight = this.#queues.getOrInsertComputed(row.queueKey, noneInFlight)
    inFlight.rows.add(row)
    inFlight.popTimes.set(row.popTimeMs, (inFlight.popTimes.get(row.popTimeMs) ?? 0) + 1)
    inFlight.pending += row.pending.size
  }

  #delete(row: Row): void {
    this.#rows.delete(row.key)
    const key = row.queueKey
    const inFlight = this.#queues.get(key)
    if (inFlight === undefined) return
    inFlight.rows.delete(row)
    const others = (inFlight.popTimes.get(row.popTimeMs) ?? 1) - 1
    if (others === 0) inFlight.popTimes.delete(row.popTimeMs)
    else inFlight.popTimes.set(row.popTimeMs, others)
    inFlight.pending -= row.pending.size
    if (inFlight.rows.size > 0) return
    assert(inFlight.pending === 0, 'a queue without popped batches must have no messages in flight')
    assert(inFlight.popTimes.size === 0, 'a queue without popped batches must have no pop times')
    this.#queues.delete(key)
  }
}

export function poppedBatchKey(queue: PopQueue, start: number, popTimeMs: number): string {
  return `${queueKey(queue)}@${start}@${popTimeMs}`
}

function rowOf(
  queue: PopQueue,
  { start, popTimeMs, invisibleMs, isUncounted, offsets }: Delivery,
  clock: Clock,
  durationMs = invisibleMs,
): Row {
  const remainingMs = popTimeMs + invisibleMs - clock.nowMs()
  const isRecounted = durationMs <= RECOUNTED_MAX_MS && remainingMs > -STALE_MS
  const heldMs = isRecounted ? durationMs : Math.min(durationMs, remainingMs)
  return {
    topic: queue.topic,
    group: queue.group,
    queueId: queue.queueId,
    queueKey: queueKey(queue),
    key: poppedBatchKey(queue, start, popTimeMs),
    start,
    popTimeMs,
    invisibleMs,
    isUncounted,
    pending: new Set(offsets),
    seenMs: clock.monotonicMs(),
    heldMs,
  }
}

/** Offsets are delta-encoded to keep the numbers small. */
function encode({ invisibleMs, isUncounted, pending }: Row): unknown {
  const sorted = [...pending].sort((a, b) => a - b)
  return [invisibleMs, Number(isUncounted), ...sorted.map((offset, at) => offset - (sorted[at - 1] ?? 0))]
}

function decode(key: string, value: unknown, clock: Clock): Row {
  const [topic = '', group = '', queueId, start, popTimeMs] = key.split('@')
  const [invisibleMs = 0, uncounted, ...deltas] = numbersOf(value)
  const offsets: number[] = []
  for (const delta of deltas) offsets.push((offsets.at(-1) ?? 0) + delta)
  return rowOf(
    { topic, group, queueId: Number(queueId) },
    { start: Number(start), popTimeMs: Number(popTimeMs), invisibleMs, isUncounted: uncounted === 1, offsets },
    clock,
  )
}
