/**
 * What the broker sees of everything that is derived from the log: queues, pulls, times, keys. Fed with committed entries
 * in order (`apply`), it writes itself down in checkpoints and answers from memory and disk.
 *
 * After a start it stands at `appliedIndex`, the entry of its last checkpoint: entries from the next one on are applied
 * again, earlier ones are passed over. What changes queues besides records (a deleted topic, the log's start) names the
 * index of its entry too, so that applying a log again gives the same queues.
 */
import { assert } from '../lib/assert.ts'
import { type Clock, nextTurn, type Timer } from '../lib/clock.ts'
import type { Log } from '../lib/log.ts'
import {
  frameIndex,
  frameLength,
  frameOffset,
  frameRecordCount,
  frameRecordsStart,
  frameTimestampMs,
  recordInFrame,
} from '../message/entry-frame.ts'
import { isLost, type LostMessage } from '../message/lost-entry.ts'
import type { BadRange } from './segment/corrupt-ranges.ts'
import { type ClockStep, Timeline } from './indexes/clock-steps.ts'
import { QueuePull, emptyResult, type PullRequest, type PullResult } from './consumequeue/consume-queue-pull.ts'
import { ConsumeQueueReader, type UnitPlace, type UnitRange } from './consumequeue/consume-queue-reader.ts'
import type { ConsumeQueue } from './consumequeue/consume-queue.ts'
import type { DerivedOptions } from './checkpoint/derived-options.ts'
import { CheckpointWriter } from './checkpoint/checkpoint-writer.ts'
import { Dispatcher, type DispatcherDeps, type Touched } from './consumequeue/dispatcher.ts'
import type { FileSystem } from './fs/file-system.ts'
import { findByKey, type KeyQuery, type KeyResult } from './indexes/key-query.ts'
import { untilThereIsRoom } from './fs/resource-retry.ts'
import type { LogPosition } from './common/log-position.ts'
import type { LogSource } from './consumequeue/log-source.ts'
import { unlessLost } from './commitlog/lost-frames.ts'
import { saveQueueStarts } from './snapshot/queue-starts.ts'
import { ResetFile } from './snapshot/snapshot-format.ts'
import { storeStatsOf, type StoreStats } from './store-stats.ts'
import { StoreTimestamps } from './indexes/store-timestamps.ts'
import type { TablesSnapshot } from './metadata/table-store.ts'
import { messagesIn, raiseStarts } from './checkpoint/consume-queue-start.ts'
import type { TimerIndex } from './indexes/timer-index.ts'
import type { TimeBoundary } from './indexes/time-index.ts'

/** Of files with a state for a follower; a number follows. */
const RESET = 'reset-'

export interface MessageStoreDeps {
  readonly fileSystem: FileSystem
  /** A folder of its own. */
  readonly folder: string
  readonly log: LogSource
  readonly clock: Clock
  readonly logger: Log
  readonly options?: Partial<DerivedOptions>
  /** See `CheckpointWriterDeps`: the tables' snapshot is cut with every checkpoint. */
  readonly alongside?: () => () => Promise<void>
  /** See `CheckpointWriterDeps`: messages that wait for a time of their own. */
  readonly timers?: TimerIndex
  /** Damaged places that nobody has any more, and that the entries applied pass over (`unrecoverable-entries.ts`). */
  readonly givenUp?: readonly BadRange[]
  /** The disk can no longer be believed: the node must end. */
  readonly fatal: (error: Error) => void
}

export interface QueueBounds {
  readonly min: number
  /** One above the highest queueOffset. */
  readonly max: number
}

export class MessageStore {
  readonly #deps: MessageStoreDeps
  readonly #log: LogSource
  readonly #clock: Clock
  readonly #timer: Timer
  #writer: CheckpointWriter
  #reader: ConsumeQueueReader
  #dispatcher: Dispatcher
  #touched: ConsumeQueue[] = []
  #round = 1
  /** Monotonic time by which every applied entry had been stored; undefined while a batch of entries is being applied. */
  #appliedAtMs: number | undefined
  #resets = 0
  #isSuspended = false
  #movingStart: Promise<void> = Promise.resolve()

