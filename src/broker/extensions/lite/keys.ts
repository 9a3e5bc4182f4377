/**
 * The replicated state of the lite topics that a group is working on, keyed by `topic@group@key`.
 *
 * A wildcard group has a row for each key with unconsumed messages before its cursor, and nothing for the others. Any
 * other group has a consumer offset for each key, as in RocketMQ, and a row only while messages are in flight or have
 * failed.
 */
import type { Clock } from '../../../lib/clock.ts'
import { liteQueueName, parseLiteQueueName } from '../../../message/logical-queues.ts'
import { NO_GROWTH, sumOf, type TableBudget, totalGrowth } from '../../foundation/common/budgets.ts'
import {
  type ArgsOf,
  command,
  commandGrowth,
  commandHandlers,
  defineChanges,
  defineCommands,
  isAnyNumber,
  isChange,
  unchecked,
} from '../../foundation/common/commands.ts'
import { arrayOf, isBoolean, isString, maybe } from '../../../lib/guards.ts'
import { removeLogicalQueues } from '../../foundation/common/queue-commands.ts'
import type { ReplicatedTable } from '../../foundation/common/ports.ts'
import type { ConsumerOffsets, GroupQueue } from '../../foundation/metadata/consumer-offsets.ts'
import { RowTable, TableRows } from '../../foundation/metadata/table-rows.ts'
import { isNumbers, listOf, numbersOf } from '../../messaging/pop/lists.ts'
import { decodeRecipient, Flight, isRecipient } from '../../messaging/pop/flight.ts'
import type { PopRecipient } from '../../foundation/api/shapes.ts'
import type { LiteCursors } from './cursors.ts'
import type { Binding } from './groups.ts'
import type { TableDeps } from '../../foundation/api/feature.ts'

export interface LiteKeysDeps {
  readonly cursors: LiteCursors
  readonly offsets: ConsumerOffsets
  readonly isKnown: (binding: Binding) => boolean
  readonly isFenced: TableDeps['isFenced']
  readonly applying: () => { readonly index: number }
  readonly clock: Clock
}

/** The state of one key for one group. */
export interface KeyRow extends Binding {
  readonly id: string
  /** The first unconsumed queue offset. */
  next: number
  /**
   * For a wildcard group, the queue offset after the last message of the key that it has scanned. For other groups,
   * `UNSCANNED`.
   */
  end: number
  /** The failed deliveries of the message at `next`, not counting a delivery that is in flight. */
  failures: number
  flight: Flight | undefined
}

/** A read of one key. `from` is the position that it was based on, and `end` the position after it. */
export interface Taken {
  readonly key: string
  readonly from: number
  readonly end: number
  readonly offsets: readonly number[]
}

export const UNSCANNED = -1
/** In a stored row, it replaces the time at which a message becomes visible. */
const ACKED = -1
/** The most messages of one key in a flight, because a stored row has 32 bits for `Flight.uncounted`. */
export const PER_KEY_MAX = 32
/** A pop's result for a key whose state has changed since it was read. */
export const REJECTED = -1

const TABLE = 'liteKeys'
/**
 * The size includes a `Flight`, so a pop of an existing row needs no further memory. A full budget then never blocks
 * the pops that would free it.
 */
const ROW_BYTES = 512

export const prefixOf = ({ topic, group }: Binding): string => `${topic}@${group}@`

export const keyOfId = (id: string): string => id.slice(id.lastIndexOf('@') + 1)

/**
 * The number of failed deliveries that the first unconsumed message will have if its flight ends without an
 * acknowledgement. The later messages of the flight count no failure, because they were only waiting for the first.
 */
export function failuresOf({ failures, flight, next }: KeyRow): number {
  // A response that was lost never reached the application, so it does not count as a failure.
  if (flight === undefined || (flight.isReleased && flight.unconfirmedId !== undefined)) return failures
  return failures + Number(flight.uncounted[flight.offsets.indexOf(next)] !== true)
}

