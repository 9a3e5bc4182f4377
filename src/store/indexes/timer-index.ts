/**
 * Messages that wait for a time of their own, by that time and by their place in the log: on disk, with what is not
 * written down yet in memory. Derived from the log: a record of the timer topic adds itself, a command of the entry that
 * delivers it (or takes it back, or stores it again) removes it. Applying entries again changes nothing, so it may be
 * ahead of the checkpoint, but never behind (`checkpoint-writer.ts`).
 *
 *     t…, o…, k…    each timer in three orders (`timer-rows.ts`)
 *     index         the entry that all this stands at
 */
import { errorCode, errorMessage } from '../../lib/errors.ts'
import { databaseFailure, type Database, type DatabaseChange, type OpenDatabase } from '../metadata/database.ts'
import { storeErrors } from '../common/errors.ts'
import { TimerChanges } from './timer-changes.ts'
import { hashKey, offsetKey, type PendingTimer, timeKey, timerOf } from '../metadata/timer-rows.ts'

interface Listing {
  readonly range: { readonly gte: string; readonly lt: string }
  readonly limit: number
  /** What changes in memory may add: all of them, unless fewer are enough. */
  readonly among?: (changes: TimerChanges) => Iterable<PendingTimer>
  readonly isWanted: (timer: PendingTimer) => boolean
  readonly order: (a: PendingTimer, b: PendingTimer) => number
}

const INDEX_KEY = 'index'

/** Offsets removed while it is open: who reads, waits, and then acts, asks it before acting. */
export class RemovalWatch {
  readonly #removed = new Set<number>()
  readonly #close: (watch: RemovalWatch) => void

  constructor(close: (watch: RemovalWatch) => void) {
    this.#close = close
  }

  has(offset: number): boolean {
    return this.#removed.has(offset)
  }

  note(offset: number): void {
    this.#removed.add(offset)
  }

  end(): void {
    this.#close(this)
  }
}

export class TimerIndex {
  readonly #folder: string
  readonly #database: Database
  #standsAt: number
  #current = new TimerChanges()
  /** Being written: over what is on disk, under `#current`. */
  #writing: TimerChanges | undefined
  #earliestMs = -Infinity
  readonly #watches = new Set<RemovalWatch>()

  private constructor(folder: string, database: Database, standsAt: number) {
    this.#folder = folder
    this.#database = database
    this.#standsAt = standsAt
  }

  /** Throws STORE_UNREADABLE; the folder may then be removed, and is made again from the log. */
  static async open(folder: string, openDatabase: OpenDatabase): Promise<TimerIndex> {
    try {
      const database = await openDatabase(folder)
      return new TimerIndex(folder, database, Number((await database.get(INDEX_KEY))?.toString() ?? 0))
    } catch (cause) {
      const message = `the index of timers in ${folder} cannot be opened; it may be removed: ${errorMessage(cause)}`
      throw storeErrors.create('STORE_UNREADABLE', message, cause)
    }
  }

  /** The last entry whose changes are on disk. */
  get standsAt(): number {
    return this.#standsAt
  }

  /** In memory alone: on a disk without room it is cut again and again, and none of it goes. */
  get waitingBytes(): number {
    return this.#current.bytes + (this.#writing?.bytes ?? 0)
  }

  /** Nothing is due before. */
  get earliestMs(): number {
    return this.#earliestMs
  }

  add(timer: PendingTimer): void {
    this.#current.add(timer)
    this.#earliestMs = Math.min(this.#earliestMs, timer.dueMs)
  }

