/**
 * Writes checkpoints of the state derived from the log: consume queues, key index and applied position. One checkpoint
 * runs at a time:
 *
 * 1. Capture the state in a single turn. Queues and indexes keep growing afterward.
 * 2. Write and fsync the captured pages and key blocks.
 * 3. Wait until the log is durable up to the captured position, so that no derived data outlives its source. Then write
 *    the captured timers.
 * 4. Write and fsync the checkpoint record. Recovery now starts from it.
 * 5. Free the memory and pages that only older checkpoints needed.
 *
 * A crash before step 4 leaves the previous checkpoint. Data from step 2 is then unreferenced or beyond the end of a
 * queue, and replaying the log rewrites the same units.
 *
 * A checkpoint can be larger than the disk reserve, so the deletion of segments on a full disk does not wait for one
 * (`saveLogStart`).
 */
import { BufferPool } from '../../lib/buffer-pool.ts'
import { type Clock, nextTurn } from '../../lib/clock.ts'
import { errorMessage, toError } from '../../lib/errors.ts'
import type { Log } from '../../lib/log.ts'
import { RateLimitedLogger } from '../../lib/rate-limited-logger.ts'
import { isLmq } from '../../message/logical-queues.ts'
import { LogicalIndex, type LogicalIndexDeps, logicalStartsIn } from '../logical/logical-index.ts'
import { Checkpoint } from './checkpoint.ts'
import { type CheckpointImage, type CheckpointMeta, encodeCheckpoint } from './checkpoint-codec.ts'
import { traced } from '../common/activities.ts'
import { EMPTY_CLOCK_HISTORY, withEntry } from '../common/clock-steps.ts'
import type { Chunk, ConsumeQueue, ConsumeQueueState } from '../consumequeue/consume-queue.ts'
import { UNIT_BYTES } from '../pages/consume-queue-unit.ts'
import { ConsumeQueues } from '../consumequeue/consume-queues.ts'
import { Numbering } from '../consumequeue/numbering.ts'
import { DERIVED_DEFAULTS, type DerivedOptions } from './derived-options.ts'
import type { FileSystem } from '../fs/file-system.ts'
import { KeyIndex } from '../indexes/key-index.ts'
import { decodeKeyParts } from '../indexes/key-index-state.ts'
import type { DueSoon } from '../indexes/timer-index.ts'
import { isExhaustion } from '../fs/resource-retry.ts'
import type { LogSource } from '../consumequeue/log-source.ts'
import { PageFiles } from '../pages/page-files.ts'
import { PAGE_BYTES, pageIndexOf, UNITS_PER_PAGE } from '../pages/page-layout.ts'
import { PageStore } from '../pages/page-store.ts'
import { type QueueStarts, queueStartsLost, restoreQueueStarts, saveQueueStarts } from '../snapshot/queue-starts.ts'
import type { QueueStart } from '../snapshot/snapshot-format.ts'
import { capturePages, pageOf, writePages } from '../consumequeue/page-writer.ts'

export interface CheckpointWriterDeps {
  readonly fileSystem: FileSystem
  /** A directory used only by this store. */
  readonly directory: string
  readonly log: LogSource
  readonly clock: Clock
  readonly logger: Log
  readonly options?: Partial<DerivedOptions>
  /**
   * Captures the companion, which is the snapshot of the replicated tables, together with a checkpoint. The function
   * that it returns writes the companion, and is called once the checkpoint is durable.
   */
  readonly captureCompanion?: () => () => Promise<void>
  /** The index of the last entry in the companion on disk. */
  readonly companionIndex?: () => number
  /** The number of rows that `captureCompanion` would encode. */
  readonly companionRows?: () => number
  /**
   * The timer index, which is stored separately. It is written before the checkpoint record, so it is never behind it.
   * If it is behind at startup, all derived state is rebuilt.
   */
  readonly timers?: {
    readonly persistedIndex: number
    readonly waitingBytes: number
    capture(index: number, soon?: DueSoon, usesBuckets?: boolean): () => Promise<void>
    clear(): Promise<void>
  }
  /** Whether the feature level of the directory allows timer rows that hold several timers. */
  readonly mayUseTimerBuckets?: () => boolean
  /** While it is released, the free space is needed elsewhere, and only requested checkpoints are written. */
  readonly reserve?: { readonly isReleased: boolean }
  /** Called after a disk failure; the node must stop. */
  readonly fatal: (error: Error) => void
}

