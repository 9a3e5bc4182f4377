/**
 * The replicated state of the lite topics that a group is working on, keyed by `topic@group@key` (decision 46).
 *
 * A wildcard group has a row for each key with unconsumed messages before its cursor, and nothing for the others. Any other group has
 * a consumer offset for each key, as in RocketMQ, and a row only while messages are in flight or have failed.
 *
 * The command `apply` takes a list of changes, each of which begins with its kind, the topic and the group.
 *
 * | change | arguments | effect |
 * | --- | --- | --- |
 * | `open` | queues | creates the cursor of a wildcard group at its committed offsets |
 * | `scan` | generation, from, to, keys, first offsets, end offsets | moves the cursor, and adds or extends rows |
 * | `pop` | popTimeMs, invisibleMs, attemptId, isWildcard, list of `[key, from, end, …offsets]`, recipient | puts messages in flight |
 * | `ack` | keys, offsets, popTimes | acknowledges messages |
 * | `bury` | key, offset, popTimeMs | acknowledges a message whose dead letter is in the same entry |
 * | `hide` | key, offset, popTimeMs, visibleMs, isUncounted, includesLater, isRenewal | changes when messages become visible |
 * | `repeat` | keys, popTimeMs, recipient | hands messages to the response that repeats them; whether each key still has them |
 * | `confirm` | recipient id | records that the recipient has received its messages, in any topic and group |
 * | `release` | recipient id, time | unblocks the keys for which that id stands, in any topic and group |
 * | `pass` | generation, queueId, from, to | advances the group's offset in the parent topic |
 * | `forget` | key, offset | deletes the offset in a key that has no messages, unless it has changed |
 * | `drop` | key | deletes a row, or without a key the cursor; unconsumed messages are delivered again |
 */
import { assert } from '../../../lib/assert.ts'
import { liteQueueName, parseLiteQueueName } from '../../../message/logical-queues.ts'
import { NO_GROWTH, sumOf, type TableBudget, totalGrowth, type Growth } from '../../foundation/common/budgets.ts'
import type { Command, ReplicatedTable } from '../../foundation/common/ports.ts'
import type { ConsumerOffsets, GroupQueue } from '../../foundation/metadata/consumer-offsets.ts'
import { RowTable, TableRows, unknownOperation } from '../../foundation/metadata/table-rows.ts'
import { listOf, numbersOf } from '../../messaging/pop/lists.ts'
import { decodeRecipient, idOf } from '../../messaging/pop/ordered-pops.ts'
import type { PopRecipient } from '../../foundation/api/shapes.ts'
import { Holds } from './holds.ts'
import type { LiteCursors } from './cursors.ts'
import type { Binding } from './groups.ts'

/** The messages of one key that were popped together. */
export interface Flight {
  readonly popTimeMs: number
  readonly attemptId: string
  readonly offsets: readonly number[]
  /** When each becomes visible, or `ACKED`. */
  readonly visibleMs: number[]
  /** A bit for each message whose redelivery is not a retry. */
  uncounted: number
  /** Where the key continues once all are acknowledged. */
  readonly end: number
  /** As in an ordered pop (decision 49). */
  holder: PopRecipient | undefined
  /**
   * When the key was released because no gateway reported its recipient. An acknowledgement or a confirmation from the consumer clears it.
   */
  releasedMs: number | undefined
}

export interface KeyRow extends Binding {
  readonly id: string
  /** The first unconsumed queue offset. */
  next: number
  /** The end of the messages before the group's cursor, or `UNSCANNED`. */
  end: number
  /** The failed deliveries of the message at `next`, without the one in flight. */
  failures: number
  flight: Flight | undefined
}

export interface LiteKeysDeps {
  readonly cursors: LiteCursors
  readonly offsets: ConsumerOffsets
  readonly isKnown: (binding: Binding) => boolean
  readonly isFenced: (topic: string) => boolean
  readonly applying: () => { readonly index: number }
}

export type LiteChange = readonly unknown[]

/** A read of one key. `from` is the position that it was based on, and `end` the position after it. */
export interface Taken {
  readonly key: string
  readonly from: number
  readonly end: number
  readonly offsets: readonly number[]
}

export const UNSCANNED = -1
export const ACKED = -1
/** Each has a bit in `Flight.uncounted`. */
export const PER_KEY_MAX = 32
/** A pop's result for a key whose state has changed since it was read. */
export const REJECTED = -1

const TABLE = 'liteKeys'
/**
 * The size includes a `Flight`, so a pop of an existing row needs no further memory. A full budget then never blocks the pops that would
 * free it.
 */
const ROW_BYTES = 512