  private constructor(deps: MessageStoreDeps, writer: CheckpointWriter) {
    this.#deps = deps
    this.#log = deps.log
    this.#clock = deps.clock
    this.#writer = writer
    this.#appliedAtMs = deps.clock.monotonicMs()
    this.#reader = readerOf(writer, deps.log)
    this.#dispatcher = dispatcherOf(writer, deps)
    // A checkpoint takes its time: one period after it began, the last is younger than that, and only every second look would do.
    this.#timer = deps.clock.every(writer.options.checkpointPeriodMs / 10, () => this.#writer.checkpointIfDue(true))
  }

  static async open(deps: MessageStoreDeps): Promise<MessageStore> {
    const writer = await CheckpointWriter.open(deps)
    // What a process was sending when it died. A full disk may not even let go of a name: then the next start does.
    const left = (await deps.fileSystem.readdir(deps.folder)).filter((name) => name.startsWith(RESET))
    for (const name of left) await deps.fileSystem.unlink(`${deps.folder}/${name}`).catch(() => undefined)
    return new MessageStore(deps, writer)
  }

  /** Index of the last entry that is derived. The state machine applies from the next one on. */
  get appliedIndex(): number {
    return this.#writer.position.index
  }

  /** Where the records of that entry end. */
  get endOffset(): number {
    return this.#writer.position.endOffset
  }

  /** Where retention lets the log start. */
  get logStart(): number {
    return this.#writer.position.logStart
  }

  /** Where store timestamps decrease in the applied log, ascending. */
  get clockSteps(): readonly ClockStep[] {
    return this.#writer.position.clockHistory.steps
  }

  /** Room on the disk that queues have had and gave back. */
  get reusableBytes(): number {
    return this.#writer.pages.reusableBytes
  }

  /** While more is in memory than should be: resolves once it is written, however long the disk has no room for it. */
  ease(): Promise<void> | undefined {
    return this.#writer.isSaturated ? untilThereIsRoom(this.#clock, () => this.checkpoint()) : undefined
  }

  /** Applies one committed entry. An entry that is derived already is passed over. */
  apply(frame: Buffer): void {
    const index = frameIndex(frame, 0)
    if (index <= this.appliedIndex) return
    let { endOffset } = this
    if (frameRecordCount(frame, 0) > 0) {
      const start = frameRecordsStart(frame, 0)
      endOffset = this.#dispatcher.dispatch(frame, start, frameLength(frame, 0), this.#touched, this.#round)
    } else if (isLost(frame)) {
      this.#dispatcher.lost(frame, this.#touched, this.#round)
    }
    const offset = frameOffset(frame, 0)
    this.#writer.moveTo(index, offset, Math.max(endOffset, offset + frameLength(frame, 0)), frameTimestampMs(frame, 0))
    this.#appliedAtMs = undefined
  }

  /** Queues that got messages since the last call: their waiting pulls can be answered. Ends a batch of entries. */
  takeTouched(): readonly Touched[] {
    const touched = this.#touched
    this.#touched = []
    this.#round++
    this.#appliedAtMs ??= this.#clock.monotonicMs()
    this.#writer.checkpointIfDue(false)
    return touched
  }

  queueBounds(topic: string, queueId: number): QueueBounds | undefined {
    const queue = this.#writer.queues.queue(topic, queueId)
    return queue === undefined ? undefined : { min: queue.min, max: queue.next }
  }

  /** The queueOffset after the last applied message; 0 for a queue that never had one. */
  nextQueueOffset(topic: string, queueId: number): number {
    return this.#writer.queues.queue(topic, queueId)?.next ?? 0
  }