/** The flight of the row, if it is that of the pop at `popTimeMs` and the message is unacknowledged in it. */
export function flightWith(row: KeyRow | undefined, queueOffset = NaN, popTimeMs = NaN): Flight | undefined {
  return row?.flight?.popTimeMs === popTimeMs && row.flight.isPending(queueOffset) ? row.flight : undefined
}

export const liteCommands = defineCommands(TABLE, {
  /** Takes `liteChanges`, and returns their results. */
  apply: command({ changes: arrayOf(isChange) }).returns<readonly unknown[]>(),
  /** The store removes expired lite topics. None of them has a row, and `Expiration` deletes their offsets. */
  removeLogicalQueues,
})

/** Every change begins with these arguments. */
const names = { topic: isString, group: isString }
const ANY_BINDING = { topic: '', group: '' }
const receipt = { ...names, liteTopic: isString, queueOffset: isAnyNumber, popTimeMs: isAnyNumber }
const isKeys = arrayOf(isString)

type EncodedTaken = readonly [key: string, from: number, end: number, ...offsets: number[]]
const isTaken = (value: unknown): value is EncodedTaken =>
  Array.isArray(value) && value.every((item, at) => (at === 0 ? isString(item) : isAnyNumber(item)))
export const encodeTaken = ({ key, from, end, offsets }: Taken): EncodedTaken => [key, from, end, ...offsets]

export const liteChanges = defineChanges({
  /** Creates the cursor of a wildcard group at its committed offsets. */
  open: command({ ...names, queues: isAnyNumber }),
  /** Moves the cursor, and adds or extends rows. Returns whether the cursor was still at `from`. */
  scan: command({
    ...names,
    generation: isAnyNumber,
    from: unchecked<readonly number[]>,
    to: isNumbers,
    keys: isKeys,
    firsts: isNumbers,
    ends: isNumbers,
  }).returns<boolean>(),
  /** Puts messages in flight. Returns, for each key, the failed deliveries of its first message, or `REJECTED`. */
  pop: command({
    ...names,
    popTimeMs: isAnyNumber,
    invisibleMs: isAnyNumber,
    attemptId: isString,
    isWildcard: isBoolean,
    taken: arrayOf(isTaken),
    recipient: maybe(isRecipient),
  }).returns<number[]>(),
  /**
   * Makes the response of a repeated pop the recipient of the keys' messages. Returns, for each key, whether those
   * messages are still in flight.
   */
  repeat: command({ ...names, keys: isKeys, popTimeMs: isAnyNumber, recipient: isRecipient }).returns<boolean[]>(),
  /** Records that the recipient has received its messages, in any topic and group. */
  confirm: command({ ...names, recipientId: isString }).from((recipientId: string) => ({
    recipientId,
    ...ANY_BINDING,
  })),
  /**
   * Ends the flights of the recipient, in any topic and group, and returns whether there were any. The leader proposes
   * it with the next pop after a response that was never confirmed, which then counts as no failure.
   */
  release: command({ ...names, recipientId: isString, nowMs: isAnyNumber })
    .returns<boolean>()
    .from((recipientId: string, nowMs: number) => ({ recipientId, nowMs, ...ANY_BINDING })),
  ack: command({ ...names, keys: isKeys, queueOffsets: isNumbers, popTimesMs: isNumbers }),
  /** Acknowledges a message whose dead letter is in the same entry. */
  bury: command(receipt),
  /** Changes when messages become visible. Returns whether the first was in flight. */
  hide: command({
    ...receipt,
    visibleMs: isAnyNumber,
    isUncounted: isBoolean,
    includesLater: isBoolean,
    isRenewal: isBoolean,
    invisibleMs: maybe(isAnyNumber),
  }).returns<boolean>(),
  /** Advances the group's offset in the parent topic. */
  pass: command({ ...names, generation: isAnyNumber, queueId: isAnyNumber, from: isAnyNumber, to: isAnyNumber }),
  /** Deletes the offset in a key that has no messages, unless it has changed. */
  forget: command({ ...names, key: isString, queueOffset: isAnyNumber }),
  /** Deletes the row of this table or the cursor that has this id. Unconsumed messages are delivered again. */
  drop: command({ ...names, key: isString }).from((id: string) => {
    const [topic = '', group = '', key = ''] = id.split('@')
    return { topic, group, key }
  }),
})