export const prefixOf = ({ topic, group }: Binding): string => `${topic}@${group}@`

export const keyOfId = (id: string): string => id.slice(id.lastIndexOf('@') + 1)

/** When the key can be delivered again without further acknowledgements. */
export function unblocksAtMs({ flight }: KeyRow): number {
  let lastMs = -Infinity
  if (flight !== undefined) for (const visibleMs of flight.visibleMs) lastMs = Math.max(lastMs, visibleMs)
  return Math.min(lastMs, flight?.releasedMs ?? Infinity)
}

/** The failed deliveries of the first unconsumed message, once its flight has ended. Later messages were only waiting for it. */
export function failuresOf({ failures, flight, next }: KeyRow): number {
  // The messages of a lost response have not reached the application.
  if (flight === undefined || (flight.releasedMs !== undefined && flight.holder?.response !== '')) return failures
  return failures + 1 - ((flight.uncounted >>> flight.offsets.indexOf(next)) & 1)
}

export const inFlightOf = (row: KeyRow | undefined, nowMs: number): number =>
  row?.flight?.releasedMs !== undefined
    ? 0
    : sumOf(row?.flight?.visibleMs ?? [], (visibleMs) => Number(visibleMs > nowMs))

/** The position of an unacknowledged message in its flight, or -1. */
export function positionInFlight(row: KeyRow | undefined, queueOffset: unknown, popTimeMs: unknown): number {
  const flight = row?.flight
  if (flight === undefined || flight.popTimeMs !== popTimeMs) return -1
  const at = flight.offsets.indexOf(Number(queueOffset))
  return flight.visibleMs[at] === ACKED ? -1 : at
}

