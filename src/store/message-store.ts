/**
 * The broker's view of the state derived from the log: consume queues, pulls, and lookups by time and key. It applies
 * committed entries in order and persists itself in checkpoints.
 *
 * After a start, `appliedIndex` is that of the last checkpoint. Later entries are replayed and earlier ones skipped.
 * Operations such as topic deletion carry their entry's index, so that replay is deterministic.
 */
import { assert } from '../lib/assert.ts'
import { type Clock, nextTurn, type Timer } from '../lib/clock.ts'
import {
  frameIndex,
  frameLength,
  frameOffset,
  frameRecordCount,
  frameRecordsStart,
  frameTimestampMs,
  recordContaining,
  recordInFrame,
} from '../message/entry-frame.ts'
import { pace } from '../lib/pacing.ts'
import { plainRecordSize } from '../message/batch-record.ts'
import { BufferLoan } from '../lib/buffer-pool.ts'
import { isLmq } from '../message/logical-queues.ts'
import { isLost, type LostMessage } from '../message/lost-entry.ts'
import {
  PROPERTIES_BYTES_MAX,
  recordOffset,
  recordPropertiesStart,
  recordQueueId,
  recordQueueOffset,
  recordTopic,
  splitRecords,
} from '../message/record.ts'
import { BatchCache } from './consumequeue/batch-cache.ts'
import { bytesBefore } from './consumequeue/queue-bytes.ts'
import { LogicalQueues } from './logical/logical-queues.ts'
import { Field } from './logical/name-table.ts'
import type { Floors, OlderMessages, OlderRead } from './older-messages.ts'
import type { CorruptRange } from './segment/corrupt-ranges.ts'
import { type ClockStep, Timeline } from './common/clock-steps.ts'
import { emptyResult, type PullRequest, type PullResult, QueuePull } from './consumequeue/consume-queue-pull.ts'
import { ConsumeQueueReader, type QueueUnit, type UnitRange } from './consumequeue/consume-queue-reader.ts'
import type { ConsumeQueue } from './consumequeue/consume-queue.ts'
import { CheckpointWriter, type CheckpointWriterDeps } from './checkpoint/checkpoint-writer.ts'
import { Dispatcher, type DispatcherDeps, tagsCodeOf, type TouchedQueue } from './consumequeue/dispatcher.ts'
import {
  findByKey,
  type KeyCursor,
  type KeyPage,
  keyPage,
  type KeyQuery,
  type KeyResult,
  withOlderRecords,
} from './indexes/key-query.ts'
import { retryWhileExhausted } from './fs/resource-retry.ts'
import type { LogPosition } from './common/log-position.ts'
import type { LogSource } from './consumequeue/log-source.ts'
import { unlessLost } from './commitlog/lost-frames.ts'
import { isBehindLog } from './snapshot/queue-starts.ts'
import { SnapshotFile } from './snapshot/snapshot-format.ts'
import { StoreTimestamps, type TimeBoundary } from './indexes/time-index.ts'
import type { TablesSnapshot } from './metadata/table-store.ts'
import type { TimerIndex } from './indexes/timer-index.ts'
import { readRecords, type RecordsByOffset } from './consumequeue/record-reader.ts'
import { type QueueBounds, QueueView } from './consumequeue/queue-view.ts'
import { lowestAtOrAfter, messagesIn, raiseQueueMinimums } from './consumequeue/log-ranges.ts'
import { olderEnd, Visibility } from './visibility.ts'

/** What a client's request for a small message costs, in the units of `pace`. */
const READ_UNITS = 10
const ENTRIES_READ_BYTES = 256 * 1024
const NO_QUEUE = new QueueView(0, 0)

/** Size statistics of the consume queues and indexes. */
export interface StoreStats {
  readonly queues: number
  readonly pageBytes: number
  readonly keyIndexBytes: number
  readonly checkpointBytes: number
  readonly memoryBytes: number
  readonly repairedPages: number
}

/** File name prefix of outgoing snapshots, followed by a number. */
const SNAPSHOT_FILE_PREFIX = 'reset-'

export interface MessageStoreDeps extends CheckpointWriterDeps {
  readonly timers?: TimerIndex
  /** Corrupt ranges that no replica can repair and that are skipped when applying (`unrecoverable-entries.ts`). */
  readonly unrecoverable?: readonly CorruptRange[]
}