export class LiteKeys extends RowTable<KeyRow> implements ReplicatedTable {
  readonly name = TABLE
  readonly budget: TableBudget = {
    parts: [this.stored],
    growth: commandGrowth(liteCommands, {
      apply: ({ changes }) => totalGrowth(changes.map((change) => this.#growth(change[0], change.slice(1)))),
    }),
  }
  /** Called during apply when the row or the offset of a key has changed. */
  onChange: (binding: Binding, id: string) => void = () => {}
  readonly #deps: LiteKeysDeps
  readonly #byTopic = this.stored.indexBy(({ topic }) => topic, 'topic')
  readonly #byGroup = this.stored.indexBy(({ group }) => group, 'group')
  readonly #byRecipient = this.stored.indexBy(({ flight }) => flight?.recipientId)

  constructor(deps: LiteKeysDeps) {
    super({ name: TABLE, bytes: () => ROW_BYTES }, { encode, decode: (value, id) => decode(value, id, deps.clock) })
    this.#deps = deps
    this.stored.isShortLived = true
    this.stored.drop = (id) => this.#drop(id)
  }

  get(id: string): KeyRow | undefined {
    return this.stored.get(id)
  }

  all(): Iterable<KeyRow> {
    return this.stored.values()
  }

  /** The iterator remains valid while the table changes. */
  *of({ topic, group }: Binding): Generator<KeyRow> {
    for (const id of this.#byGroup.values(group)) {
      const row = this.stored.get(id)
      if (row?.topic === topic) yield row
    }
  }

  /** The rows in flight whose recipient currently has this id. */
  heldBy(recipientId: string): KeyRow[] {
    return this.stored.rowsOf(this.#byRecipient, recipientId)
  }

  countOf(group: string): number {
    return this.#byGroup.count(group)
  }

  /** The offset of a group that is not a wildcard group. */
  offsetOf({ topic, group }: Binding, key: string): number | undefined {
    return this.#deps.offsets.get(liteQueueName(topic, key), group, 0)
  }

  /** How much an offset for each of `keys` would add to the budget `offsets`. */
  offsetGrowth({ topic, group }: Binding, keys: readonly string[]): number {
    return sumOf(keys, (key) => this.#deps.offsets.growth(liteQueueName(topic, key), group, [0]))
  }

  /**
   * Called during apply. Moves the offset of a group that is not a wildcard group, and voids the receipts of the key.
   */
  seek(binding: Binding, key: string, queueOffset: number): void {
    if ((this.offsetOf(binding, key) ?? 0) === queueOffset) return
    const id = prefixOf(binding) + key
    this.#drop(id)
    this.#commit(binding, key, queueOffset)
    this.onChange(binding, id)
  }

  readonly apply = commandHandlers(liteCommands, {
    apply: ({ changes }) => changes.map((change) => this.#change(change[0], change.slice(1))),
    removeLogicalQueues() {},
  })

  /** A reset in the parent topic restarts a wildcard group at its committed offsets. */
  offsetReset({ topic, group }: GroupQueue): void {
    const lite = parseLiteQueueName(topic)
    if (lite === undefined) {
      for (const row of this.of({ topic, group })) if (row.end !== UNSCANNED) this.#delete(row)
      return this.#deps.cursors.set({ topic, group }, undefined)
    }
    const binding = { topic: lite.parent, group }
    const id = prefixOf(binding) + lite.key
    if (this.stored.get(id)?.end === UNSCANNED) this.#drop(id)
    this.onChange(binding, id)
  }

  forgetTopic(topic: string): void {
    for (const id of this.#byTopic.get(topic)) this.#drop(id)
  }

  forgetGroup(group: string): void {
    for (const id of this.#byGroup.get(group)) this.#drop(id)
  }

  readonly #growth = commandGrowth(liteChanges, {
    open: ({ topic, group, queues }) => ({
      liteCursors: this.#deps.cursors.growth({ topic, group }, queues),
      offsets: this.#deps.offsets.growth(topic, group, [...Array<void>(queues).keys()]),
    }),
    scan: ({ topic, group, to, keys }) => ({
      liteKeys: this.#rowGrowth({ topic, group }, keys),
      liteCursors: this.#deps.cursors.growth({ topic, group }, to.length),
    }),
    pop: ({ topic, group, isWildcard, taken }) => {
      if (isWildcard) return NO_GROWTH
      const binding = { topic, group }
      const keys = taken.map(([key]) => key)
      return { liteKeys: this.#rowGrowth(binding, keys), offsets: this.offsetGrowth(binding, keys) }
    },
  })

  #rowGrowth(binding: Binding, keys: readonly string[]): number {
    const prefix = prefixOf(binding)
    return sumOf(keys, (key) => (this.stored.has(prefix + key) ? 0 : TableRows.bytesOfNew(prefix + key, ROW_BYTES)))
  }

  readonly #change = commandHandlers(liteChanges, {
    open: (args) => this.#open(args, args.queues),
    scan: (args) => this.#scan(args),
    pop: (args) => this.#pop(args),
    repeat: (args) =>
      args.keys.map((key) => this.#repeat(this.#rowOf(args, key), args.popTimeMs, decodeRecipient(args.recipient))),
    confirm: ({ recipientId }) => this.#confirm(this.heldBy(recipientId)),
    release: ({ recipientId, nowMs }) => {
      const rows = this.heldBy(recipientId).filter(({ flight }) => flight?.isReleased === false)
      for (const row of rows) this.#update(row, () => row.flight?.release(nowMs))
      return rows.length > 0
    },
    ack: (args) =>
      args.keys.forEach((key, at) =>
        this.#ack(this.#rowOf(args, key), args.queueOffsets[at], args.popTimesMs[at], false),
      ),
    bury: (args) => this.#ack(this.#rowOf(args, args.liteTopic), args.queueOffset, args.popTimeMs, true),
    hide: (args) => this.#hide(args),
    pass: (args) => this.#pass(args),
    forget: ({ key, queueOffset, ...binding }) => {
      if (this.#rowOf(binding, key) === undefined && this.offsetOf(binding, key) === queueOffset) {
        this.#deps.offsets.remove(liteQueueName(binding.topic, key), binding.group)
      }
    },
    drop: ({ key, ...binding }) =>
      key === '' ? this.#deps.cursors.set(binding, undefined) : this.#drop(prefixOf(binding) + key),
  })

  #rowOf(binding: Binding, key: string): KeyRow | undefined {
    return this.stored.get(prefixOf(binding) + key)
  }

  #isOpen(binding: Binding): boolean {
    return this.#deps.isKnown(binding) && !this.#deps.isFenced(binding.topic, binding.group)
  }

  #open(binding: Binding, queues: number): void {
    const { cursors, offsets, applying } = this.#deps
    const { topic, group } = binding
    if (!this.#isOpen(binding) || cursors.get(binding) !== undefined) return
    offsets.startAtBeginning(topic, group, 0, queues)
    const next = Array.from({ length: queues }, (_, queueId) => offsets.get(topic, group, queueId) ?? 0)
    cursors.set(binding, { generation: applying().index, next })
  }

  #scan({ topic, group, generation, from, to, keys, firsts, ends }: ArgsOf<typeof liteChanges.scan>): boolean {
    const binding = { topic, group }
    const { cursors } = this.#deps
    const cursor = cursors.get(binding)
    if (cursor === undefined || cursor.generation !== generation || String(cursor.next) !== String(from)) return false
    cursors.set(binding, { generation: cursor.generation, next: to })
    const prefix = prefixOf(binding)
    keys.forEach((key, at) => {
      const id = prefix + key
      const end = ends[at] ?? 0
      const row = this.stored.get(id)
      if (row === undefined) this.#add(binding, id, firsts[at] ?? 0, end)
      else if (end > row.end && end > row.next) {
        row.end = end
        this.#touch(row)
      }
    })
    return true
  }

  #pop(pop: ArgsOf<typeof liteChanges.pop>): number[] {
    const holder = decodeRecipient(pop.recipient)
    const prefix = prefixOf(pop)
    const isOpen = this.#isOpen(pop)
    return pop.taken.map(([key, from, end, ...offsets]) => {
      const row = isOpen ? (this.stored.get(prefix + key) ?? this.#begin(pop, key, from)) : undefined
      if (row?.next !== from || (row.flight?.earliestPopTimeMs ?? -Infinity) > pop.popTimeMs) return REJECTED
      row.failures = failuresOf(row)
      const flight = Flight.start(this.#deps.clock, pop, { offsets, end }, holder)
      this.#setFlight(row, flight)
      this.#advance(row, flight)
      return row.failures
    })
  }

  /** Adds the row for a pop of a group that is not a wildcard group, if its offset is `from`. */
  #begin(pop: ArgsOf<typeof liteChanges.pop>, key: string, from: number): KeyRow | undefined {
    if (pop.isWildcard || (this.offsetOf(pop, key) ?? 0) !== from) return undefined
    const row = this.#add(pop, prefixOf(pop) + key, from, UNSCANNED)
    this.#commit(pop, key, from)
    return row
  }

  #ack(row: KeyRow | undefined, queueOffset = NaN, popTimeMs: number | undefined, isBuried: boolean): void {
    const flight = flightWith(row, queueOffset, popTimeMs)
    if (row === undefined || flight === undefined) return
    const at = flight.offsets.indexOf(queueOffset)
    flight.acknowledge(at)
    if (isBuried) for (let later = at + 1; later < PER_KEY_MAX; later++) flight.uncounted[later] = true
    // An acknowledgement proves that the whole response has arrived, so it confirms all of its keys. A dead letter
    // proves nothing, because the broker may have made it without the consumer.
    else if (flight.unconfirmedId !== undefined) this.#confirm(this.heldBy(flight.unconfirmedId))
    else if (flight.isReleased) this.#confirm([row])
    this.#advance(row, flight)
  }