export class LiteKeys extends RowTable<KeyRow> implements ReplicatedTable {
  readonly name = TABLE
  readonly budget: TableBudget = {
    parts: [this.stored],
    growth: (op, [changes]) =>
      op === 'apply' ? totalGrowth(listOf(changes).map((change) => this.#growth(listOf(change)))) : NO_GROWTH,
  }
  /** Called during apply when the row or the offset of a key has changed. */
  onChange: (binding: Binding, id: string) => void = () => {}
  readonly holds = new Holds()
  readonly #deps: LiteKeysDeps
  readonly #byTopic = this.stored.indexBy(({ topic }) => topic, 'topic')
  readonly #byGroup = this.stored.indexBy(({ group }) => group, 'group')

  constructor(deps: LiteKeysDeps) {
    super({ name: TABLE, bytes: () => ROW_BYTES }, { encode, decode })
    this.#deps = deps
    this.stored.isShortLived = true
    this.stored.drop = (id) => this.#drop(id)
  }

  override load(rows: Iterable<readonly [key: string, value: unknown]>): void {
    super.load(rows)
    this.holds.replaceAll(this.stored.values())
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

  /** Called during apply. Moves the offset of a group that is not a wildcard group, and voids the receipts of the key. */
  seek(binding: Binding, key: string, queueOffset: number): void {
    if ((this.offsetOf(binding, key) ?? 0) === queueOffset) return
    const id = prefixOf(binding) + key
    this.#drop(id)
    this.#commit(binding, key, queueOffset)
    this.onChange(binding, id)
  }

  apply(op: string, [changes]: readonly unknown[]): unknown {
    // The store removes expired lite topics. None of them has a row, and `Expiration` deletes their offsets.
    if (op === 'removeLogicalQueues') return undefined
    if (op !== 'apply') return unknownOperation(TABLE, op)
    return listOf(changes).map((change) => this.#change(listOf(change)))
  }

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

  #growth([kind, topic, group, ...args]: LiteChange): Growth {
    const { cursors, offsets } = this.#deps
    const binding = { topic: String(topic), group: String(group) }
    const prefix = prefixOf(binding)
    const rowBytes = (keys: readonly unknown[]): number =>
      sumOf(keys, (key) => {
        const id = prefix + String(key)
        return this.stored.has(id) ? 0 : TableRows.bytesOfNew(id, ROW_BYTES)
      })
    if (kind === 'scan')
      return { liteKeys: rowBytes(listOf(args[3])), liteCursors: cursors.growth(binding, listOf(args[2]).length) }
    if (kind === 'open') {
      const queues = Number(args[0])
      const queueIds = [...Array<void>(queues).keys()]
      return {
        liteCursors: cursors.growth(binding, queues),
        offsets: offsets.growth(binding.topic, binding.group, queueIds),
      }
    }
    if (kind !== 'pop' || args[3] === true) return NO_GROWTH
    const keys = listOf(args[4]).map((taken) => String(listOf(taken)[0]))
    return { liteKeys: rowBytes(keys), offsets: this.offsetGrowth(binding, keys) }
  }

  #change([kind, topic, group, ...args]: LiteChange): unknown {
    assert(typeof topic === 'string' && typeof group === 'string', 'a change must have a topic and a group')
    const binding = { topic, group }
    const rowOf = (key: unknown): KeyRow | undefined => this.stored.get(prefixOf(binding) + String(key))
    switch (kind) {
      case 'open':
        return this.#open(binding, Number(args[0]))
      case 'scan':
        return this.#scan(binding, args)
      case 'pop':
        return this.#pop(binding, args)
      case 'ack': {
        const [offsets, popTimes] = [listOf(args[1]), listOf(args[2])]
        return listOf(args[0]).forEach((key, at) => this.#ack(rowOf(key), offsets[at], popTimes[at], false))
      }
      case 'bury':
        return this.#ack(rowOf(args[0]), args[1], args[2], true)
      case 'hide':
        return this.#hide(rowOf(args[0]), args)
      case 'repeat':
        return listOf(args[0]).map((key) => this.#repeat(rowOf(key), args[1], decodeRecipient(args[2])))
      case 'confirm':
        return this.#confirm(this.#rowsHeldBy(String(args[0])))
      case 'release': {
        const rows = this.#rowsHeldBy(String(args[0])).filter(({ flight }) => flight?.releasedMs === undefined)
        for (const row of rows) this.#setRecipient(row, row.flight?.holder, Number(args[1]))
        return rows.length > 0
      }
      case 'pass':
        return this.#pass(binding, numbersOf(args))
      case 'forget':
        if (rowOf(args[0]) !== undefined || this.offsetOf(binding, String(args[0])) !== args[1]) return undefined
        return this.#deps.offsets.remove(liteQueueName(topic, String(args[0])), group)
      case 'drop':
        return args[0] === ''
          ? this.#deps.cursors.set(binding, undefined)
          : this.#drop(prefixOf(binding) + String(args[0]))
      default:
        return unknownOperation(TABLE, String(kind))
    }
  }

  #isOpen(binding: Binding): boolean {
    return this.#deps.isKnown(binding) && !this.#deps.isFenced(binding.topic)
  }

  #open(binding: Binding, queues: number): void {
    const { cursors, offsets, applying } = this.#deps
    const { topic, group } = binding
    if (!this.#isOpen(binding) || cursors.get(binding) !== undefined) return
    offsets.startAtBeginning(topic, group, 0, queues)
    const next = Array.from({ length: queues }, (_, queueId) => offsets.get(topic, group, queueId) ?? 0)
    cursors.set(binding, { generation: applying().index, next })
  }

  #scan(binding: Binding, [generation, from, to, keys, firstList, endList]: readonly unknown[]): boolean {
    const { cursors } = this.#deps
    const cursor = cursors.get(binding)
    if (cursor === undefined || cursor.generation !== generation || String(cursor.next) !== String(from)) return false
    cursors.set(binding, { generation: cursor.generation, next: numbersOf(to) })
    const [prefix, firsts, ends] = [prefixOf(binding), numbersOf(firstList), numbersOf(endList)]
    listOf(keys).forEach((key, at) => {
      const [id, end] = [prefix + String(key), ends[at] ?? 0]
      const row = this.stored.get(id)
      if (row === undefined) this.#add(binding, id, firsts[at] ?? 0, end)
      else if (end > row.end && end > row.next) {
        row.end = end
        this.#touch(row)
      }
    })
    return true
  }

  /** Returns, for each key, the failed deliveries of its first message, or `REJECTED`. */
  #pop(
    binding: Binding,
    [popTime, invisibleMs, attemptId, isWildcard, list, encodedRecipient]: readonly unknown[],
  ): number[] {
    const holder = decodeRecipient(encodedRecipient)
    const [prefix, popTimeMs, isOpen] = [prefixOf(binding), Number(popTime), this.#isOpen(binding)]
    return listOf(list).map((taken) => {
      const [key, from, end] = listOf(taken)
      const offsets = numbersOf(listOf(taken).slice(3))
      const id = prefix + String(key)
      let row = this.stored.get(id)
      // Checked again on apply: the proposer may have been deposed, and missed a pop that the next leader served.
      if (!isOpen || (row !== undefined && (row.next !== from || unblocksAtMs(row) > popTimeMs))) return REJECTED
      if (row === undefined) {
        if (isWildcard === true || (this.offsetOf(binding, String(key)) ?? 0) !== from) return REJECTED
        row = this.#add(binding, id, from, UNSCANNED)
        this.#commit(binding, String(key), row.next)
      }
      row.failures = failuresOf(row)
      const visibleMs = offsets.map(() => popTimeMs + Number(invisibleMs))
      this.holds.delete(row)
      row.flight = {
        popTimeMs,
        attemptId: String(attemptId),
        offsets,
        visibleMs,
        uncounted: 0,
        end: Number(end),
        holder,
        releasedMs: undefined,
      }
      this.holds.add(row)
      this.#advance(row, row.flight)
      return row.failures
    })
  }

  #ack(row: KeyRow | undefined, queueOffset: unknown, popTimeMs: unknown, isBuried: boolean): void {
    const at = positionInFlight(row, queueOffset, popTimeMs)
    if (row?.flight === undefined || at < 0) return
    row.flight.visibleMs[at] = ACKED
    const response = row.flight.holder?.response ?? ''
    if (isBuried) row.flight.uncounted |= -2 << at
    // An acknowledgement proves that the whole response has arrived. The broker itself may bury a message.
    else if (response !== '') this.#confirm(this.#rowsHeldBy(response))
    else if (row.flight.releasedMs !== undefined) this.#confirm([row])
    this.#advance(row, row.flight)
  }

  #rowsHeldBy(id: string): KeyRow[] {
    return this.holds.heldBy(id).flatMap(({ rows }) => [...rows])
  }