  remove(timer: PendingTimer): void {
    this.#current.remove(timer)
    for (const watch of this.#watches) watch.note(timer.offset)
  }

  /** From now on the watch knows what is removed. It must be ended. */
  watch(): RemovalWatch {
    const watch = new RemovalWatch((ended) => this.#watches.delete(ended))
    this.#watches.add(watch)
    return watch
  }

  /** Timers due until `untilMs`, the earliest `limit` of them, in their order. */
  due(untilMs: number, limit: number): Promise<PendingTimer[]> {
    const range = { gte: timeKey(this.#earliestMs), lt: timeKey(untilMs + 1) }
    return this.#list({ range, limit, isWanted: ({ dueMs }) => dueMs <= untilMs, order: byDue })
  }

  /**
   * Timers with the due time and the hash of `first`, from its offset on: at most `limit`, in the order of the log. However
   * many are due in that millisecond, the others are not looked at.
   */
  withHash(first: PendingTimer, limit: number): Promise<PendingTimer[]> {
    const { dueMs, keyHash, offset } = first
    return this.#list({
      range: { gte: hashKey(first), lt: hashKey({ dueMs, keyHash: keyHash + 1, offset: 0 }) },
      limit,
      among: (changes) => changes.withHash(keyHash),
      isWanted: (timer) => timer.dueMs === dueMs && timer.offset >= offset,
      order: byOffset,
    })
  }

  /** Moves `earliestMs` to where it is: for who found nothing due, one at a time. */
  async findEarliest(): Promise<void> {
    const beforeMs = this.#earliestMs
    const range = { gte: timeKey(beforeMs), lt: 'u' }
    // What comes while this looks lowers it. Where the disk does not answer it stays where it was: what is due is looked for again.
    this.#earliestMs = Infinity
    let foundMs = beforeMs
    try {
      const [first] = await this.#list({ range, limit: 1, isWanted: () => true, order: byDue })
      foundMs = first?.dueMs ?? Infinity
    } finally {
      this.#earliestMs = Math.min(this.#earliestMs, foundMs)
    }
  }

  /** Timers whose records lie before `offset`, the first `limit` of them, in the order of the log. */
  before(offset: number, limit: number): Promise<PendingTimer[]> {
    const range = { gte: offsetKey(0), lt: offsetKey(offset) }
    return this.#list({ range, limit, isWanted: (timer) => timer.offset < offset, order: byOffset })
  }

  /** Takes what changed up to entry `index`; the function given writes it down. Not called, or failed: kept for the next. */
  cut(index: number): () => Promise<void> {
    this.#writing = this.#writing?.with(this.#current) ?? this.#current
    this.#current = new TimerChanges()
    const changes = this.#writing
    return async () => {
      // The index last: what a crash leaves of the others is derived again.
      for (const batch of changes.batches()) await this.#write(batch)
      await this.#write([{ type: 'put', key: INDEX_KEY, value: Buffer.from(String(index)) }])
      this.#standsAt = index
      if (this.#writing === changes) this.#writing = undefined
    }
  }

  /** Forgets everything: what follows is derived from the log's start. */
  async clear(): Promise<void> {
    await this.#database.clear()
    this.#standsAt = 0
    this.#current = new TimerChanges()
    this.#writing = undefined
    this.#earliestMs = -Infinity
  }

  close(): Promise<void> {
    return this.#database.close()
  }

  /** Nobody else can read them here either, as long as the folder is there. */
  #damaged(cause: unknown): Error {
    const message = `the timer index in ${this.#folder} is corrupt (${errorMessage(cause)}): restart this node to rebuild it from the log`
    return storeErrors.create('STORE_UNREADABLE', message, cause)
  }

  async #write(changes: readonly DatabaseChange[]): Promise<void> {
    try {
      await this.#database.write(changes)
    } catch (cause) {
      throw databaseFailure('the index of timers', cause)
    }
  }

  async #list({ range, limit, among = allAdded, isWanted, order }: Listing): Promise<PendingTimer[]> {
    // As they are in this turn; what is removed later, a watch knows.
    const layers = this.#writing === undefined ? [this.#current] : [this.#current, this.#writing]
    const found: PendingTimer[] = []
    const isOver = (offset: number, above: number): boolean =>
      layers.slice(0, above).some((changes) => changes.has(offset))
    layers.forEach((changes, at) => {
      for (const timer of among(changes)) if (isWanted(timer) && !isOver(timer.offset, at)) found.push(timer)
    })
    let fromDisk = 0
    try {
      for await (const [key, value] of this.#database.rows(range.gte, range.lt)) {
        const timer = timerOf(key, value)
        if (isOver(timer.offset, layers.length)) continue
        found.push(timer)
        if (++fromDisk >= limit) break
      }
    } catch (cause) {
      throw DAMAGED.has(errorCode(cause) ?? '') ? this.#damaged(cause) : cause
    }
    found.sort(order)
    return found.slice(0, limit)
  }
}

/** What LevelDB says of rows that the disk does not give back, or not as they were. */
const DAMAGED: ReadonlySet<string> = new Set(['LEVEL_CORRUPTION', 'LEVEL_IO_ERROR'])

const allAdded = (changes: TimerChanges): Iterable<PendingTimer> => changes.added
const byDue = (a: PendingTimer, b: PendingTimer): number => a.dueMs - b.dueMs || a.offset - b.offset
const byOffset = (a: PendingTimer, b: PendingTimer): number => a.offset - b.offset