type Position = Omit<CheckpointMeta, 'nextQueueNumber'>

interface Parts {
  readonly options: DerivedOptions
  readonly blocks: BufferPool
  readonly queues: ConsumeQueues
  readonly pages: PageStore
  readonly keys: KeyIndex
  readonly logical: LogicalIndex
  readonly file: Checkpoint
  readonly position: Position
}

/** A checkpoint starts once this many table rows have changed, because encoding them blocks the event loop. */
export const COMPANION_ROWS_MAX = 5_000

/**
 * The fraction of the timers' memory that is ignored when deciding whether a checkpoint is due. The later a checkpoint
 * starts, the more timers have already fired and need not be written.
 */
const TIMERS_DISCOUNT = 3 / 4

export class CheckpointWriter {
  readonly options: DerivedOptions
  readonly queues: ConsumeQueues
  readonly pages: PageStore
  readonly keys: KeyIndex
  readonly logical: LogicalIndex
  readonly file: Checkpoint
  readonly #deps: CheckpointWriterDeps
  #position: Position
  /** The position of the last durable checkpoint. */
  #saved: Position
  #savedAtMs: number
  /** The end offset of the last checkpoint that is durable together with its companion. */
  #coveredOffset: number
  /** The last offset that `saveLogStart` has made durable. */
  #savedLogStart = 0
  /** Whether the last captured companion was written. Initially false: an earlier process may not have written it. */
  #isCompanionSaved: boolean
  /** Rate-limited because a checkpoint on a full disk is retried every second. */
  readonly #warnings: RateLimitedLogger
  /** Queues that changed since the last checkpoint. */
  #changed = new Set<ConsumeQueue>()
  /** Deleted queues that may still be in the checkpoint. */
  #removed: number[] = []
  /** Pooled buffers for units and keys awaiting a checkpoint. */
  readonly #blocks: BufferPool
  readonly #units: UnitMemory
  #unwrittenBytes = 0
  #running: Promise<void> | undefined
  /** The last checkpoint hit a full disk. Only the timer retries it; otherwise every entry would trigger an attempt. */
  #isOutOfSpace = false
  /** The next checkpoint, which has not been captured yet. */
  #next: Promise<void> | undefined
  #isClosed = false

  private constructor(deps: CheckpointWriterDeps, parts: Parts) {
    this.#deps = deps
    this.options = parts.options
    this.queues = parts.queues
    this.pages = parts.pages
    this.keys = parts.keys
    this.logical = parts.logical
    this.file = parts.file
    this.#position = parts.position
    this.#saved = parts.position
    this.#savedAtMs = deps.clock.monotonicMs()
    this.#coveredOffset = (deps.companionIndex?.() ?? Infinity) >= parts.position.index ? parts.position.endOffset : 0
    this.#blocks = parts.blocks
    this.#units = new UnitMemory(parts.pages, parts.queues.all())
    this.#isCompanionSaved = deps.captureCompanion === undefined
    this.#warnings = new RateLimitedLogger({ clock: deps.clock, log: deps.logger })
  }