  #confirm(rows: readonly KeyRow[]): void {
    for (const row of rows) this.#setRecipient(row, { response: '', consumer: row.flight?.holder?.consumer ?? '' })
  }

  #repeat(row: KeyRow | undefined, popTimeMs: unknown, holder: PopRecipient | undefined): boolean {
    if (row?.flight === undefined || row.flight.popTimeMs !== popTimeMs) return false
    if (row.flight.holder !== undefined) this.#setRecipient(row, holder)
    return true
  }

  #setRecipient(row: KeyRow, holder: PopRecipient | undefined, releasedMs?: number): void {
    if (row.flight === undefined) return
    this.holds.delete(row)
    row.flight.holder = holder
    row.flight.releasedMs = releasedMs
    this.holds.add(row)
    this.#touch(row)
  }

  /** Moves `next` to the first unacknowledged message of the flight, or past it. */
  #advance(row: KeyRow, { offsets, visibleMs, end }: Flight): void {
    const first = offsets[visibleMs.findIndex((one) => one !== ACKED)]
    const next = first ?? end
    if (next !== row.next) {
      row.next = next
      row.failures = 0
      if (row.end === UNSCANNED) this.#commit(row, keyOfId(row.id), next)
    }
    if (first === undefined) {
      this.holds.delete(row)
      row.flight = undefined
    }
    if (first === undefined && next >= row.end) this.#delete(row)
    else this.#touch(row)
  }

  #hide(
    row: KeyRow | undefined,
    [, offset, popTimeMs, visibleMs, isUncounted, includesLater, isRenewal]: readonly unknown[],
  ): boolean {
    const first = positionInFlight(row, offset, popTimeMs)
    if (row?.flight === undefined || first < 0) return false
    const { flight } = row
    for (let at = first; at < (includesLater === true ? flight.offsets.length : first + 1); at++) {
      if (flight.visibleMs[at] === ACKED) continue
      flight.visibleMs[at] = Number(visibleMs)
      if (isUncounted === true || at > first) flight.uncounted |= 1 << at
      else flight.uncounted &= ~(1 << at)
    }
    // The consumer has chosen when the message reappears, which must hold even if it disconnects.
    if (isRenewal === true) this.#touch(row)
    else this.#setRecipient(row, undefined)
    return true
  }

  #pass(binding: Binding, [generation, queueId = 0, from, to = 0]: readonly number[]): void {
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

  #touch(row: KeyRow): void {
    this.stored.touch(row.id)
    this.onChange(row, row.id)
  }

  #delete(row: KeyRow): void {
    this.holds.delete(row)
    this.stored.delete(row.id)
    this.onChange(row, row.id)
  }

  /** Deletes a row whose messages are not consumed. For a wildcard group it also deletes the cursor, so that the group scans them again. */
  #drop(id: string): void {
    const row = this.stored.get(id)
    if (row === undefined) return
    if (row.end !== UNSCANNED) this.#deps.cursors.set(row, undefined)
    this.#delete(row)
  }
}

export const liteCommand = (changes: readonly LiteChange[]): Command => ({ table: TABLE, op: 'apply', args: [changes] })

export const LITE_KEYS_TABLE = TABLE

interface LiteReceipt {
  readonly liteTopic: string
  readonly queueOffset: number
  readonly popTimeMs: number
}