export class MessageStore {
  /** The methods for bounds, pulls and times also take the name of a logical queue as a topic with the one queue 0. */
  readonly logical: LogicalQueues = new LogicalQueues({
    store: this,
    index: () => this.#writer.logical,
    isSuspended: () => this.#isSuspended,
    queueNumber: (topic, queueId) => this.#writer.queues.queue(topic, queueId)?.number,
  })
  /** Called while a delayed, timer or half message is applied. The record is valid only during the call. */
  onPending: ((record: Buffer) => void) | undefined
  /**
   * Returns the error for a read before the log start, or undefined if it may proceed. Such a read is refused while the
   * providers of older messages may not know all their messages yet.
   */
  olderRefusal: () => Error | undefined = () => undefined
  readonly #deps: MessageStoreDeps
  readonly #log: LogSource
  readonly #clock: Clock
  readonly #timer: Timer
  #batches = new BatchCache()
  #writer: CheckpointWriter
  #reader: ConsumeQueueReader
  #dispatcher: Dispatcher
  #touched: ConsumeQueue[] = []
  #round = 1
  /**
   * Monotonic time by which every applied entry had been stored; undefined while a batch of entries is being applied.
   */
  #appliedAtMs: number | undefined
  #snapshotCount = 0
  #isSuspended = false
  #movingStart: Promise<void> = Promise.resolve()
  readonly #visibility = new Visibility()

  private constructor(deps: MessageStoreDeps, writer: CheckpointWriter) {
    this.#deps = deps
    this.#log = deps.log
    this.#clock = deps.clock
    this.#writer = writer
    this.#appliedAtMs = deps.clock.monotonicMs()
    this.#reader = readerOf(writer, deps.log)
    this.#dispatcher = dispatcherOf(writer, deps, this)
    // Poll well within the period. Checkpoints take time, so polling once per period would skip every second one.
    this.#timer = deps.clock.every(writer.options.checkpointPeriodMs / 10, () => this.#writer.checkpointIfDue(true))
  }

  static async open(deps: MessageStoreDeps): Promise<MessageStore> {
    const writer = await CheckpointWriter.open(deps)
    // Delete outgoing snapshots left by a crash. If that fails on a full disk, the next start retries.
    const leftovers = (await deps.fileSystem.readdir(deps.directory)).filter((name) =>
      name.startsWith(SNAPSHOT_FILE_PREFIX),
    )
    for (const name of leftovers) await deps.fileSystem.unlink(`${deps.directory}/${name}`).catch(() => undefined)
    const store = new MessageStore(deps, writer)
    // On a full disk, segments are deleted before the checkpoint that records it.
    if (isBehindLog(store.logStart, deps.log)) await store.#raiseQueueMinimums(deps.log.startOffset)
    return store
  }

  /** Index of the last applied entry. */
  get appliedIndex(): number {
    return this.#writer.position.index
  }

  /** End offset of that entry in the CommitLog. */
  get endOffset(): number {
    return this.#writer.position.endOffset
  }

  /** The log start offset set by retention. */
  get logStart(): number {
    return this.#writer.position.logStart
  }

  /** The log may delete the segments before this offset. It can advance even if `moveLogStart` fails. */
  get deletableOffset(): number {
    return this.#writer.deletableOffset
  }

  /** Where store timestamps decrease in the applied log, ascending. */
  get clockSteps(): readonly ClockStep[] {
    return this.#writer.position.clockHistory.steps
  }

  /** Bytes of released pages, which can be reused without growing the files. */
  get reusableBytes(): number {
    return this.#writer.pages.reusableBytes
  }

  /** An estimate of the disk space that the next checkpoint needs. */
  get unwrittenBytes(): number {
    return this.#writer.nextCheckpointBytes
  }

  /**
   * Backpressure: if too much state is unwritten, returns a promise for a checkpoint, retried while the disk is full.
   */
  waitIfSaturated(): Promise<void> | undefined {
    return this.#writer.isSaturated ? retryWhileExhausted(this.#clock, () => this.checkpoint()) : undefined
  }