  /** Loads the last checkpoint. Without a usable one, the state is rebuilt from the start of the log. */
  static async open(deps: CheckpointWriterDeps): Promise<CheckpointWriter> {
    const { fileSystem, directory, log, logger } = deps
    const options = { ...DERIVED_DEFAULTS, ...deps.options }
    const { checkpoint: file, image: loaded } = await Checkpoint.open(fileSystem, directory)
    const keyState = loaded === undefined ? undefined : decodeKeyParts(loaded.keyParts, loaded.endOffset)
    const hasTimers = deps.timers === undefined || (loaded !== undefined && deps.timers.persistedIndex >= loaded.index)
    const isUsable = keyState !== undefined && loaded !== undefined && hasTimers && matchesLog(loaded, log)
    // The queue-starts file is checked at every start, because it can be restored only while the checkpoint is intact.
    const stored = await restoreQueueStarts(deps, loaded && matchesLog(loaded, log) ? startsIn(loaded) : undefined)
    const logicalDeps: LogicalIndexDeps = {
      fileSystem,
      directory: `${directory}/keys`,
      maxOpenFiles: options.maxOpenFiles,
      cacheBytes: 2 * options.cacheBytes,
      yieldTurn: () => nextTurn(deps.clock),
      // The checkpoint records the corruption, so that the next start rebuilds the index.
      onCorrupt: (error) =>
        void writer.checkpoint().then(
          () => deps.fatal(error),
          () => deps.fatal(error),
        ),
      fatal: deps.fatal,
    }
    const savedLogical = isUsable ? await LogicalIndex.open(logicalDeps, loaded.logicalPart) : undefined
    const image = savedLogical === undefined ? undefined : loaded
    const starts = image === undefined ? stored : undefined
    if (image === undefined) {
      if (starts === undefined && log.startOffset > 0) throw queueStartsLost(directory)
      await file.discard()
      await deps.timers?.clear()
    }
    if (image === undefined && log.endOffset > log.startOffset) {
      logger.info({ startOffset: log.startOffset }, 'rebuilding consume queues and indexes from the log')
    }
    const files = { fileSystem, maxOpenFiles: options.maxOpenFiles, discardExisting: image === undefined }
    const pageFiles = await PageFiles.open({ ...files, directory: `${directory}/pages`, suffix: '.pages' })
    const keyFiles = await PageFiles.open({ ...files, directory: `${directory}/keys`, suffix: '.keys' })
    const pages = new PageStore({
      files: pageFiles,
      pagesPerFile: Math.floor(options.pageFileBytes / PAGE_BYTES),
      cachePages: Math.floor(options.cacheBytes / PAGE_BYTES),
    })
    const blocks = new BufferPool(options.dirtyBytes)
    const queues = new ConsumeQueues(blocks)
    const used: (readonly number[] | Uint32Array)[] = []
    for (const state of image?.queues.values() ?? []) {
      queues.add(state, true)
      used.push(state.pages)
    }
    queues.reserveNumbers(image?.nextQueueNumber ?? 1)
    pages.restore(used)
    for (const [topic, queueId, queueOffset, gapEnds] of starts?.queues ?? []) {
      if (!isLmq(topic)) queues.create(topic, queueId, queueOffset, 0, gapEnds)
    }
    const logical =
      savedLogical ?? LogicalIndex.empty(logicalDeps, starts?.queues.filter(([name]) => isLmq(name)) ?? [])
    const position =
      image === undefined
        ? { index: log.startIndex, endOffset: log.startOffset, logStart: starts?.logStart ?? log.startOffset }
        : { index: image.index, endOffset: image.endOffset, logStart: image.logStart }
    const clockHistory = image?.clockHistory ?? EMPTY_CLOCK_HISTORY
    const keys = new KeyIndex(keyFiles, blocks, image === undefined ? undefined : keyState)
    const writer: CheckpointWriter = new CheckpointWriter(deps, {
      options,
      blocks,
      queues,
      pages,
      keys,
      logical,
      file,
      position: { ...position, clockHistory },
    })
    return writer
  }

  get position(): Position {
    return this.#position
  }

  get memoryBytes(): number {
    return this.#units.bytes + this.keys.waitingBytes + this.logical.waitingBytes + this.logical.names.bytes
  }

  /** An estimate of the disk space that the next checkpoint needs. A full record is written beside the old file. */
  get nextCheckpointBytes(): number {
    const isFull = this.file.needsFullRecord
    const rewrittenBytes = isFull ? this.file.fullRecordBytes : 0
    return this.#waitingBytes + this.keys.unsavedBytes(isFull) + rewrittenBytes
  }