export const liteChanges = {
  open: ({ topic, group }: Binding, queues: number): LiteChange => ['open', topic, group, queues],
  scan: (
    { topic, group }: Binding,
    { generation, next }: { readonly generation: number; readonly next: readonly number[] },
    to: readonly number[],
    found: readonly { readonly key: string; readonly first: number; readonly end: number }[],
  ): LiteChange => [
    'scan',
    topic,
    group,
    generation,
    next,
    to,
    found.map(({ key }) => key),
    found.map(({ first }) => first),
    found.map(({ end }) => end),
  ],
  pop: (
    { topic, group }: Binding,
    pop: {
      readonly popTimeMs: number
      readonly invisibleMs: number
      readonly attemptId: string
      readonly isWildcard: boolean
      readonly holder?: PopRecipient | undefined
    },
    taken: readonly Taken[],
  ): LiteChange => [
    'pop',
    topic,
    group,
    pop.popTimeMs,
    pop.invisibleMs,
    pop.attemptId,
    pop.isWildcard,
    taken.map(({ key, from, end, offsets }) => [key, from, end, ...offsets]),
    ...(pop.holder === undefined ? [] : [[pop.holder.response, pop.holder.consumer]]),
  ],
  repeat: ({ topic, group }: Binding, keys: readonly string[], popTimeMs: number, holder: PopRecipient): LiteChange => [
    'repeat',
    topic,
    group,
    keys,
    popTimeMs,
    [holder.response, holder.consumer],
  ],
  confirm: (holder: PopRecipient): LiteChange => ['confirm', '', '', idOf(holder)],
  release: (holder: PopRecipient, nowMs: number): LiteChange => ['release', '', '', idOf(holder), nowMs],
  ack: ({ topic, group }: Binding, acks: readonly LiteReceipt[]): LiteChange => [
    'ack',
    topic,
    group,
    acks.map(({ liteTopic }) => liteTopic),
    acks.map(({ queueOffset }) => queueOffset),
    acks.map(({ popTimeMs }) => popTimeMs),
  ],
  bury: ({ topic, group }: Binding, { liteTopic, queueOffset, popTimeMs }: LiteReceipt): LiteChange => [
    'bury',
    topic,
    group,
    liteTopic,
    queueOffset,
    popTimeMs,
  ],
  hide: (
    { topic, group, liteTopic, queueOffset, popTimeMs }: Binding & LiteReceipt,
    visibleMs: number,
    {
      isUncounted = false,
      includesLater = false,
      isRenewal = false,
    }: Partial<Record<'isUncounted' | 'includesLater' | 'isRenewal', boolean | undefined>>,
  ): LiteChange => [
    'hide',
    topic,
    group,
    liteTopic,
    queueOffset,
    popTimeMs,
    visibleMs,
    isUncounted,
    includesLater,
    isRenewal,
  ],
  pass: ({ topic, group, queueId }: GroupQueue, generation: number, from: number, to: number): LiteChange => [
    'pass',
    topic,
    group,
    generation,
    queueId,
    from,
    to,
  ],
  forget: ({ topic, group }: Binding, key: string, queueOffset: number): LiteChange => [
    'forget',
    topic,
    group,
    key,
    queueOffset,
  ],
  /** `id` is the key of a row of this table or of the cursors. */
  drop(id: string): LiteChange {
    const [topic, group, key = ''] = id.split('@')
    return ['drop', topic, group, key]
  },
}

function encode({ next, end, failures, flight }: KeyRow): unknown {
  if (flight === undefined) return [[next, end, failures]]
  const { popTimeMs, attemptId, offsets, visibleMs, uncounted, holder, releasedMs } = flight
  const encoded = [[next, end, failures, popTimeMs, uncounted, flight.end], attemptId, offsets, [...visibleMs]]
  return holder === undefined ? encoded : [...encoded, [holder.response, holder.consumer], releasedMs ?? 0]
}

function decode(value: unknown, id: string): KeyRow {
  const [topic = '', group = ''] = id.split('@')
  const [numbers, attemptId, offsets, visibleMs, holder, releasedMs] = listOf(value)
  const [next = 0, end = 0, failures = 0, popTimeMs, uncounted = 0, flightEnd = 0] = numbersOf(numbers)
  const flight =
    popTimeMs === undefined
      ? undefined
      : {
          popTimeMs,
          attemptId: String(attemptId),
          offsets: numbersOf(offsets),
          visibleMs: [...numbersOf(visibleMs)],
          uncounted,
          end: flightEnd,
          holder: decodeRecipient(holder),
          releasedMs: Number(releasedMs) || undefined,
        }
  return { topic, group, id, next, end, failures, flight }
}