  /** Applies one committed entry, unless it was already applied. */
  apply(frame: Buffer): void {
    const index = frameIndex(frame, 0)
    if (index <= this.appliedIndex) return
    let { endOffset } = this
    if (frameRecordCount(frame, 0) > 0) {
      const start = frameRecordsStart(frame, 0)
      endOffset = this.#dispatcher.dispatch(frame, start, frameLength(frame, 0), this.#touched, this.#round)
    } else if (isLost(frame)) {
      this.#dispatcher.dispatchLost(frame, this.#touched, this.#round)
    }
    const offset = frameOffset(frame, 0)
    this.#writer.moveTo(index, offset, Math.max(endOffset, offset + frameLength(frame, 0)), frameTimestampMs(frame, 0))
    this.#appliedAtMs = undefined
  }

  /** Ends a batch of entries. Returns the queues that received messages since the last call, to resume held pulls. */
  takeTouched(): readonly TouchedQueue[] {
    const touched = this.#touched
    this.#touched = []
    this.#round++
    this.#appliedAtMs ??= this.#clock.monotonicMs()
    this.#writer.checkpointIfDue(false)
    return touched
  }

  addOlderMessages(provider: OlderMessages): void {
    this.#visibility.add(provider)
  }

  setFloors(floors: Floors): void {
    this.#visibility.floors = floors
  }

  /** One that does not exist is empty. */
  queue(topic: string, queueId: number): QueueView {
    const queue = this.#writer.queues.queue(topic, queueId)
    if (queue !== undefined) return this.#visibility.viewOf(queue)
    if (!isLogical(topic, queueId)) return NO_QUEUE
    const { min = 0, max = 0 } = this.logical.state(topic) ?? {}
    return new QueueView(min, max, this.logical.numberingOf(topic))
  }

