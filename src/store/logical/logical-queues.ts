/** Reads logical queues: messages that are stored once, in a parent topic, and listed under any number of names. */
import { writeInt32, writeInt64 } from '../../message/int64.ts'
import { BufferLoan } from '../../lib/buffer-pool.ts'
import { errorCode } from '../../lib/errors.ts'
import { frameOffset } from '../../message/entry-frame.ts'
import { mqttNames } from '../../message/mqtt-names.ts'
import {
  recordOffset,
  recordPropertiesStart,
  recordQueueId,
  recordQueueOffset,
  recordSize,
  recordStoreTimestampMs,
  recordTopic,
  splitRecords,
} from '../../message/record.ts'
import { isCorruption, storeErrors } from '../common/errors.ts'
import {
  emptyResult,
  type PullRequest,
  type PullResult,
  READ_DISTANCE_BYTES,
  READS_MAX,
  SCAN_UNITS,
} from '../consumequeue/consume-queue-pull.ts'
import type { QueueUnit, UnitRange } from '../consumequeue/consume-queue-reader.ts'
import { tagsCodeOf } from '../consumequeue/dispatcher.ts'
import type { Numbering } from '../consumequeue/numbering.ts'
import type { QueueView } from '../consumequeue/queue-view.ts'
import { searchQueue } from '../consumequeue/queue-search.ts'
import type { TimeBoundary } from '../indexes/time-index.ts'
import { intersect } from './intersect.ts'
import { type LogicalIndex, subjectOf, type TouchedName } from './logical-index.ts'
import { bytesOfName, Field, type Parent } from './name-table.ts'
import type { Entries } from './run-file.ts'
import { partitionPoint } from '../../lib/partition-point.ts'

export interface LogicalQueueState {
  readonly name: string
  /** The topic of the message that created the queue. */
  readonly topic: string
  readonly min: number
  /** Exclusive. */
  readonly max: number
  readonly lastStoredMs: number
}

/**
 * A message of a logical queue that was carried out of an old segment. Its entry in the index is deleted with that
 * segment, so this takes its place.
 */
export interface CarriedEntry {
  readonly queueOffset: number
  /** Its position in the queue that stores it. */
  readonly topic: string
  readonly queueId: number
  readonly inParent: number
  /** An upper bound on its store time. */
  readonly latestMs: number
}

interface ReadLimits {
  readonly queueOffset: number
  readonly maxCount: number
  /** At least one message is returned, whatever its size. */
  readonly maxBytes: number
  readonly accept?: ((record: Buffer) => boolean) | undefined
  readonly mayExamine?: PullRequest['mayExamine']
  /**
   * Whether to skip a message that is corrupt (`CorruptMessages.isUnrecoverable`). Default: if the error is
   * `STORE_LOST`.
   */
  readonly isLost?: ((error: unknown) => boolean) | undefined
}

export interface LogicalRead {
  /** Each record is a copy of the stored one, with the queue and queueOffset of the parent topic. */
  readonly messages: readonly { readonly queueOffset: number; readonly record: Buffer }[]
  /** A read can end before it has found any message, so only this tells whether more remain. */
  readonly nextQueueOffset: number
  /** The corrupt messages that were skipped. */
  readonly lost: number
}

export interface LogicalQueuesDeps {
  /** Replaced when a snapshot is installed. */
  readonly index: () => LogicalIndex
  readonly isSuspended: () => boolean
  readonly queueNumber: (topic: string, queueId: number) => number | undefined
  /** See `MessageStore`. */
  readonly store: {
    readonly endOffset: number
    olderRefusal(): Error | undefined
    queueIds(topic: string): number[]
    queue(topic: string, queueId: number): QueueView
    localMin(topic: string, queueId: number): number
    units(topic: string, queueId: number, range: UnitRange): Promise<QueueUnit[]>
    pull(request: PullRequest): PullResult | Promise<PullResult>
    frameAt(offset: number, loan?: BufferLoan): Promise<Buffer | undefined>
    isQueued(topic: string, queueId: number, offset: number): boolean
    isVisible(record: Buffer): boolean
  }
}