  #confirm(rows: readonly KeyRow[]): void {
    for (const row of rows) this.#update(row, () => row.flight?.confirm())
  }

  #repeat(row: KeyRow | undefined, popTimeMs: number, holder: PopRecipient | undefined): boolean {
    if (row?.flight?.popTimeMs !== popTimeMs) return false
    if (row.flight.holder !== undefined) this.#update(row, () => row.flight?.handTo(holder))
    return true
  }

  /** Moves `next` to the first unacknowledged message of the flight, or past it. */
  #advance(row: KeyRow, { next, isFinished }: Flight): void {
    if (next !== row.next) {
      row.next = next
      row.failures = 0
      if (row.end === UNSCANNED) this.#commit(row, keyOfId(row.id), next)
    }
    if (isFinished) this.#setFlight(row, undefined)
    if (isFinished && next >= row.end) this.#delete(row)
    else this.#touch(row)
  }

  #hide(hide: ArgsOf<typeof liteChanges.hide>): boolean {
    const row = this.#rowOf(hide, hide.liteTopic)
    const flight = flightWith(row, hide.queueOffset, hide.popTimeMs)
    if (row === undefined || flight === undefined) return false
    const first = flight.offsets.indexOf(hide.queueOffset)
    this.#update(row, () => {
      for (let at = first; at < (hide.includesLater ? flight.offsets.length : first + 1); at++) {
        if (flight.acked[at] === false) flight.hide(at, hide, hide.isUncounted || at > first, hide.isRenewal)
      }
    })
    return true
  }

  #pass({ topic, group, generation, queueId, from, to }: ArgsOf<typeof liteChanges.pass>): void {
    const binding = { topic, group }
    const { cursors, offsets } = this.#deps
    if ((cursors.get(binding)?.generation ?? 0) !== generation || !this.#isOpen(binding)) return
    if ((offsets.get(binding.topic, binding.group, queueId) ?? 0) === from) offsets.move({ queueId, ...binding }, to)
  }

  #commit({ topic, group }: Binding, key: string, queueOffset: number): void {
    this.#deps.offsets.move({ topic: liteQueueName(topic, key), group, queueId: 0 }, queueOffset)
  }

  #add({ topic, group }: Binding, id: string, next: number, end: number): KeyRow {
    const row = { topic, group, id, next, end, failures: 0, flight: undefined }
    this.stored.set(id, row)
    this.onChange(row, id)
    return row
  }

  #setFlight(row: KeyRow, flight: Flight | undefined): void {
    this.#byRecipient.move(row.id, row.flight?.recipientId, flight?.recipientId)
    row.flight = flight
  }

  #update(row: KeyRow, changeFlight: () => void): void {
    const before = row.flight?.recipientId
    changeFlight()
    this.#byRecipient.move(row.id, before, row.flight?.recipientId)
    this.#touch(row)
  }

  #touch(row: KeyRow): void {
    this.stored.touch(row.id)
    this.onChange(row, row.id)
  }

  #delete(row: KeyRow): void {
    this.stored.delete(row.id)
    this.onChange(row, row.id)
  }

  /**
   * Deletes a row whose messages are not consumed. For a wildcard group it also deletes the cursor, so that the group
   * scans those messages again.
   */
  #drop(id: string): void {
    const row = this.stored.get(id)
    if (row === undefined) return
    if (row.end !== UNSCANNED) this.#deps.cursors.set(row, undefined)
    this.#delete(row)
  }
}