  /** Ids of the queues that have, or had, messages of the topic. */
  queueIds(topic: string): number[] {
    return [...(this.#writer.queues.topic(topic)?.queues.keys() ?? [])]
  }

  /** Synchronous while everything asked for is in memory. */
  pull(request: PullRequest): PullResult | Promise<PullResult> {
    // What a consumer asks for may be there again in a moment: it must wait, not start over.
    if (this.#isSuspended) return emptyResult('overflowOne', request.queueOffset, 0, request.queueOffset)
    const topic = this.#writer.queues.topic(request.topic)
    const queue = topic?.queues.get(request.queueId)
    if (topic === undefined || queue === undefined) return emptyResult('noSuchQueue', 0, 0, 0)
    const { min, next } = queue
    const { queueOffset } = request
    if (next === 0) return emptyResult('noMessageInQueue', 0, 0, 0)
    if (queueOffset < min) return emptyResult('tooSmall', min, min, next)
    if (queueOffset === next) return emptyResult('overflowOne', queueOffset, min, next)
    if (queueOffset > next) return emptyResult('overflowBadly', next, min, next)
    return new QueuePull({ queue, topic: topic.bytes, log: this.#log, units: this.#reader, request }).run()
  }

  /** What queues say of the messages whose records lie in `range` of the log, in its order. */
  messagesIn(range: Pick<BadRange, 'offset' | 'end'>): Promise<readonly LostMessage[]> {
    return messagesIn({ writer: this.#writer, reader: this.#reader, turn: () => nextTurn(this.#clock) }, range)
  }

  /**
   * The record that begins at `offset`; undefined when none does, it left the log, or it is not committed. Rejects with `STORE_ROT`, and
   * with `STORE_LOST`.
   */
  async recordAt(offset: number): Promise<Buffer | undefined> {
    if (offset < this.logStart || offset >= this.endOffset) return undefined
    const frame = unlessLost(this.#log.frameInMemory(offset) ?? (await this.#log.frameAt(offset)), offset)
    return frame === undefined ? undefined : recordInFrame(frame, offset)
  }

  /** Records with a key (or unique id), in the order of the log: of all that match, the newest `maxCount`. */
  byKey(query: KeyQuery): Promise<KeyResult> {
    return findByKey(query, this.#writer.keys, this.#timeline(query.beginMs), (offset) => this.recordAt(offset))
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
    if (queue === undefined) return 0
    return this.#times.queueOffset(queue, { timestampMs, boundary, timeline: this.#timeline(timestampMs) }, from)
  }

  /** Store time of a message; undefined when the queue has none there. */
  async timeOfQueueOffset(topic: string, queueId: number, queueOffset: number): Promise<number | undefined> {
    const queue = this.#writer.queues.queue(topic, queueId)
    return queue === undefined ? undefined : this.#times.of(queue, queueOffset)
  }

  /** What the queue says of its messages in `range`. */
  units(topic: string, queueId: number, range: UnitRange): Promise<UnitPlace[]> {
    const queue = this.#writer.queues.queue(topic, queueId)
    return queue === undefined ? Promise.resolve([]) : this.#reader.unitsOf(queue, range)
  }

  /**
   * Whether a queue was never written, or still has its first message and that is recent: a group that never committed begins with it (RocketMQ
   * checkInMemByConsumeOffset, which asks this machine's page cache instead).
   */
  async isYoung(topic: string, queueId: number): Promise<boolean> {
    const queue = this.#writer.queues.queue(topic, queueId)
    if (queue === undefined || queue.next === 0) return true
    if (queue.min !== 0) return false
    const { youngBytes, youngMs } = this.#writer.options
    if (this.endOffset - queue.minUnitOffset <= youngBytes) return true
    // One from a time to come is no younger: the clock of who stored it was ahead.
    return Math.abs(this.#clock.nowMs() - ((await this.#times.of(queue, 0)) ?? -Infinity)) <= youngMs
  }

  /** Store time of the oldest message of a queue; undefined when it has none. */
  earliestTime(topic: string, queueId: number): Promise<number | undefined> {
    return this.timeOfQueueOffset(topic, queueId, this.queueBounds(topic, queueId)?.min ?? 0)
  }

  /** Entry `index`, the next one, deleted the topic: its queues end, and begin at 0 if it is made again. */
  deleteTopic(topic: string, index: number): void {
    // Before the log's start it ended none of those that are known: they begin as they were there.
    if (index <= this.appliedIndex || this.endOffset < this.logStart) return
    for (const queue of this.#writer.queues.removeTopic(topic)) this.#writer.removed(queue)
  }

  /**
   * The group decided that the log starts at `offset`: raises every queue's minimum to its first message from there on, and
   * resolves when that is durable, and all that goes alongside. Only then may the log let go of what lies before.
   */
  moveLogStart(offset: number): Promise<void> {
    const run = this.#movingStart.then(() => this.#moveLogStart(offset))
    this.#movingStart = run.catch(() => undefined)
    return run
  }

  /** Everything applied so far is on disk when it resolves. */
  checkpoint(): Promise<void> {
    return this.#writer.checkpoint()
  }

  stats(): Promise<StoreStats> {
    return storeStatsOf(this.#writer, this.#reader)
  }

  /** Writes a last checkpoint, so that the next start has nothing to apply again; closes all files. */
  async close(): Promise<void> {
    this.#timer.cancel()
    await this.#movingStart
    await this.#writer.close(true)
  }

  /** Closes all files as they are: for a node that ends because its disk failed. */
  async abandon(): Promise<void> {
    this.#timer.cancel()
    await this.#writer.abandon()
  }

  /**
   * What a follower behind the log's start needs, as a file that goes when it is closed. `now` is asked for the log's own start
   * in the turn in which queues are read. `withTables` then hands in the tables' snapshot, which is never behind that start: a
   * log lets go of its front only once they are written down.
   */
  async openReset(
    now: () => LogPosition,
    withTables: (use: (tables: TablesSnapshot) => Promise<ResetFile>) => Promise<ResetFile>,
  ): Promise<ResetFile> {
    // While the start moves, queues stand at two starts.
    for (let moving = this.#movingStart; ; moving = this.#movingStart) {
      await moving
      if (moving === this.#movingStart) break
    }
    const start = { position: now(), logStart: this.logStart }
    const queues = [...this.#writer.starts()]
    const path = `${this.#deps.folder}/${RESET}${++this.#resets}`
    return withTables((tables) => ResetFile.make(this.#deps.fileSystem, path, { start, queues, tables }))
  }

  /** Lets go of everything: the log is being replaced. Until `reopen` there are no queues, and pulls find nothing new. */
  async suspend(): Promise<void> {
    this.#isSuspended = true
    await this.#movingStart
    for (const queue of this.#writer.queues.all()) queue.remove()
    this.#writer.queues.clear()
    await this.#writer.close(false)
  }

  /** Takes up what is on disk now (`installReset`), over the log as it is now. */
  async reopen(): Promise<void> {
    this.#writer = await CheckpointWriter.open(this.#deps)
    this.#reader = readerOf(this.#writer, this.#log)
    this.#dispatcher = dispatcherOf(this.#writer, this.#deps)
    this.#touched = []
    this.#isSuspended = false
  }

  async #moveLogStart(offset: number): Promise<void> {
    assert(offset <= this.endOffset, 'the log starts at what is derived')
    if (offset > this.logStart) await this.#raiseStarts(offset)
    // Also where this came so far before, and then found no room, or the process ended.
    await saveQueueStarts(this.#deps.fileSystem, this.#deps.folder, this.logStart, this.#writer.starts())
    await this.#writer.checkpoint()
  }

  async #raiseStarts(offset: number): Promise<void> {
    const writer = this.#writer
    await raiseStarts({ writer, reader: this.#reader, turn: () => nextTurn(this.#clock) }, offset)
    writer.moveLogStart(offset)
    this.#dispatcher.logStart = offset
  }

  #timeline(askedMs: number): Timeline {
    const [nowMs, monotonicMs] = [this.#clock.nowMs(), this.#clock.monotonicMs()]
    const appliedMs = nowMs - (monotonicMs - (this.#appliedAtMs ?? monotonicMs))
    return new Timeline(this.#writer.position.clockHistory, { nowMs, appliedMs, askedMs })
  }

  get #times(): StoreTimestamps {
    return new StoreTimestamps({ units: this.#reader, recordAt: (offset) => this.recordAt(offset), clock: this.#clock })
  }
}

function readerOf(writer: CheckpointWriter, log: LogSource): ConsumeQueueReader {
  return new ConsumeQueueReader({ pages: writer.pages, log, derivedEnd: () => writer.position.endOffset })
}

function dispatcherOf(writer: CheckpointWriter, { timers, givenUp = [] }: MessageStoreDeps): Dispatcher {
  const { queues, keys } = writer
  const dirtied: DispatcherDeps['dirtied'] = (queue, grown) => writer.dirtied(queue, grown)
  const dispatcher = new Dispatcher({ queues, keys, timers, givenUp, dirtied })
  dispatcher.logStart = writer.position.logStart
  return dispatcher
}