/** Bounds the work of one read. */
const ENTRIES_MAX = 4_096
const CARRIED_READS_MAX = 32
const SEARCHES_MAX = 2_048
const SKIPPED_BYTES_MAX = 16 * 1024 * 1024
/** `list` returns early after this many rows of other topics. */
const LISTED_ROWS_MAX = 262_144

/**
 * A cursor of `list` at or above this value is a position among the carried names. A lower one is a row of the name
 * table.
 */
const CARRIED_CURSOR = 2 ** 30

const isMarkedLost = (error: unknown): boolean => errorCode(error) === 'STORE_LOST'

export class LogicalQueues {
  /** By name, in queue order. */
  carried: ReadonlyMap<string, readonly CarriedEntry[]> = new Map()
  /** The number of those entries by topic. */
  carriedCounts: ReadonlyMap<string, number> = new Map()
  readonly #deps: LogicalQueuesDeps
  /** By topic: the sum of its queues' minimums when its names were last trimmed. */
  #trimmed = { index: undefined as LogicalIndex | undefined, sums: new Map<string, number>() }

  constructor(deps: LogicalQueuesDeps) {
    this.#deps = deps
  }

  /** Undefined if the name has no messages. Needs no I/O. */
  state(name: string): LogicalQueueState | undefined {
    const row = this.#deps.index().names.find(name)
    if (row !== undefined) return this.#stateOf(row, name)
    const first = this.carried.get(name)?.[0]
    const last = this.carried.get(name)?.at(-1)
    if (first === undefined || last === undefined) return undefined
    return { name, topic: first.topic, min: first.queueOffset, max: last.queueOffset + 1, lastStoredMs: last.latestMs }
  }

  /** The topic that stores all messages of the name; undefined if there are several, or no messages. */
  soleTopicOf(name: string): string | undefined {
    const { names } = this.#deps.index()
    const row = names.find(name)
    const topic = row !== undefined && names.isMixed(row) ? undefined : this.state(name)?.topic
    return this.carried.get(name)?.some((entry) => entry.topic !== topic) === true ? undefined : topic
  }

  /** The queueOffset of the next message. For a name without messages, it lies above all that the name has ever had. */
  nextQueueOffset(name: string): number {
    return this.#deps.index().next(name)
  }

  numberingOf(name: string): Numbering {
    const { names } = this.#deps.index()
    return names.numberingOf(names.find(name))
  }

  /** Whether the topic stores messages of any logical queue. */
  isParent(topic: string): boolean {
    return this.count(topic) > 0 || this.carriedCounts.has(topic)
  }

  /** Without the queues that have only carried messages. */
  count(topic?: string): number {
    const { names } = this.#deps.index()
    return topic === undefined ? names.count : (names.parents.get(topic)?.count ?? 0)
  }

  /** The number and memory of the queues that each topic has created. */
  usage(): Iterable<Readonly<Pick<Parent, 'topic' | 'count' | 'bytes'>>> {
    return this.#deps.index().names.parents.values()
  }

  /** The memory that a message of `topic` would add by being listed under `name`. */
  growth(topic: string, name: string): number {
    return this.#deps.index().names.find(name) === undefined ? bytesOfName(topic, name) : 0
  }

  /** A page of queues, in no particular order. It may be short or empty; only an undefined `cursor` marks the end. */
  list(page: { readonly topic?: string | undefined; readonly cursor?: number | undefined; readonly limit: number }): {
    readonly queues: LogicalQueueState[]
    readonly cursor: number | undefined
  } {
    const { names } = this.#deps.index()
    const { topic, cursor = 0, limit } = page
    const queues: LogicalQueueState[] = []
    if (cursor >= CARRIED_CURSOR) return this.#listCarried(topic, cursor - CARRIED_CURSOR, limit)
    let row = this.count(topic) === 0 ? names.end : cursor
    for (; row < names.end && row < cursor + LISTED_ROWS_MAX && queues.length < limit; row++) {
      const parent = names.parentOf(row)
      if (parent !== undefined && (topic === undefined || parent.topic === topic)) {
        queues.push(this.#stateOf(row, names.nameOf(row)))
      }
    }
    if (row < names.end) return { queues, cursor: row }
    return { queues, cursor: this.carried.size > 0 ? CARRIED_CURSOR : undefined }
  }

  /** The queues that have only carried messages. */
  #listCarried(topic: string | undefined, from: number, limit: number): ReturnType<LogicalQueues['list']> {
    const { names } = this.#deps.index()
    const queues: LogicalQueueState[] = []
    let at = -1
    for (const name of this.carried.keys()) {
      if (++at < from) continue
      if (queues.length >= limit || at >= from + ENTRIES_MAX) return { queues, cursor: CARRIED_CURSOR + at }
      const state = names.find(name) === undefined ? this.state(name) : undefined
      if (state !== undefined && (topic === undefined || state.topic === topic)) queues.push(state)
    }
    return { queues, cursor: undefined }
  }