  /** The offset before which no queue refers to the log, and recovery does not need it. */
  get deletableOffset(): number {
    return Math.max(this.#savedLogStart, Math.min(this.#position.logStart, this.#coveredOffset))
  }

  get isSaturated(): boolean {
    return this.#waitingBytes > 4 * this.options.dirtyBytes
  }

  /** Records that entry `index`, at `[offset, endOffset)` in the log, was applied. */
  moveTo(index: number, offset: number, endOffset: number, timestampMs: number): void {
    const { logStart, clockHistory } = this.#position
    this.#position = { index, endOffset, logStart, clockHistory: withEntry(clockHistory, offset, timestampMs) }
  }

  moveLogStart(logStart: number): void {
    const { lastTimestampMs, steps } = this.#position.clockHistory
    const clockHistory = { lastTimestampMs, steps: steps.filter(({ offset }) => offset >= logStart) }
    this.#position = { ...this.#position, logStart, clockHistory }
    this.keys.moveLogStart(logStart)
    this.logical.runs.moveLogStart(logStart)
  }

  onUnitAppended(queue: ConsumeQueue, grownBytes: number): void {
    if (!queue.isChanged) this.#markDirty(queue)
    this.#units.grew(grownBytes)
    this.#unwrittenBytes += UNIT_BYTES
  }

  removeQueue(queue: ConsumeQueue): void {
    this.#units.forget(queue)
    this.pages.release(queue.remove())
    this.#changed.delete(queue)
    this.#removed.push(queue.number)
  }

  raiseMin(queue: ConsumeQueue, min: number, minUnitOffset: number): void {
    this.pages.release(queue.raiseMin(min, minUnitOffset))
    this.#markDirty(queue)
  }

  #markDirty(queue: ConsumeQueue): void {
    queue.isChanged = true
    this.#changed.add(queue)
  }

  /** Closes the files without a checkpoint and suppresses further errors. Used when the node stops after a failure. */
  async abandon(): Promise<void> {
    this.#isClosed = true
    await this.#closeFiles()
  }

  /** Starts a checkpoint if one is due. `byTime` is set by the periodic timer. */
  checkpointIfDue(byTime: boolean): void {
    if (this.#running !== undefined || this.#next !== undefined || (this.#isOutOfSpace && !byTime)) return
    if (this.#deps.reserve?.isReleased === true) return
    if (byTime && !this.#isDirty) this.#blocks.dropSpare()
    const { checkpointBytes, checkpointPeriodMs, dirtyBytes } = this.options
    const isDue = byTime
      ? this.#isDirty && this.#deps.clock.monotonicMs() - this.#savedAtMs >= checkpointPeriodMs
      : this.#position.endOffset - this.#saved.endOffset >= checkpointBytes ||
        this.#waitingBytes - TIMERS_DISCOUNT * (this.#deps.timers?.waitingBytes ?? 0) >= dirtyBytes / 4 ||
        (this.#deps.companionRows?.() ?? 0) >= COMPANION_ROWS_MAX
    // A failure has already been logged or passed to `fatal`.
    if (isDue) this.checkpoint().catch(() => undefined)
  }

  /** Resolves when everything applied so far is durable. Calls made before a capture share one checkpoint. */
  checkpoint(): Promise<void> {
    this.#next ??= (this.#running ?? Promise.resolve())
      .catch(() => undefined)
      .then(() => {
        this.#next = undefined
        return this.#start(() => this.#run())
      })
    return this.#next
  }

  /**
   * Writes what recovery needs instead of the log before `offset`. On a full disk that is only what the remaining log
   * cannot rebuild: the starts of the queues, and the companion. The last checkpoint then either still lies within the
   * log, or recovery replays the remaining log, which is less than it would have replayed from that checkpoint.
   */
  async saveLogStart(offset: number): Promise<void> {
    const { fileSystem, directory, reserve } = this.#deps
    await saveQueueStarts(fileSystem, directory, this.#position.logStart, this.starts())
    if (reserve?.isReleased !== true) await this.checkpoint()
    else if (offset > this.deletableOffset) await this.#saveCompanion()
    this.#savedLogStart = offset
  }

  async #saveCompanion(): Promise<void> {
    // The companions must be written in the order of their capture.
    while (this.#next ?? this.#running) await (this.#next ?? this.#running)?.catch(() => undefined)
    await this.#start(async () => {
      const writeCompanion = this.#deps.captureCompanion?.()
      await this.#deps.log.flushedThrough(this.#position.endOffset)
      await writeCompanion?.()
    })
  }

  #start(work: () => Promise<void>): Promise<void> {
    this.#running = traced('checkpoint', work).finally(() => {
      this.#running = undefined
    })
    return this.#running
  }

