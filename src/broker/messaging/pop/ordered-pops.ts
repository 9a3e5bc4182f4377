/**
 * Ordered pops (RocketMQ ConsumerOrderInfoManager). A queue is blocked for a group until the delivered messages are
 * acknowledged or visible again; delivery then resumes at the first unacknowledged message. There is at most one row
 * per queue and group. The rows belong to the table in `popped-batches.ts`.
 */
import type { Clock } from '../../../lib/clock.ts'
import { TableRows } from '../../foundation/metadata/table-rows.ts'
import { decodeRecipient, Flight, type FlightState, isRecipient } from './flight.ts'
import { type NewVisibility, RECOUNTED_MAX_MS } from './invisibility.ts'
import { isNumbers, listOf, numbersOf } from './lists.ts'
import { type PoppedBatchesDeps, type PopQueue, queueKey } from './pop-queue.ts'
import { type BudgetedRows, textBytes } from '../../foundation/common/budgets.ts'
import { type ArgsOf, command, commandHandlers, defineChanges, isAnyNumber } from '../../foundation/common/commands.ts'
import { isString, maybe } from '../../../lib/guards.ts'

interface Row extends PopQueue {
  /** Number of earlier deliveries of each message. */
  readonly counts: readonly number[]
  readonly flight: Flight
}

/** An ordered pop that has a recipient. */
export interface HeldPop extends PopQueue {
  readonly popTimeMs: number
  readonly recipientId: string
}

/**
 * An ordered pop as it moves to another broker group. It has no recipient, because the gateway may never report that to
 * the other group.
 */
type MovedPop = { readonly [Name in Exclude<keyof FlightState, 'end'>]: Readonly<FlightState[Name]> } & Pick<
  Row,
  'counts'
>

/** An ordered pop with unacknowledged messages. */
export interface UnfinishedPop extends PopQueue {
  readonly popTimeMs: number
  /** Counted from `popTimeMs`, until the queue unblocks. */
  readonly invisibleMs: number
  /** The unacknowledged queue offsets. */
  readonly offsets: readonly number[]
}

const PREFIX = '~order@'

const RECIPIENT_BYTES = 400

const rowBytes = (key: string, messages: number, attemptId: string, isHeld: boolean): number =>
  640 + key.length + textBytes(attemptId) + 40 * messages + (isHeld ? RECIPIENT_BYTES : 0)

interface Moved extends NewVisibility {
  readonly offset: number
  readonly isUncounted: boolean
  readonly isRenewal?: boolean | undefined
}

/** The arguments that identify a pop. */
const ofPop = { topic: isString, group: isString, queueId: isAnyNumber, popTimeMs: isAnyNumber }

/** All but `pop` return whether they found their row. */
export const orderChanges = defineChanges({
  /** Blocks the queue if the group's offset is `from` (-1 for none). Returns the earlier deliveries of each message. */
  pop: command({
    ...ofPop,
    invisibleMs: isAnyNumber,
    from: isAnyNumber,
    offsets: isNumbers,
    attemptId: isString,
    recipient: maybe(isRecipient),
  })
    .returns<readonly number[] | false>()
    .storedAs('orderPop'),
  /** Acknowledges a message, and commits the first unacknowledged offset. */
  ack: command({ ...ofPop, offset: isAnyNumber })
    .returns<boolean>()
    .storedAs('orderAck'),
  /** Changes when the message becomes visible. `uncounted` and `renewal` are 1 for true. */
  move: command({
    ...ofPop,
    offset: isAnyNumber,
    visibleMs: isAnyNumber,
    uncounted: isAnyNumber,
    renewal: maybe(isAnyNumber),
    invisibleMs: maybe(isAnyNumber),
  })
    .returns<boolean>()
    .from(({ topic, group, queueId }: PopQueue, popTimeMs: number, moved: Moved) => {
      const { offset, visibleMs, invisibleMs, isUncounted, isRenewal = false } = moved
      const renewal = isRenewal || invisibleMs !== undefined ? Number(isRenewal) : undefined
      return {
        topic,
        group,
        queueId,
        popTimeMs,
        offset,
        visibleMs,
        uncounted: Number(isUncounted),
        renewal,
        invisibleMs,
      }
    })
    .storedAs('orderMove'),
  /** Records that the recipient has received the messages. */
  confirm: command({ ...ofPop, recipientId: isString })
    .returns<boolean>()
    .storedAs('orderConfirm'),
  /**
   * Ends a pop whose recipient has this id, and decides which of its messages use up an attempt. The leader proposes it
   * together with the next pop.
   */
  release: command({ ...ofPop, recipientId: isString, nowMs: isAnyNumber })
    .returns<boolean>()
    .storedAs('orderRelease'),
  /** Unblocks the queue. Its unacknowledged messages are delivered again. */
  drop: command({ key: isString }).returns<boolean>().storedAs('orderDrop'),
})