  /** The queues that have received messages since the last call. */
  takeTouched(): Iterable<TouchedName> {
    return this.#deps.index().takeTouched()
  }

  /**
   * The messages of a queue from `queueOffset` on, or from its first one. Rejects with `STORE_CORRUPT` if the first is
   * corrupt, and with `STORE_CLOSED` while a snapshot is installed.
   */
  async read(request: ReadLimits & { readonly name: string }): Promise<LogicalRead> {
    const { store } = this.#deps
    const indexed = await this.#readIndex(request)
    // The carried messages are checked after the index is read, because that read skips a message that leaves the log
    // meanwhile.
    const all = this.carried.get(request.name) ?? []
    const at = partitionPoint(all, ({ queueOffset }) => queueOffset < request.queueOffset)
    const entries = all
      .slice(at, at + entriesFor(request))
      .filter(({ topic, queueId, inParent }) => inParent < store.localMin(topic, queueId))
    const first = entries[0]?.queueOffset
    if (first === undefined) return indexed
    // Carried messages usually precede all others. In a copy of queues with gaps, the two kinds can alternate, so each
    // read ends where the other kind begins.
    const indexedEnd = indexed.nextQueueOffset > request.queueOffset ? indexed.nextQueueOffset : Infinity
    const messages = indexed.messages.filter(({ queueOffset }) => queueOffset < first)
    if (messages.length > 0 || indexedEnd <= first) {
      return { messages, nextQueueOffset: Math.min(indexedEnd, first), lost: indexed.lost }
    }
    const end = indexed.messages.find(({ queueOffset }) => queueOffset > first)?.queueOffset ?? indexedEnd
    return this.#readCarried(
      entries.filter(({ queueOffset }) => queueOffset < end).slice(0, CARRIED_READS_MAX),
      request,
    )
  }

  async #readCarried(entries: readonly CarriedEntry[], limits: ReadLimits): Promise<LogicalRead> {
    const index = this.#current()
    const messages: { queueOffset: number; record: Buffer }[] = []
    let nextQueueOffset = limits.queueOffset
    let bytes = 0
    for (const { queueOffset, topic, queueId, inParent } of entries) {
      const { slices } = await this.#deps.store.pull({
        topic,
        queueId,
        queueOffset: inParent,
        maxCount: 1,
        maxBytes: 1,
      })
      this.#current(index)
      const record = slices.find((one) => recordQueueOffset(one, 0) === inParent)
      if (record !== undefined) {
        bytes += record.length
        const isFull = messages.length > 0 && (messages.length >= limits.maxCount || bytes > limits.maxBytes)
        if (isFull || limits.mayExamine?.(record) === false) break
        if (limits.accept?.(record) !== false) messages.push({ queueOffset, record: Buffer.from(record) })
      }
      nextQueueOffset = queueOffset + 1
    }
    return { messages, nextQueueOffset, lost: 0 }
  }

  async #readIndex(request: ReadLimits & { readonly name: string }): Promise<LogicalRead> {
    const index = this.#current()
    const { names, runs } = index
    const nothing = { messages: [], nextQueueOffset: request.queueOffset, lost: 0 }
    const row = names.find(request.name)
    if (row === undefined) return nothing
    const id = names.get(row, Field.id)
    const next = names.get(row, Field.next)
    const minOffset = names.get(row, Field.minOffset)
    const maxOffset = names.get(row, Field.lastOffset)
    const from = Math.max(request.queueOffset, names.get(row, Field.min))
    if (from >= next) return nothing
    const limit = Math.min(entriesFor(request), next - from)
    let entries: Entries
    if (from === next - 1) entries = [from, maxOffset]
    else if (from > names.get(row, Field.min)) {
      entries = await runs.fromQueueOffset(id, from, limit, { minOffset, maxOffset })
    } else entries = limit === 1 ? [from, minOffset] : await runs.fromOffset(id, minOffset, maxOffset + 1, limit)
    const read = await this.#records(entries, request, entries.length < 2 * limit ? next : undefined)
    this.#current(index)
    // The topic may have been deleted meanwhile, and the offsets then belong to another queue.
    return names.get(row, Field.id) === id ? read : nothing
  }

  /**
   * Reads the messages of a parent queue from `queueOffset` on that match one of `lists`, and possibly a few others. A
   * message matches a list if `mqttNames` lists it under every name of that list. All queueOffsets are those of the
   * parent queue. Rejects like `read`, or like a provider of older messages.
   */
  async readAny(
    request: ReadLimits & {
      readonly topic: string
      readonly queueId: number
      readonly lists: readonly (readonly string[])[]
      /** Awaited before each search of the index. */
      readonly pace?: () => Promise<void> | undefined
    },
  ): Promise<LogicalRead> {
    const { store, queueNumber } = this.#deps
    const { topic, queueId } = request
    const index = this.#current()
    const number = queueNumber(topic, queueId)
    const queue = store.queue(topic, queueId)
    const queueOffset = Math.max(request.queueOffset, queue.min)
    if (number === undefined || queueOffset >= queue.max) return { messages: [], nextQueueOffset: queueOffset, lost: 0 }
    let end = store.endOffset
    const from = queueOffset < store.localMin(topic, queueId) ? queueOffset : queue.afterGap(queueOffset)
    const [first] = await store.units(topic, queueId, { from, count: 1 })
    if (first === undefined) return this.#scan({ ...request, queueOffset })
    const limit = entriesFor(request)
    let found = new Map<number, number>()
    let hasMore = false
    const search = async (name: string, from: number, count: number): Promise<Entries> => {
      await request.pace?.()
      return index.runs.fromOffset(subjectOf(number, name), from, end, count)
    }
    for (const names of request.lists) {
      const { entries, isPartial } = await intersect(
        names,
        search,
        first.offset,
        limit,
        SEARCHES_MAX / request.lists.length,
      )
      for (let at = 0; at < entries.length; at += 2) found.set(entries[at] ?? 0, entries[at + 1] ?? 0)
      if (entries.length === 0 || (found.size < limit && !isPartial)) continue
      // The remaining names matter only where they precede the last message that this read can return.
      const lastOffset = isPartial ? (entries.at(-1) ?? 0) : Infinity
      const kept = [...found]
        .filter(([, offset]) => offset <= lastOffset)
        .sort(byFirst)
        .slice(0, limit)
      found = new Map(kept)
      end = kept.at(-1)?.[1] ?? end
      hasMore = true
    }
    const read = await this.#records([...found].sort(byFirst).flat(), request, hasMore ? undefined : queue.max)
    this.#current(index)
    if (queueNumber(topic, queueId) !== number) return { messages: [], nextQueueOffset: request.queueOffset, lost: 0 }
    // Retention has deleted a part of the index meanwhile, and a provider may have those messages now.
    return queueOffset < store.localMin(topic, queueId) ? this.readAny(request) : read
  }

  /** `MessageStore.pull` for a logical queue. Its records have the queueId 0 and their logical queueOffset. */
  pull(request: PullRequest): PullResult | Promise<PullResult> {
    const { topic: name, queueOffset } = request
    const state = this.state(name)
    // The queue was forgotten, but its consumer still has an offset in it. The offset stays valid, because the next
    // message under this name gets a queueOffset at least as high.
    if (queueOffset > (state?.max ?? 0) && queueOffset <= this.nextQueueOffset(name)) {
      return emptyResult('overflowOne', queueOffset, queueOffset, queueOffset)
    }
    if (state === undefined) return emptyResult('noSuchQueue', 0, 0, 0)
    const { min, max } = state
    if (queueOffset < 0) return emptyResult('tooSmall', min, min, max)
    if (queueOffset >= max) return emptyResult(queueOffset === max ? 'overflowOne' : 'overflowBadly', max, min, max)
    return this.#pull(request, state)
  }

  /** The store time of the first message from `queueOffset` on; undefined if there is none. */
  async timeAt(name: string, queueOffset: number): Promise<number | undefined> {
    const request = { name, queueOffset, maxCount: 1, maxBytes: 1, accept: () => true, isLost: () => true }
    const [message] = (await this.read(request)).messages
    return message && recordStoreTimestampMs(message.record, 0)
  }

  /** As `searchQueueByTime`, except that it assumes that the clock was never set back. */
  async queueOffsetByTime(name: string, timestampMs: number, boundary: TimeBoundary): Promise<number> {
    const state = this.state(name)
    if (state === undefined) return 0
    const { min, max } = state
    const fromMs = boundary === 'upper' ? timestampMs + 1 : timestampMs
    const first = await searchQueue(
      { min, next: max },
      async (at) => ((await this.timeAt(name, at)) ?? fromMs) < fromMs,
    )
    return boundary === 'upper' ? Math.max(min, first - 1) : first
  }

  /**
   * Drops the messages that floors and restarts have hidden in their parent topics. The floors must not be behind the
   * queues.
   */
  async trim(): Promise<void> {
    const { store } = this.#deps
    const index = this.#current()
    const before = this.#trimmed.index === index ? this.#trimmed.sums : undefined
    const sums = new Map<string, number>()
    const cutoffs = new Map<string, number>()
    for (const topic of Array.from(index.names.parents.keys())) {
      // Messages that arrive during this loop lie after `cutoff`.
      let cutoff = store.endOffset
      const queues = store.queueIds(topic).map((queueId) => ({ queueId, queue: store.queue(topic, queueId) }))
      const sum = queues.reduce((total, { queue }) => total + queue.min, 0)
      sums.set(topic, sum)
      if (sum === 0 || sum === before?.get(topic)) continue
      for (const {
        queueId,
        queue: { min, max },
      } of queues) {
        if (min < max) {
          cutoff = Math.min(cutoff, (await store.units(topic, queueId, { from: min, count: 1 }))[0]?.offset ?? 0)
        }
      }
      if (cutoff > 0) cutoffs.set(topic, cutoff)
      else sums.delete(topic)
    }
    if (cutoffs.size > 0) await index.trim(0, cutoffs)
    this.#trimmed = { index, sums }
  }

  async #pull(request: PullRequest, { name, min, max }: LogicalQueueState): Promise<PullResult> {
    const { queueOffset, maxCount, maxBytes, tagsCodes } = request
    const hasTag = (record: Buffer): boolean =>
      tagsCodes?.has(tagsCodeOf(record, recordPropertiesStart(record, 0), record.length)) !== false
    const accept = (record: Buffer): boolean => hasTag(record) && request.accept?.(record) !== false
    const isFiltered = tagsCodes !== undefined || request.accept !== undefined
    const limits = { queueOffset, maxCount, maxBytes, accept: isFiltered ? accept : undefined, isLost: () => false }
    const { messages, nextQueueOffset } = await this.read({ name, mayExamine: request.mayExamine, ...limits })
    const slices = messages.map(({ queueOffset: at, record }) => {
      // Overwrites the record's queueId and queueOffset with those of the logical queue, because consumers commit and
      // acknowledge the values in these fields.
      writeInt32(record, 12, 0)
      writeInt64(record, 20, at)
      return record
    })
    return {
      status: slices.length > 0 ? 'found' : 'noMatched',
      slices,
      count: slices.length,
      bytes: slices.reduce((sum, { length }) => sum + length, 0),
      nextQueueOffset,
      minQueueOffset: min,
      maxQueueOffset: Math.max(max, nextQueueOffset),
    }
  }

  /** Reads the records of `entries`. `end` is the next queueOffset if there are no further entries. */
  async #records(entries: Entries, limits: ReadLimits, end: number | undefined): Promise<LogicalRead> {
    const { store } = this.#deps
    const { maxCount, maxBytes, accept, isLost = isMarkedLost } = limits
    const messages: { queueOffset: number; record: Buffer }[] = []
    let nextQueueOffset = limits.queueOffset
    let bytes = 0
    let readBytes = 0
    let reads = 0
    let lost = 0
    for (let at = 0; at < entries.length; at += 2) {
      const queueOffset = entries[at] ?? 0
      const offset = entries[at + 1] ?? 0
      const result = (): LogicalRead => ({ messages, nextQueueOffset, lost })
      if (messages.length >= Math.max(1, maxCount) || readBytes > Math.max(maxBytes, SKIPPED_BYTES_MAX)) return result()
      if (offset - (entries[at - 1] ?? offset) >= READ_DISTANCE_BYTES && ++reads > READS_MAX) return result()
      const loan = new BufferLoan()
      try {
        const frame = await store.frameAt(offset, loan)
        const record = frame && messageAt(frame, offset)
        readBytes += record?.length ?? 0
        const isQueued =
          record !== undefined && store.isQueued(recordTopic(record, 0), recordQueueId(record, 0), offset)
        if (isQueued && limits.mayExamine?.(record) === false) return result()
        if (isQueued && store.isVisible(record) && accept?.(record) !== false) {
          if (messages.length > 0 && bytes + record.length > maxBytes) return result()
          bytes += record.length
          // A view would keep a large chunk of the log in memory.
          messages.push({ queueOffset, record: Buffer.from(record) })
        }
      } catch (error) {
        if (!isCorruption(error)) throw error
        if (isLost(error)) lost++
        else if (at > 0) return { messages, nextQueueOffset: queueOffset, lost }
        else throw error
      } finally {
        loan.end()
      }
      nextQueueOffset = queueOffset + 1
    }
    return { messages, nextQueueOffset: Math.max(nextQueueOffset, end ?? 0), lost }
  }

  /** Reads the part of a parent queue that has left the log, and with it the index. */
  async #scan(request: Parameters<LogicalQueues['readAny']>[0]): Promise<LogicalRead> {
    const { topic, queueId, queueOffset, maxCount, maxBytes } = request
    const names = new Set(request.lists.map(([name]) => name))
    const accept = (record: Buffer): boolean =>
      mqttNames(record).some((name) => names.has(name)) && request.accept?.(record) !== false
    const result = await this.#deps.store.pull({ topic, queueId, queueOffset, maxCount, maxBytes, accept })
    const messages = result.slices
      .flatMap(splitRecords)
      .map((record) => ({ queueOffset: recordQueueOffset(record, 0), record }))
    return { messages, nextQueueOffset: Math.max(queueOffset, result.nextQueueOffset), lost: 0 }
  }

  /**
   * Returns the index. Throws if a snapshot is replacing it or has replaced `expected`, because all messages would then
   * appear to be deleted.
   */
  #current(expected = this.#deps.index()): LogicalIndex {
    const refusal = this.#deps.store.olderRefusal()
    if (refusal !== undefined) throw refusal
    if (!this.#deps.isSuspended() && expected === this.#deps.index()) return expected
    throw storeErrors.create('STORE_CLOSED', 'this node is installing a snapshot')
  }

  #stateOf(row: number, name: string): LogicalQueueState {
    const { names } = this.#deps.index()
    return {
      name,
      topic: names.parentOf(row)?.topic ?? '',
      min: Math.min(names.get(row, Field.min), this.carried.get(name)?.[0]?.queueOffset ?? Infinity),
      max: names.get(row, Field.next),
      lastStoredMs: names.get(row, Field.lastStoredMs),
    }
  }
}

const byFirst = (a: readonly [number, number], b: readonly [number, number]): number => a[0] - b[0]

const entriesFor = ({ maxCount, accept }: ReadLimits): number =>
  Math.min(ENTRIES_MAX, Math.max(maxCount, accept === undefined ? 1 : SCAN_UNITS))

/** A listed message is always an ordinary record, never part of a batch record. */
function messageAt(frame: Buffer, offset: number): Buffer | undefined {
  const at = offset - frameOffset(frame, 0)
  return recordOffset(frame, at) === offset ? frame.subarray(at, at + recordSize(frame, at)) : undefined
}