  /**
   * The minimum queueOffset of each queue that has lost messages to retention. A queue that was restarted after the log
   * start is omitted: a replay meets its earlier records first, and then the restart.
   */
  *starts(): Generator<QueueStart> {
    for (const queue of this.queues.all()) {
      if (queue.min > 0 && queue.restartedBefore <= this.#position.logStart) yield startOf(queue)
    }
    yield* this.logical.starts()
  }

  /**
   * Closes all files, after a final checkpoint if `withCheckpoint` is set. A full disk does not prevent shutdown: the
   * unwritten state is replayed at the next start.
   */
  async close(withCheckpoint: boolean): Promise<void> {
    const last = withCheckpoint ? this.checkpoint() : (this.#next ?? this.#running)
    try {
      await last
    } catch (error) {
      if (withCheckpoint && !isExhaustion(error)) throw error
    } finally {
      this.#isClosed = true
      await this.#closeFiles()
    }
  }

  async #closeFiles(): Promise<void> {
    await this.pages.close()
    await this.keys.close()
    await this.logical.close()
    await this.file.close()
  }

  /** Bytes of derived state that exist only in memory. */
  get #waitingBytes(): number {
    return (
      this.#unwrittenBytes + this.keys.waitingBytes + this.logical.waitingBytes + (this.#deps.timers?.waitingBytes ?? 0)
    )
  }

  /** The timers that are due within a few checkpoints, but so few that their memory cannot start one by itself. */
  get #dueSoon(): DueSoon | undefined {
    if (this.#deps.mayUseTimerBuckets?.() !== true) return undefined
    const { checkpointPeriodMs, dirtyBytes } = this.options
    return { untilMs: this.#position.clockHistory.lastTimestampMs + 3 * checkpointPeriodMs, limit: dirtyBytes / 512 }
  }

  get #isDirty(): boolean {
    return (
      this.#changed.size > 0 ||
      this.#removed.length > 0 ||
      this.#position !== this.#saved ||
      !this.#isCompanionSaved ||
      this.logical.isChanged
    )
  }

  async #run(): Promise<void> {
    if (!this.#isDirty || this.#isClosed) return
    const position = this.#position
    // Unpaged units exceed their memory budget: write all of them to pages, including those of unchanged queues.
    const isSpilling = this.#units.bytes > this.options.tailBytes
    if (isSpilling) for (const queue of this.queues.all()) if (queue.written < queue.next) this.#markDirty(queue)
    const changed = this.#changed
    const removed = this.#removed
    const released = this.pages.releasedCount
    const unwritten = this.#unwrittenBytes
    this.#changed = new Set()
    for (const queue of changed) queue.isChanged = false
    this.#removed = []
    this.#unwrittenBytes = 0
    const isFull = this.file.needsFullRecord
    const writeCompanion = this.#deps.captureCompanion?.()
    this.#isCompanionSaved = writeCompanion === undefined
    const writeTimers = this.#deps.timers?.capture(position.index, this.#dueSoon, this.#deps.mayUseTimerBuckets?.())
    const written = capturePages(changed, this.pages, isSpilling)
    const keyCapture = this.keys.capture(isFull)
    const logicalCapture = this.logical.capture()
    const payload = encodeCheckpoint({
      isFull,
      meta: { ...position, nextQueueNumber: this.queues.nextNumber },
      removed: isFull ? [] : removed,
      queues: isFull ? this.queues.all() : changed,
      keyPart: keyCapture.part,
      logicalPart: logicalCapture.part,
      queueCount: isFull ? this.queues.count : changed.size,
      unitBytes: isFull ? this.#units.bytes : unwritten,
    })
    try {
      await writePages(written, this.pages)
      await keyCapture.write()
      if (logicalCapture.part !== undefined) await logicalCapture.write()
      await this.#deps.log.flushedThrough(position.endOffset)
      await writeTimers?.()
      await this.file.save(payload, isFull)
    } catch (error) {
      for (const queue of changed) if (!queue.isRemoved) this.#markDirty(queue)
      this.#removed.push(...removed)
      this.#unwrittenBytes += unwritten
      this.#failed(error)
      throw error
    }
    this.#saved = position
    this.#savedAtMs = this.#deps.clock.monotonicMs()
    this.#isOutOfSpace = false
    for (const queue of changed) queue.markSaved()
    this.pages.free(released)
    this.#units.dropFull(written)
    const isOverBudget = isSpilling && this.#units.bytes - this.#unwrittenBytes > this.options.tailBytes
    if (isOverBudget) this.#units.dropAll(this.queues.all())
    try {
      await keyCapture.saved()
      if (logicalCapture.part !== undefined) await logicalCapture.saved()
      await writeCompanion?.()
      this.#isCompanionSaved = true
      this.#coveredOffset = position.endOffset
    } catch (error) {
      this.#failed(error)
      throw error
    }
  }