export class OrderedPops {
  readonly #deps: PoppedBatchesDeps
  readonly #rows = new TableRows<Row>({
    name: 'orderedPops',
    bytes: ({ flight }, key) => rowBytes(key, flight.offsets.length, flight.attemptId, flight.holder !== undefined),
  })
  readonly part: BudgetedRows = this.#rows
  readonly #indexes = {
    topic: this.#rows.indexBy(({ topic }) => topic, 'topic'),
    group: this.#rows.indexBy(({ group }) => group, 'group'),
  }

  readonly #byRecipient = this.#rows.indexBy(({ flight }) => flight.recipientId)

  constructor(deps: PoppedBatchesDeps) {
    this.#deps = deps
  }

  static isOrderedKey(key: string): boolean {
    return key.startsWith(PREFIX)
  }

  /** The queue's pop, until all of its messages are acknowledged. With `popTimeMs`, only if it is that pop. */
  flightOf(queue: PopQueue, popTimeMs?: number): Flight | undefined {
    const flight = this.#rows.size === 0 ? undefined : this.#rows.get(keyOf(queue))?.flight
    return popTimeMs === undefined || flight?.popTimeMs === popTimeMs ? flight : undefined
  }

  /** The pop that a new one must wait for. A retry of the same attempt does not wait, and gets the same messages. */
  flightBefore(queue: PopQueue, attemptId = ''): Flight | undefined {
    const flight = this.flightOf(queue)
    return attemptId !== '' && attemptId === flight?.attemptId ? undefined : flight
  }

  /** How many bytes a pop of this many messages would add. */
  growth(queue: PopQueue, messages: number, attemptId: string, isHeld: boolean): number {
    const key = keyOf(queue)
    return Math.max(0, TableRows.bytesOfNew(key, rowBytes(key, messages, attemptId, isHeld)) - this.#rows.bytesAt(key))
  }

  /** The latest delivery of a message, while its pop is unfinished. Attempts count from 1. */
  deliveryOf(queue: PopQueue, offset: number) {
    const row = this.#rows.get(keyOf(queue))
    const at = row?.flight.offsets.indexOf(offset) ?? -1
    if (row === undefined || at < 0) return undefined
    const { flight } = row
    const attempt = (row.counts[at] ?? 0) + 1
    return {
      attempt,
      nextAttempt: attempt + Number(flight.uncounted[at] !== true),
      isAcknowledged: flight.acked[at] === true,
      isPostponed: (flight.visibleMs[at] ?? 0) > 0 && flight.holder === undefined,
      visibleMs: this.#deps.clock.nowMs() + Math.ceil(flight.remainingMs),
    }
  }

  /** The pops whose recipient currently has this id. */
  heldBy(recipientId: string): HeldPop[] {
    return this.#rows.rowsOf(this.#byRecipient, recipientId).map(({ topic, group, queueId, flight: { popTimeMs } }) => {
      return { topic, group, queueId, popTimeMs, recipientId }
    })
  }

  *unfinished(): Generator<UnfinishedPop> {
    for (const { topic, group, queueId, flight } of this.#rows.values()) {
      const { popTimeMs } = flight
      const offsets = flight.offsets.filter((_offset, at) => flight.acked[at] !== true)
      const invisibleMs = this.#deps.clock.nowMs() + flight.remainingMs - popTimeMs
      yield { topic, group, queueId, popTimeMs, invisibleMs, offsets }
    }
  }

  readonly change = commandHandlers(orderChanges, {
    pop: (pop) => this.#pop(pop),
    ack: (ack) =>
      this.#changeMessage(ack, (row, at) => {
        row.flight.acknowledge(at)
        this.#deps.commit(row, row.flight.next)
        if (!row.flight.isFinished) confirm(row.flight)
      }),
    move: (move) =>
      this.#changeMessage(move, ({ flight }, at) => flight.hide(at, move, move.uncounted === 1, move.renewal === 1)),
    confirm: (pop) => this.#changeHeld(pop, confirm),
    release: (pop) =>
      this.#changeHeld(pop, (flight) => {
        // A redelivery counts as a retry only if the application has surely seen the message. That is true only of the
        // oldest unacknowledged message, and only if the response has arrived.
        flight.uncounted.fill(true)
        if (flight.unconfirmedId === undefined) flight.uncounted[flight.acked.indexOf(false)] = false
        flight.release(pop.nowMs)
        return true
      }),
    drop: ({ key }) => this.#rows.delete(key),
  })

  /** Drops the row after an offset reset, because a late acknowledgement would undo the reset. */
  onOffsetReset(queue: PopQueue): void {
    this.#rows.delete(keyOf(queue))
  }

  /** The rows of all groups in a queue, by key. */
  ofQueue({ topic, queueId }: Omit<PopQueue, 'group'>): (readonly [key: string, row: Readonly<Row>])[] {
    return this.#indexes.topic.get(topic).flatMap((key) => {
      const row = this.#rows.get(key)
      return row?.queueId === queueId ? [[key, row] as const] : []
    })
  }

  /** Adds a row that comes with its queue from another broker group. */
  restore(queue: PopQueue, moved: MovedPop): void {
    const encoded = encodeState(moved, moved.counts)
    this.#rows.set(keyOf(queue), decode(keyOf(queue), encoded, this.#deps.clock))
  }

  forgetQueue(queue: Omit<PopQueue, 'group'>): void {
    for (const [key] of this.ofQueue(queue)) this.#rows.delete(key)
  }

  forget(kind: 'topic' | 'group', name: string): void {
    for (const key of this.#indexes[kind].get(name)) this.#rows.delete(key)
  }

  takeChanges(): Map<string, unknown> {
    return this.#rows.takeChanges(encode)
  }

  rows(): Iterable<readonly [key: string, value: unknown]> {
    return this.#rows.sorted(encode)
  }

  load(rows: Iterable<readonly [key: string, value: unknown]>): void {
    this.#rows.load(rows, (value, key) => decode(key, value, this.#deps.clock))
  }

  #changeMessage(pop: ArgsOf<typeof orderChanges.ack>, change: (row: Row, at: number) => void): boolean {
    const key = keyOf(pop)
    const row = this.#rows.get(key)
    const at = row?.flight.popTimeMs === pop.popTimeMs ? row.flight.offsets.indexOf(pop.offset) : -1
    if (row === undefined || at < 0) return false
    const { recipientId } = row.flight
    change(row, at)
    this.#byRecipient.move(key, recipientId, row.flight.recipientId)
    if (row.flight.isFinished) this.#rows.delete(key)
    else this.#rows.touch(key)
    return true
  }

  /** `change` returns whether it has changed anything. */
  #changeHeld(pop: HeldPop, change: (flight: Flight) => boolean): boolean {
    const key = keyOf(pop)
    const row = this.#rows.get(key)
    if (row?.flight.popTimeMs !== pop.popTimeMs || row.flight.recipientId !== pop.recipientId) return false
    if (change(row.flight)) this.#rows.touch(key)
    this.#byRecipient.move(key, pop.recipientId, row.flight.recipientId)
    return true
  }

  #pop(pop: ArgsOf<typeof orderChanges.pop>): readonly number[] | false {
    const { topic, group, queueId, popTimeMs, from, offsets, attemptId } = pop
    const queue = { topic, group, queueId }
    if (this.#deps.isPopClosed(queue)) return false
    if ((this.#deps.offsetOf(queue) ?? -1) !== from) return false
    const expired = this.flightBefore(queue, attemptId)
    if (expired !== undefined && expired.earliestPopTimeMs > popTimeMs) return false
    const before = this.#rows.get(keyOf(queue))
    const counts = offsets.map((offset) => {
      const at = before?.flight.offsets.indexOf(offset) ?? -1
      // A retry of the same attempt lost its response, so it does not count as another delivery.
      const isCounted = expired !== undefined && expired.uncounted[at] !== true
      return at < 0 ? 0 : (before?.counts[at] ?? 0) + Number(isCounted)
    })
    const flight = Flight.start(this.#deps.clock, pop, rangeOf(offsets), decodeRecipient(pop.recipient))
    this.#rows.set(keyOf(queue), { topic, group, queueId, counts, flight })
    // Gives the group a committed offset, even if nothing is ever acknowledged.
    if (from === -1) this.#deps.commit(queue, offsets[0] ?? 0)
    return counts
  }
}

/** Once the consumer is known to have the messages, their next delivery counts as a retry again. */
function confirm(flight: Flight): boolean {
  if (flight.unconfirmedId === undefined && !flight.isReleased) return false
  flight.uncounted.fill(false)
  flight.confirm()
  return true
}

const rangeOf = (offsets: readonly number[]) => ({ offsets, end: (offsets.at(-1) ?? 0) + 1 })

export function keyOf(queue: PopQueue): string {
  return PREFIX + queueKey(queue)
}

function encodeState(state: Omit<MovedPop, 'counts'>, counts: readonly number[]): unknown[] {
  const { popTimeMs, invisibleMs, attemptId, offsets, visibleMs, acked, uncounted } = state
  return [popTimeMs, invisibleMs, attemptId, offsets, counts, [...visibleMs], [...acked], [...uncounted]]
}

const encode = ({ flight, counts }: Row): unknown => [...encodeState(flight, counts), ...flight.encodeHold()]

function decode(key: string, value: unknown, clock: Clock): Row {
  const [topic = '', group = '', queueId] = key.slice(PREFIX.length).split('@')
  const [popTime, invisible, attemptId, offsets, counts, visibleMs, acked, uncounted, ...hold] = listOf(value)
  const [popTimeMs = 0, invisibleMs = 0] = numbersOf([popTime, invisible])
  const state = {
    popTimeMs,
    invisibleMs,
    attemptId: String(attemptId),
    ...rangeOf(numbersOf(offsets)),
    visibleMs: [...numbersOf(visibleMs)],
    acked: listOf(acked).map((one) => one === true),
    uncounted: listOf(uncounted).map((one) => one === true),
  }
  // A row that has moved here has no stored durations, and its times may lie hours of renewals after the pop.
  const flight = new Flight(clock, state, hold, (timeMs) =>
    Math.min(timeMs, popTimeMs + Math.max(invisibleMs, RECOUNTED_MAX_MS, timeMs - clock.nowMs())),
  )
  return { topic, group, queueId: Number(queueId), counts: numbersOf(counts), flight }
}