function encode({ next, end, failures, flight }: KeyRow): unknown {
  if (flight === undefined) return [[next, end, failures]]
  const { popTimeMs, attemptId, offsets } = flight
  const visibleMs = flight.acked.map((isAcked, at) => (isAcked ? ACKED : flight.visibleAt(at)))
  const uncounted = flight.uncounted.reduce((bits, isUncounted, at) => bits | (Number(isUncounted) << at), 0)
  return [
    [next, end, failures, popTimeMs, uncounted, flight.end],
    attemptId,
    offsets,
    visibleMs,
    ...flight.encodeHold(),
  ]
}

function decode(value: unknown, id: string, clock: Clock): KeyRow {
  const [topic = '', group = ''] = id.split('@')
  const [numbers, attemptId, offsets, visibleMs, ...hold] = listOf(value)
  const [next = 0, end = 0, failures = 0, popTimeMs, bits = 0, flightEnd = 0] = numbersOf(numbers)
  if (popTimeMs === undefined) return { topic, group, id, next, end, failures, flight: undefined }
  const state = {
    popTimeMs,
    // The row has the time of every message instead.
    invisibleMs: 0,
    attemptId: String(attemptId),
    offsets: numbersOf(offsets),
    end: flightEnd,
    visibleMs: [...numbersOf(visibleMs)],
    acked: numbersOf(visibleMs).map((one) => one === ACKED),
    uncounted: Array.from({ length: PER_KEY_MAX - Math.clz32(bits) }, (_, at) => ((bits >>> at) & 1) === 1),
  }
  return { topic, group, id, next, end, failures, flight: new Flight(clock, state, hold) }
}