  #failed(error: unknown): void {
    if (this.#isClosed) return
    if (isExhaustion(error)) {
      this.#isOutOfSpace = true
      this.#warnings.warn(
        { error: errorMessage(error) },
        'cannot write a checkpoint: out of disk space or file descriptors',
      )
      return
    }
    this.#deps.fatal(toError(error))
  }
}

function startOf({ topic, queueId, min, numbering = Numbering.PLAIN }: ConsumeQueue | ConsumeQueueState): QueueStart {
  const gapEnds = numbering.gapEnds.filter(([first]) => first <= min)
  return gapEnds.length === 0 ? [topic, queueId, min] : [topic, queueId, numbering.queueOffsetOf(min), gapEnds]
}

function startsIn({ logStart, queues, logicalPart }: CheckpointImage): QueueStarts {
  const shortened = [...queues.values()].filter(({ min }) => min > 0)
  const starts = shortened.map(startOf)
  return { logStart, queues: [...starts, ...logicalStartsIn(logicalPart)] }
}

/** Whether the checkpoint's end offset lies within the log. */
function matchesLog(image: CheckpointImage, log: LogSource): boolean {
  return image.endOffset >= log.startOffset && image.endOffset <= log.endOffset
}

/** Accounts for the memory of in-memory units and evicts them once they are written. */
class UnitMemory {
  readonly #pages: Pick<PageStore, 'cache'>
  #bytes = 0

  constructor(pages: Pick<PageStore, 'cache'>, queues: Iterable<ConsumeQueue>) {
    this.#pages = pages
    for (const queue of queues) this.#bytes += bytesOf(queue)
  }

  get bytes(): number {
    return this.#bytes
  }

  grew(bytes: number): void {
    this.#bytes += bytes
  }

  /**
   * Call before deleting a queue. Its chunks are left to the garbage collector, as a checkpoint may be writing them.
   */
  forget(queue: ConsumeQueue): void {
    this.#bytes -= bytesOf(queue)
  }

  /** Evicts the written chunks of `queues` except the newest, and moves full pages to the page cache. */
  dropFull(queues: Iterable<ConsumeQueue>): void {
    for (const queue of queues) this.#bytes -= queue.dropWrittenChunks(false, (chunk) => this.#toCache(queue, chunk))
  }

  /** Evicts all written chunks of `queues`. */
  dropAll(queues: Iterable<ConsumeQueue>): void {
    for (const queue of queues) this.#bytes -= queue.dropWrittenChunks(true)
  }

  #toCache(queue: ConsumeQueue, chunk: Chunk): void {
    const { cache } = this.#pages
    const pageNumber = queue.pageNumber(pageIndexOf(chunk.first))
    if (pageNumber === undefined || chunk.count !== UNITS_PER_PAGE) return
    const all = { from: chunk.first, end: chunk.first + chunk.count }
    cache.put(pageNumber, { bytes: pageOf(queue.number, chunk, all, () => cache.scratch), through: all.end })
  }
}

function bytesOf({ chunks }: ConsumeQueue): number {
  return chunks.reduce((sum, { bytes }) => sum + bytes.length, 0)
}