  /** The bounds of `queue`, for a caller that must tell an empty queue from one that does not exist. */
  queueBounds(topic: string, queueId: number): QueueBounds | undefined {
    const queue = this.#writer.queues.queue(topic, queueId)
    if (queue !== undefined) return { min: this.#visibility.minOf(queue), max: queue.nextQueueOffset }
    const state = isLogical(topic, queueId) ? this.logical.state(topic) : undefined
    return state && { min: state.min, max: state.max }
  }

  /** The queueOffset of the queue's first message in the log, visible or not; 0 for a queue that does not exist. */
  localMin(topic: string, queueId: number): number {
    return this.#writer.queues.queue(topic, queueId)?.minQueueOffset ?? 0
  }

  /** A lower bound on the CommitLog offsets of the queue's records in the log; Infinity if it has none. */
  oldestOffset(topic: string, queueId: number): number {
    const queue = this.#writer.queues.queue(topic, queueId)
    return queue !== undefined && queue.min < queue.next ? queue.minUnitOffset : Infinity
  }

  /**
   * Whether a record of the log is in its queue. It is not if its topic was deleted or its queue restarted since, even
   * if the same queueOffset is in use again.
   */
  isQueued(topic: string, queueId: number, offset: number): boolean {
    return offset >= this.oldestOffset(topic, queueId)
  }

  /**
   * Whether a record is at or above the floor of its queue. All records of a deleted topic are hidden, although its
   * floors were deleted with it.
   */
  isVisible(record: Buffer): boolean {
    const queue = this.#writer.queues.queue(recordTopic(record, 0), recordQueueId(record, 0))
    return queue !== undefined && this.#visibility.shows(queue, record)
  }

  /**
   * The stored size of the queue's records before `queueOffset`, from an arbitrary origin. Differences are the same on
   * every replica. Only records in the log count. Reads at most one page of units.
   */
  bytesBefore(topic: string, queueId: number, queueOffset: number): Promise<number> {
    const queue = this.#writer.queues.queue(topic, queueId)
    if (queue === undefined) return Promise.resolve(0)
    return bytesBefore(queue, queue.numbering.ordinalOf(queueOffset), this.#reader)
  }

  /** `bytesBefore` the end of the queue. */
  appendedBytes(topic: string, queueId: number): number {
    return this.#writer.queues.queue(topic, queueId)?.totalBytes ?? 0
  }

  /**
   * The size of the messages from `from` on that a provider serves, and the queueOffset at which the log takes over.
   */
  olderPart(topic: string, queueId: number, from: number): { readonly bytes: number; readonly end: number } {
    const queue = this.#writer.queues.queue(topic, queueId)
    return queue === undefined ? { bytes: 0, end: from } : this.#visibility.olderBytes(queue, from)
  }

  /**
   * The first queueOffset in `within` whose record lies at the CommitLog `offset` or later; the end of the range if
   * none does.
   */
  async queueOffsetAt(topic: string, queueId: number, offset: number, { min, max }: QueueBounds): Promise<number> {
    const queue = this.#writer.queues.queue(topic, queueId)
    if (queue === undefined || min >= max) return max
    const { numbering } = queue
    const range = { min: numbering.ordinalOf(min), next: numbering.ordinalOf(max) }
    if (range.min === range.next) return max
    if (((await this.#reader.unit(queue, range.min))?.offset ?? -1) >= offset) return min
    return Math.min(max, numbering.queueOffsetOf(await lowestAtOrAfter(queue, offset, this.#reader, range)))
  }

  /** The queueOffset after the last applied message; 0 for a queue that never had one. */
  nextQueueOffset(topic: string, queueId: number): number {
    return (
      this.#writer.queues.queue(topic, queueId)?.nextQueueOffset ??
      (isLogical(topic, queueId) ? this.logical.nextQueueOffset(topic) : 0)
    )
  }

  /** The topics that have ever had messages. */
  topics(): Iterable<string> {
    return this.#writer.queues.topicNames()
  }

  /** The ids of the topic's queues that have ever had messages. */
  queueIds(topic: string): number[] {
    return [...(this.#writer.queues.topic(topic)?.queues.keys() ?? [])]
  }

  /** Synchronous if all requested data is in memory. */
  pull(request: PullRequest): PullResult | Promise<PullResult> {
    // A snapshot is being installed. Make the consumer wait instead of resetting its offset.
    if (this.#isSuspended) return emptyResult('overflowOne', request.queueOffset, 0, request.queueOffset)
    const topic = this.#writer.queues.topic(request.topic)
    const queue = topic?.queues.get(request.queueId)
    if (topic === undefined && isLogical(request.topic, request.queueId)) return this.logical.pull(request)
    if (topic === undefined || queue === undefined) return emptyResult('noSuchQueue', 0, 0, 0)
    const { minQueueOffset: localMin, nextQueueOffset: next, numbering } = queue
    const min = request.isLocal === true ? localMin : this.#visibility.minOf(queue)
    const { queueOffset } = request
    if (next === 0) return emptyResult('noMessageInQueue', 0, 0, 0)
    const ordinal = numbering.ordinalOf(queueOffset)
    const refusal = ordinal < queue.min ? this.olderRefusal() : undefined
    if (refusal !== undefined) return Promise.reject(refusal)
    if (queueOffset < min) {
      // A reader in the gap before the first message has missed nothing.
      const isInGap = min >= localMin && numbering.queueOffsetOf(ordinal) === min
      return isInGap ? this.pull({ ...request, queueOffset: min }) : emptyResult('tooSmall', min, min, next)
    }
    if (queueOffset === next) return emptyResult('overflowOne', queueOffset, min, next)
    if (queueOffset > next) return emptyResult('overflowBadly', next, min, next)
    const older = request.isLocal === true ? undefined : this.#visibility.olderOf(request.topic)
    if (older !== undefined && queueOffset < olderEnd(older, queue)) {
      const read = older.read(request, olderEnd(older, queue))
      if (!(read instanceof Promise)) return this.#olderResult(queue, request, read)
      return read.then((value) => this.#olderResult(queue, request, value))
    }
    const log = this.#log
    const units = this.#reader
    const batches = this.#batches
    const result = new QueuePull({ queue, topic: topic.bytes, log, units, batches, request }).run()
    if (!(result instanceof Promise)) return min === localMin ? result : { ...result, minQueueOffset: min }
    return result.then((value) => {
      if (request.isLocal === true) return value
      // The messages left the queue during the disk read, and a provider may have them now.
      if ((queue.isRemoved || ordinal < queue.min) && this.#visibility.olderOf(request.topic) !== undefined) {
        return this.pull(request)
      }
      if (queue.isRemoved) return value
      if (ordinal < queue.min && this.olderRefusal() !== undefined) return this.pull(request)
      const minQueueOffset = this.#visibility.minOf(queue)
      return minQueueOffset === value.minQueueOffset ? value : { ...value, minQueueOffset }
    })
  }

  /** The queue entries of the messages stored in `range`, in log order. */
  messagesIn(range: Pick<CorruptRange, 'offset' | 'end'>): Promise<readonly LostMessage[]> {
    return messagesIn({ writer: this.#writer, reader: this.#reader, yieldTurn: () => nextTurn(this.#clock) }, range)
  }

  /** Like `recordAt`, but also asks the providers of older messages, and so may reject like them. */
  async anyRecordAt(offset: number, owner?: string): Promise<Buffer | undefined> {
    const record = await this.recordAt(offset, owner)
    return record ?? (offset < this.logStart ? await this.#visibility.olderRecordAt(offset, owner) : undefined)
  }

  /**
   * The committed message at `offset` as a record, or undefined. Rejects with `STORE_CORRUPT` or `STORE_LOST`. A read
   * for a client passes its `owner`, and is paced by what finding and using the message may cost, because a small
   * request can name a large message.
   */
  async recordAt(offset: number, owner?: string): Promise<Buffer | undefined> {
    const loan = new BufferLoan()
    try {
      const frame = await this.frameAt(offset, loan)
      if (frame === undefined) return undefined
      if (owner !== undefined) {
        await pace(this.#clock, frameRecordCount(frame, 0) >> 5, owner)
        const at = recordContaining(frame, offset - frameOffset(frame, 0))
        const bytes = at === undefined ? 0 : plainRecordSize(frame, at)
        // Properties cost more per byte than a body, because they are searched many times while a body is only copied.
        await pace(this.#clock, READ_UNITS + (Math.min(bytes, PROPERTIES_BYTES_MAX) >> 5) + (bytes >> 10), owner)
      }
      const record = recordInFrame(frame, offset, this.#batches)
      // A view would keep the frame's whole block from returning to the pool, and a new block costs more than a copy.
      return record && Buffer.from(record)
    } finally {
      loan.end()
    }
  }

  /** Like `recordAt`, for many offsets. The records stay valid until `loan` ends, or indefinitely without one. */
  recordsAt(offsets: readonly number[], loan?: BufferLoan): Promise<RecordsByOffset> {
    return readRecords(offsets, (offset) => this.frameAt(offset, loan), this.#batches)
  }

  /** The applied entry that contains `offset`, or undefined. Rejects like `recordAt`. */
  async frameAt(offset: number, loan?: BufferLoan): Promise<Buffer | undefined> {
    if (!this.#isApplied(offset)) return undefined
    return unlessLost(this.#log.frameInMemory(offset, loan) ?? (await this.#log.frameAt(offset, loan)), offset)
  }

  /** The newest `maxCount` records with a key or unique id, in log order. */
  async byKey(query: KeyQuery): Promise<KeyResult> {
    const accept = (record: Buffer): boolean => this.isVisible(record)
    const found = await this.#findInLog({ accept, ...query })
    const older = this.#visibility.olderOf(query.topic)
    return older === undefined ? found : withOlderRecords(found, { accept, ...query }, older, this.logStart)
  }

  /** Like `byKey`, for a search that goes on for any number of matches. */
  pageByKey(query: KeyQuery, cursor: KeyCursor): Promise<KeyPage<KeyCursor>> {
    const accept = (record: Buffer): boolean => this.isVisible(record) && query.accept?.(record) !== false
    const older = this.#visibility.olderOf(query.topic)?.pageByKey
    return keyPage(cursor, {
      log: (beforeOffset) => this.#findInLog({ ...query, accept, beforeOffset }),
      logStart: () => this.logStart,
      older: older && ((from, end) => older(query, (record) => recordOffset(record, 0) < end && accept(record), from)),
    })
  }

  #findInLog(query: KeyQuery): Promise<KeyResult> {
    return findByKey(query, this.#writer.keys, this.#timeline(query.beginMs), {
      frameAt: (offset) => this.frameAt(offset),
      batches: this.#batches,
      clock: this.#clock,
    })
  }

  /** The queueOffset for a time (`time-index.ts`), at least `from`; 0 for a queue that does not exist. */
  async queueOffsetByTime(
    topic: string,
    queueId: number,
    timestampMs: number,
    boundary: TimeBoundary,
    from = 0,
  ): Promise<number> {
    const queue = this.#writer.queues.queue(topic, queueId)
    if (queue === undefined) {
      return isLogical(topic, queueId) ? this.logical.queueOffsetByTime(topic, timestampMs, boundary) : 0
    }
    const min = Math.min(queue.nextQueueOffset, Math.max(from, this.#visibility.minOf(queue)))
    const older = this.#visibility.olderOf(topic)
    if (older !== undefined && boundary === 'upper') {
      const after = await this.queueOffsetByTime(topic, queueId, timestampMs + 1, 'lower', from)
      return Math.max(min, this.queue(topic, queueId).advance(after, -1))
    }
    const query = { timestampMs, boundary, timeline: this.#timeline(timestampMs) }
    const first = queue.numbering.ordinalOf(older === undefined ? min : Math.max(min, olderEnd(older, queue)))
    const { numbering } = queue
    const local = numbering.queueOffsetOf(await this.#times.ordinalAt(queue, query, first))
    if (older === undefined) return local
    const end = olderEnd(older, queue)
    // A time within the log needs no provider, so that it can be found while the provider is unavailable.
    if (local > end || min >= end) return local
    return (await older.firstAtTime({ topic, queueId, from: min, end }, timestampMs)) ?? local
  }

  /**
   * The store time of a message, or of the next one if it is in a gap; undefined if it does not exist. With
   * `isForReport`, a provider's failure is not thrown: the time of the first message in the log is returned instead.
   */
  async timeOfQueueOffset(
    topic: string,
    queueId: number,
    queueOffset: number,
    isForReport = false,
  ): Promise<number | undefined> {
    const queue = this.#writer.queues.queue(topic, queueId)
    if (queue === undefined && isLogical(topic, queueId)) return this.logical.timeAt(topic, queueOffset)
    if (queue === undefined || queue.numbering.afterGap(queueOffset) < this.#visibility.minOf(queue)) return undefined
    const timeAt = (at: number) => this.#times.timeAt(queue, queue.numbering.ordinalOf(at))
    const older = this.#visibility.olderOf(topic)
    if (older === undefined || queueOffset >= olderEnd(older, queue)) return timeAt(queueOffset)
    const end = olderEnd(older, queue)
    const time = older.firstTime({ topic, queueId, from: queueOffset, end }, isForReport)
    return (await (isForReport ? time.catch(() => undefined) : time)) ?? timeAt(end)
  }

  /** The queue's units in `range`. Only visible messages in the log have one. */
  units(topic: string, queueId: number, range: UnitRange): Promise<QueueUnit[]> {
    const queue = this.#writer.queues.queue(topic, queueId)
    if (queue === undefined || range.from < this.#visibility.minOf(queue)) return Promise.resolve([])
    return this.#reader.unitsOf(queue, range)
  }

  /**
   * Like `units`, but also for the messages that have left the log. A queue offset in a gap gets an entry of size 0, so
   * that each entry's position still tells its queue offset. It may return fewer entries than there are.
   */
  async entries(topic: string, queueId: number, { from, count }: UnitRange): Promise<QueueUnit[]> {
    const { min = Infinity } = this.queueBounds(topic, queueId) ?? {}
    if (from < min || from >= this.localMin(topic, queueId)) return this.units(topic, queueId, { from, count })
    const pull = { topic, queueId, queueOffset: from, maxCount: count, maxBytes: ENTRIES_READ_BYTES }
    const { status, slices, nextQueueOffset } = await this.pull(pull)
    const length = status === 'found' || status === 'noMatched' ? Math.min(count, nextQueueOffset - from) : 0
    const entries = Array.from({ length }, (): QueueUnit => ({ offset: 0, size: 0, tagsCode: 0 }))
    for (const record of slices.flatMap(splitRecords)) {
      const at = recordQueueOffset(record, 0) - from
      const tagsCode = tagsCodeOf(record, recordPropertiesStart(record, 0), record.length)
      if (at < length) entries[at] = { offset: recordOffset(record, 0), size: record.length, tagsCode }
    }
    return entries
  }

  /**
   * Whether a queue is empty or still has its first message and that is recent. A consumer group without a committed
   * offset then starts at the beginning (RocketMQ checkInMemByConsumeOffset, which checks the page cache instead).
   */
  async isRecentQueue(topic: string, queueId: number): Promise<boolean> {
    const queue = this.#writer.queues.queue(topic, queueId)
    const { recentQueueBytes, recentQueueMs } = this.#writer.options
    const row = queue === undefined && isLogical(topic, queueId) ? this.#writer.logical.names.find(topic) : undefined
    if (row !== undefined) {
      return this.endOffset - this.#writer.logical.names.get(row, Field.minOffset) <= recentQueueBytes
    }
    if (queue === undefined || queue.next === 0) return true
    if (queue.min !== 0 || this.#visibility.minOf(queue) > queue.minQueueOffset) return false
    if (this.endOffset - queue.minUnitOffset <= recentQueueBytes) return true
    // A timestamp far in the future comes from a wrong clock and does not make the queue recent.
    return Math.abs(this.#clock.nowMs() - ((await this.#times.timeAt(queue, 0)) ?? -Infinity)) <= recentQueueMs
  }

  /** The store time of a queue's oldest message; undefined if it is empty. */
  earliestTime(topic: string, queueId: number): Promise<number | undefined> {
    return this.timeOfQueueOffset(topic, queueId, this.queue(topic, queueId).min)
  }

  /** Deletes a topic's queues as part of entry `index`. */
  deleteTopic(topic: string, index: number): void {
    // A deletion before the log start does not affect the queues, whose bounds were recorded at that start.
    if (index <= this.appliedIndex || this.endOffset < this.logStart) return
    for (const queue of this.#writer.queues.removeTopic(topic)) this.#writer.removeQueue(queue)
    if (isLmq(topic)) this.#writer.logical.remove(topic)
    else this.#writer.logical.removeTopic(topic)
  }

  /** Forgets logical queues as part of entry `index`, each only if it still ends at `max`. */
  removeLogicalQueues(queues: readonly (readonly [name: string, max: number])[], index: number): void {
    if (index > this.appliedIndex) for (const [name, max] of queues) this.#writer.logical.remove(name, max)
  }

  /** Empties a queue as part of entry `index`. Its next message gets `queueOffset`. */
  restartQueue(
    { topic, queueId, queueOffset }: { topic: string; queueId: number; queueOffset: number },
    index: number,
  ): void {
    // As in `deleteTopic`, the bounds that were recorded at the log start already reflect an earlier restart.
    if (index <= this.appliedIndex || this.endOffset < this.logStart) return
    const writer = this.#writer
    const previous = writer.queues.remove(topic, queueId)
    if (previous !== undefined) writer.removeQueue(previous)
    // Raising the minimum puts the empty queue into the next checkpoint.
    const queue = writer.queues.create(topic, queueId, queueOffset, this.endOffset + 1)
    writer.raiseMin(queue, queue.min, this.endOffset)
  }

  /**
   * Moves the log start to `offset` and raises each queue's minimum accordingly. Resolves when `deletableOffset`
   * has reached it.
   */
  moveLogStart(offset: number): Promise<void> {
    const run = this.#movingStart.then(() => this.#moveLogStart(offset))
    this.#movingStart = run.catch(() => undefined)
    return run
  }

  /** Resolves when everything applied so far is durable. */
  checkpoint(): Promise<void> {
    return this.#writer.checkpoint()
  }

  async stats(): Promise<StoreStats> {
    const { pages, keys, logical, file, queues, memoryBytes } = this.#writer
    return {
      queues: queues.count,
      pageBytes: await pages.bytesOnDisk(),
      keyIndexBytes: (await keys.bytesOnDisk()) + (await logical.bytesOnDisk()),
      checkpointBytes: file.bytesOnDisk,
      memoryBytes,
      repairedPages: this.#reader.repairedPages,
    }
  }

  /** Writes a final checkpoint, so that the next start needs no replay, and closes all files. */
  async close(): Promise<void> {
    this.#timer.cancel()
    await this.#movingStart
    await this.#writer.close(true)
  }

  /** Closes all files without a checkpoint, after a disk failure. */
  async abandon(): Promise<void> {
    this.#timer.cancel()
    await this.#writer.abandon()
  }

  /**
   * Writes a snapshot for a follower to a temporary file, which is deleted on close. `logStartPosition` is called in
   * the same turn in which the queues are read. `withTables` supplies the persisted tables, which are never behind that
   * position, because segments are deleted only after the tables are written.
   */
  async openSnapshot(
    logStartPosition: () => LogPosition,
    withTables: (use: (tables: TablesSnapshot) => Promise<SnapshotFile>) => Promise<SnapshotFile>,
    checkRoom?: (bytes: number) => Promise<void>,
  ): Promise<SnapshotFile> {
    // Wait until the log start stops moving; the queue minimums are inconsistent meanwhile.
    for (let moving = this.#movingStart; ; moving = this.#movingStart) {
      await moving
      if (moving === this.#movingStart) break
    }
    const start = { position: logStartPosition(), logStart: this.logStart }
    const queues = [...this.#writer.starts()]
    const path = `${this.#deps.directory}/${SNAPSHOT_FILE_PREFIX}${++this.#snapshotCount}`
    return withTables((tables) =>
      SnapshotFile.create(this.#deps.fileSystem, path, { start, queues, tables, checkRoom }),
    )
  }

  /**
   * Releases all state before a snapshot is installed. Until `reopen`, there are no queues and pulls find no messages.
   */
  async suspend(): Promise<void> {
    this.#isSuspended = true
    await this.#movingStart
    for (const queue of this.#writer.queues.all()) queue.remove()
    this.#writer.queues.clear()
    await this.#writer.close(false)
  }

  /** Reloads the state from disk after `installSnapshot`. */
  async reopen(): Promise<void> {
    this.#writer = await CheckpointWriter.open(this.#deps)
    this.#reader = readerOf(this.#writer, this.#log)
    this.#dispatcher = dispatcherOf(this.#writer, this.#deps, this)
    this.#batches = new BatchCache()
    this.#touched = []
    this.#isSuspended = false
  }

  async #moveLogStart(offset: number): Promise<void> {
    assert(offset <= this.endOffset, 'the log start must not exceed the applied offset')
    if (offset > this.logStart) await this.#raiseQueueMinimums(offset)
    // Save unconditionally: an earlier attempt may have hit a full disk or crashed after raising the minimums.
    await this.#writer.saveLogStart(offset)
  }

  async #raiseQueueMinimums(offset: number): Promise<void> {
    const writer = this.#writer
    await raiseQueueMinimums({ writer, reader: this.#reader, yieldTurn: () => nextTurn(this.#clock) }, offset)
    if (writer.logical.names.count > 0) await writer.logical.trim(offset)
    writer.moveLogStart(offset)
    this.#dispatcher.logStart = offset
  }

  #olderResult(queue: ConsumeQueue, request: PullRequest, read: OlderRead): PullResult | Promise<PullResult> {
    const minQueueOffset = this.#visibility.minOf(queue)
    const maxQueueOffset = queue.nextQueueOffset
    // The topic was deleted, or the floor rose, during the read.
    if (queue.isRemoved || request.queueOffset < minQueueOffset) return this.pull(request)
    // A gap at the end of the provider's part leads to the next message in the log.
    const { count, nextQueueOffset: queueOffset } = read
    const older = this.#visibility.olderOf(request.topic)
    if (count === 0 && older !== undefined && queueOffset >= olderEnd(older, queue) && queueOffset < maxQueueOffset) {
      return this.pull({ ...request, queueOffset })
    }
    return { status: read.count > 0 ? 'found' : 'noMatched', minQueueOffset, maxQueueOffset, ...read }
  }

  #isApplied(offset: number): boolean {
    return offset >= this.logStart && offset < this.endOffset
  }

  #timeline(queryMs: number): Timeline {
    const nowMs = this.#clock.nowMs()
    const monotonicMs = this.#clock.monotonicMs()
    const appliedMs = nowMs - (monotonicMs - (this.#appliedAtMs ?? monotonicMs))
    return new Timeline(this.#writer.position.clockHistory, { nowMs, appliedMs, queryMs })
  }

  get #times(): StoreTimestamps {
    return new StoreTimestamps({ units: this.#reader, recordAt: (offset) => this.recordAt(offset), clock: this.#clock })
  }
}

const isLogical = (topic: string, queueId: number): boolean => queueId === 0 && isLmq(topic)

function readerOf(writer: CheckpointWriter, log: LogSource): ConsumeQueueReader {
  return new ConsumeQueueReader({ pages: writer.pages, log, derivedEnd: () => writer.position.endOffset })
}

function dispatcherOf(
  writer: CheckpointWriter,
  { timers, unrecoverable = [] }: MessageStoreDeps,
  store: MessageStore,
): Dispatcher {
  const { queues, keys, logical } = writer
  const onUnitAppended: DispatcherDeps['onUnitAppended'] = (queue, grownBytes) =>
    writer.onUnitAppended(queue, grownBytes)
  const onPending = (record: Buffer): void => store.onPending?.(record)
  const dispatcher = new Dispatcher({ queues, keys, logical, timers, unrecoverable, onUnitAppended, onPending })
  dispatcher.logStart = writer.position.logStart
  return dispatcher
}
