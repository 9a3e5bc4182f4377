/**
 * Pending timer messages, indexed by due time and log offset, on disk with an in-memory overlay. Derived from the log:
 * a record on the timer topic adds a timer, and the command that delivers, recalls or rolls it over removes it. Replay
 * is idempotent, so the index may be ahead of the checkpoint but never behind it (`checkpoint-writer.ts`). A timer that
 * is added and removed between two checkpoints is never written.
 *
 * Writing and deleting the rows of a timer costs more than storing and delivering its message. So timers that are due
 * soon stay in memory, and each checkpoint saves them together in one row.
 *
 *     b…, p…        several timers per row, in two orders (`timer-buckets.ts`)
 *     t…, o…, k…    each other timer in three orders (`timer-rows.ts`)
 *     soon          the timers that have no such rows, because they are due soon
 *     index         the last entry applied
 */
import { errorCode, errorMessage } from '../../lib/errors.ts'
import { type Database, type DatabaseChange, databaseFailure, type OpenDatabase } from '../metadata/database.ts'
import { storeErrors } from '../common/errors.ts'
import { exhaustionCodeOf } from '../fs/resource-retry.ts'
import {
  bucketsAdded,
  dueBuckets,
  type KeyRange,
  offsetBuckets,
  timersOfBucket,
  timersRemoved,
} from '../metadata/timer-buckets.ts'
import {
  hashKey,
  offsetKey,
  packTimers,
  type PendingTimer,
  rowsAdded,
  timeKey,
  timerOf,
  unpackTimers,
} from '../metadata/timer-rows.ts'

interface TimerQuery {
  /** The rows of single timers, all of which match. */
  readonly range: KeyRange
  readonly buckets: KeyRange
  readonly limit: number
  /** Narrows the in-memory candidates. Default: all added timers. */
  readonly candidates?: (changes: TimerChanges) => Iterable<PendingTimer>
  readonly matches: (timer: PendingTimer) => boolean
  readonly order: (a: PendingTimer, b: PendingTimer) => number
}

/** Selects up to `limit` timers that are due by `untilMs`. */
export interface DueSoon {
  readonly untilMs: number
  readonly limit: number
}

const INDEX_KEY = 'index'
const SOON_KEY = 'soon'
const LAST_OFFSET = Number.MAX_SAFE_INTEGER

/** Collects the offsets removed while it is open, so that a reader can revalidate timers after an await. */
export class RemovalWatch {
  readonly #removed = new Set<number>()
  readonly #close: (watch: RemovalWatch) => void

  constructor(close: (watch: RemovalWatch) => void) {
    this.#close = close
  }

  has(offset: number): boolean {
    return this.#removed.has(offset)
  }

  add(offset: number): void {
    this.#removed.add(offset)
  }

  [Symbol.dispose](): void {
    this.#close(this)
  }
}

export class TimerIndex {
  readonly #directory: string
  readonly #database: Database
  #persistedIndex: number
  #current = new TimerChanges()
  /** Changes being written. They override the disk and are overridden by `#current`. */
  #writing: TimerChanges | undefined
  readonly #byDue = new ScanStart(byDue)
  readonly #byOffset = new ScanStart(byOffset)
  readonly #watches = new Set<RemovalWatch>()

  private constructor(directory: string, database: Database, persistedIndex: number) {
    this.#directory = directory
    this.#database = database
    this.#persistedIndex = persistedIndex
  }

  /** Throws `STORE_UNREADABLE`. The directory can then be deleted and is rebuilt from the log. */
  static async open(directory: string, openDatabase: OpenDatabase): Promise<TimerIndex> {
    try {
      const database = await openDatabase(directory)
      const index = new TimerIndex(directory, database, Number((await database.get(INDEX_KEY))?.toString() ?? 0))
      for (const timer of unpackTimers((await database.get(SOON_KEY)) ?? Buffer.alloc(0))) index.add(timer)
      return index
    } catch (cause) {
      const remedy = exhaustionCodeOf(cause) === 'ENOSPC' ? 'free disk space' : 'delete the directory to rebuild it'
      const message = `cannot open the timer index in ${directory}; ${remedy}: ${errorMessage(cause)}`
      throw storeErrors.create('STORE_UNREADABLE', message, cause)
    }
  }

  /** The last entry whose changes are on disk. */
  get persistedIndex(): number {
    return this.#persistedIndex
  }

  /** Memory used by unwritten changes, including captured ones whose write failed, and by timers that are due soon. */
  get waitingBytes(): number {
    return this.#current.bytes + (this.#writing?.bytes ?? 0)
  }

  /** A lower bound on the earliest due time. */
  get earliestMs(): number {
    return this.#byDue.first.dueMs
  }

  add(timer: PendingTimer): void {
    this.#current.add(timer)
    this.#byDue.add(timer)
    this.#byOffset.add(timer)
  }

  remove(timer: PendingTimer): void {
    this.#current.remove(timer)
    for (const watch of this.#watches) watch.add(timer.offset)
  }

  /** Starts tracking removals. The caller must end the watch. */
  watch(): RemovalWatch {
    const watch = new RemovalWatch((ended) => this.#watches.delete(ended))
    this.#watches.add(watch)
    return watch
  }

  /** The earliest `limit` timers due by `untilMs`, in due order. */
  due(untilMs: number, limit: number): Promise<PendingTimer[]> {
    const matches = ({ dueMs }: PendingTimer): boolean => dueMs <= untilMs
    return this.#byDue.scan((first) =>
      this.#list({
        range: { gte: dueKey(first), lt: timeKey(untilMs + 1) },
        buckets: dueBuckets(first.dueMs, untilMs),
        limit,
        matches,
        order: byDue,
      }),
    )
  }

  /** Like `due`, for the timers that follow `last` in due order. */
  dueAfter(last: PendingTimer, untilMs: number, limit: number): Promise<PendingTimer[]> {
    const matches = (timer: PendingTimer): boolean => timer.dueMs <= untilMs && byDue(timer, last) > 0
    const range = { gte: dueKey({ ...last, offset: last.offset + 1 }), lt: timeKey(untilMs + 1) }
    return this.#list({ range, buckets: dueBuckets(last.dueMs, untilMs), limit, matches, order: byDue })
  }

  /**
   * Up to `limit` timers with the due time and key hash of `first`, from its offset on, in log order. Other timers due
   * in the same millisecond are not scanned.
   */
  withHash(first: PendingTimer, limit: number): Promise<PendingTimer[]> {
    const { dueMs, keyHash, offset } = first
    return this.#list({
      range: { gte: hashKey(first), lt: hashKey({ dueMs, keyHash: keyHash + 1, offset: 0 }) },
      buckets: dueBuckets(dueMs, dueMs),
      limit,
      candidates: (changes) => changes.withHash(keyHash),
      matches: (timer) => timer.dueMs === dueMs && timer.keyHash === keyHash && timer.offset >= offset,
      order: byOffset,
    })
  }

  /** Recomputes `earliestMs` after nothing was found due. */
  async findEarliest(): Promise<void> {
    await this.#byDue.scan(async (first) => {
      const range = { gte: dueKey(first), lt: 'u' }
      const buckets = dueBuckets(first.dueMs, Infinity)
      return [...(await this.#list({ range, buckets, limit: 1, matches: () => true, order: byDue })), AFTER_ALL]
    })
  }

  /** The first `limit` timers whose records precede `offset`, in log order. */
  before(offset: number, limit: number): Promise<PendingTimer[]> {
    return this.#byOffset.scan((first) => {
      const range = { gte: offsetKey(first.offset), lt: offsetKey(offset) }
      const buckets = offsetBuckets(first.offset, offset - 1)
      return this.#list({ range, buckets, limit, matches: (timer) => timer.offset < offset, order: byOffset })
    })
  }

  /** The first `limit` timers whose records start at `offset` or later, in log order. */
  from(offset: number, limit: number): Promise<PendingTimer[]> {
    const first = Math.max(offset, this.#byOffset.first.offset)
    const range = { gte: offsetKey(Math.min(first, LAST_OFFSET)), lt: offsetKey(LAST_OFFSET) }
    const buckets = offsetBuckets(first, Infinity)
    return this.#list({ range, buckets, limit, matches: (timer) => timer.offset >= offset, order: byOffset })
  }

  /**
   * Captures the changes up to entry `index` and returns a function that writes them. Unwritten changes carry over. The
   * timers that `soon` selects stay in memory, and are written together in one row.
   */
  capture(index: number, soon?: DueSoon, usesBuckets = false): () => Promise<void> {
    const changes = this.#writing?.mergedWith(this.#current) ?? this.#current
    const kept = soon === undefined ? [] : changes.dueSoon(soon)
    this.#writing = changes
    this.#current = new TimerChanges()
    for (const timer of kept) this.#current.add(timer)
    return async () => {
      await this.#writeTimers(changes, new Set(kept), usesBuckets).catch((cause: unknown) => {
        throw databaseFailure('the timer index', cause)
      })
      // Write the index last, so that a partial write is replayed after a crash.
      await this.#write([
        { type: 'put', key: INDEX_KEY, value: Buffer.from(String(index)) },
        kept.length === 0 ? { type: 'del', key: SOON_KEY } : { type: 'put', key: SOON_KEY, value: packTimers(kept) },
      ])
      this.#persistedIndex = index
      if (this.#writing === changes) this.#writing = undefined
    }
  }

  /** Deletes all timers before a rebuild from the log start. */
  async clear(): Promise<void> {
    await this.#database.clear()
    this.#persistedIndex = 0
    this.#current = new TimerChanges()
    this.#writing = undefined
    this.#byDue.add(BEFORE_ALL)
    this.#byOffset.add(BEFORE_ALL)
  }

  close(): Promise<void> {
    return this.#database.close()
  }

  /** Writes the removals last. If a crash interrupts it, the log is replayed. */
  async #writeTimers(changes: TimerChanges, kept: ReadonlySet<PendingTimer>, usesBuckets: boolean): Promise<void> {
    const database = this.#database
    const unkept = [...changes.added].filter((timer) => !kept.has(timer))
    // A replay repeats changes, and so does the retry of a write that failed partway. Usually nothing is found.
    const stored = await this.#storedAmong([...changes.transient, ...unkept.map(({ offset }) => offset)])
    for (const timer of stored.values()) if (changes.transient.has(timer.offset)) changes.remove(timer)
    for (const timers of batchesOf(unkept.filter(({ offset }) => !stored.has(offset)))) {
      await database.write(usesBuckets ? await bucketsAdded(database, timers) : timers.flatMap(rowsAdded))
    }
    for (const timers of batchesOf([...changes.removed])) await database.write(await timersRemoved(database, timers))
  }

  /** The timers on disk from the lowest to the highest of `offsets`, by offset. */
  async #storedAmong(offsets: readonly number[]): Promise<Map<number, PendingTimer>> {
    if (offsets.length === 0) return new Map()
    const first = offsets.reduce((a, b) => Math.min(a, b))
    const last = offsets.reduce((a, b) => Math.max(a, b))
    const range = { gte: offsetKey(first), lt: offsetKey(last + 1) }
    const query = { range, buckets: offsetBuckets(first, last), limit: Infinity, matches: () => true }
    return new Map((await this.#stored(query, () => false)).map((timer) => [timer.offset, timer]))
  }

  /** The first `limit` matching timers on disk and possibly more, in no order. */
  async #stored(
    { range, buckets, limit, matches }: Omit<TimerQuery, 'order'>,
    isOverridden: (offset: number) => boolean,
  ): Promise<PendingTimer[]> {
    const single: PendingTimer[] = []
    for await (const [key, value] of this.#database.rows(range.gte, range.lt)) {
      const timer = timerOf(key, value)
      if (!isOverridden(timer.offset) && single.push(timer) >= limit) break
    }
    const inBuckets: PendingTimer[] = []
    for await (const [key, value] of this.#database.rows(buckets.gte, buckets.lt)) {
      inBuckets.push(...timersOfBucket(key, value).filter((timer) => matches(timer) && !isOverridden(timer.offset)))
      if (inBuckets.length >= limit) break
    }
    return single.concat(inBuckets)
  }

  async #write(changes: readonly DatabaseChange[]): Promise<void> {
    try {
      await this.#database.write(changes)
    } catch (cause) {
      throw databaseFailure('the timer index', cause)
    }
  }

  async #list(query: TimerQuery): Promise<PendingTimer[]> {
    const { limit, candidates = allAdded, matches, order } = query
    // Capture the layers now; later removals are tracked by a `RemovalWatch`.
    const layers = this.#writing === undefined ? [this.#current] : [this.#current, this.#writing]
    const found: PendingTimer[] = []
    const isOverridden = (offset: number, above: number): boolean =>
      layers.some((changes, at) => at < above && changes.has(offset))
    layers.forEach((changes, at) => {
      for (const timer of candidates(changes)) if (matches(timer) && !isOverridden(timer.offset, at)) found.push(timer)
    })
    try {
      for (const timer of await this.#stored(query, (offset) => isOverridden(offset, layers.length))) found.push(timer)
    } catch (cause) {
      throw CORRUPTION_CODES.has(errorCode(cause) ?? '') ? corruptTimerIndex(this.#directory, cause) : cause
    }
    found.sort(order)
    return found.slice(0, limit)
  }
}

/** Builds the error for corrupt rows, which persists until the node restarts. */
export function corruptTimerIndex(directory: string, cause: unknown): Error {
  const message = `the timer index in ${directory} is corrupt (${errorMessage(cause)}): restart this node to rebuild it from the log`
  return storeErrors.create('STORE_UNREADABLE', message, cause)
}

/** LevelDB error codes for unreadable or corrupt rows. */
const CORRUPTION_CODES: ReadonlySet<string> = new Set(['LEVEL_CORRUPTION', 'LEVEL_IO_ERROR'])

const allAdded = (changes: TimerChanges): Iterable<PendingTimer> => changes.added
const byDue = (a: PendingTimer, b: PendingTimer): number => a.dueMs - b.dueMs || a.offset - b.offset
const byOffset = (a: PendingTimer, b: PendingTimer): number => a.offset - b.offset

const BEFORE_ALL: PendingTimer = { dueMs: -Infinity, offset: 0, keyHash: 0 }
const AFTER_ALL: PendingTimer = { dueMs: Infinity, offset: Infinity, keyHash: 0 }
/** Due times before 1970 share the key of time 0, where offsets are therefore not in due order. */
const dueKey = ({ dueMs, offset }: PendingTimer): string =>
  dueMs === Infinity ? 'u' : timeKey(dueMs, dueMs > 0 ? offset : 0)

/**
 * A lower bound on the pending timers in one order. Scans start there, because passing all removed timers again for
 * each batch would take quadratic time.
 */
class ScanStart {
  first = BEFORE_ALL
  readonly #order: TimerQuery['order']
  /** This bound, and for each running scan the first timer added since it began. */
  readonly #bounds = new Set<{ first: PendingTimer }>([this])

  constructor(order: TimerQuery['order']) {
    this.#order = order
  }

  add(timer: PendingTimer): void {
    for (const bound of this.#bounds) if (this.#order(timer, bound.first) < 0) bound.first = timer
  }

  /** `list` must return the first pending timers, in order. Scans may overlap. */
  async scan(list: (first: PendingTimer) => Promise<PendingTimer[]>): Promise<PendingTimer[]> {
    const added = { first: AFTER_ALL }
    this.#bounds.add(added)
    try {
      const found = await list(this.first)
      const [first] = found
      if (first !== undefined) this.first = this.#order(added.first, first) < 0 ? added.first : first
      return found
    } finally {
      this.#bounds.delete(added)
    }
  }
}

/** Approximate memory per entry. */
const ENTRY_BYTES = 200
const TRANSIENT_BYTES = 100
/** Encoding a batch blocks the event loop, and each batch costs a sync. */
const TIMERS_PER_BATCH = 1_024

function* batchesOf(timers: readonly PendingTimer[]): Generator<PendingTimer[]> {
  for (let from = 0; from < timers.length; from += TIMERS_PER_BATCH) yield timers.slice(from, from + TIMERS_PER_BATCH)
}

/** Unwritten timer changes. The latest change to an offset wins. */
class TimerChanges {
  readonly #added = new Map<number, PendingTimer>()
  readonly #removed = new Map<number, PendingTimer>()
  /** The offsets of timers that were added and then removed, which need no rows. */
  readonly transient = new Set<number>()
  /** The last linked offset for each key hash. Only a recall needs it, so the first one builds it. */
  #last: Map<number, number> | undefined
  /** Links each offset to the previous one with the same hash. Removed offsets stay in the chain. */
  readonly #previous = new Map<number, number | undefined>()

  get bytes(): number {
    return (this.#added.size + this.#removed.size) * ENTRY_BYTES + this.transient.size * TRANSIENT_BYTES
  }

  get added(): Iterable<PendingTimer> {
    return this.#added.values()
  }

  get removed(): Iterable<PendingTimer> {
    return this.#removed.values()
  }

  /** Whether this offset has a change that overrides older changes and the disk. */
  has(offset: number): boolean {
    return this.#added.has(offset) || this.#removed.has(offset) || this.transient.has(offset)
  }

  add(timer: PendingTimer): void {
    this.#removed.delete(timer.offset)
    this.transient.delete(timer.offset)
    this.#added.set(timer.offset, timer)
    this.#link(timer)
  }

  /** A replay repeats offsets, which are not linked again. */
  #link({ keyHash, offset }: PendingTimer): void {
    if (this.#last === undefined || this.#previous.has(offset)) return
    this.#previous.set(offset, this.#last.get(keyHash))
    this.#last.set(keyHash, offset)
  }

  dueSoon({ untilMs, limit }: DueSoon): PendingTimer[] {
    return [...this.#added.values()].filter(({ dueMs }) => dueMs <= untilMs).slice(0, limit)
  }

  remove(timer: PendingTimer): void {
    if (this.#added.delete(timer.offset)) this.transient.add(timer.offset)
    else this.#removed.set(timer.offset, timer)
  }

  /** The added timers with this hash. */
  *withHash(keyHash: number): Generator<PendingTimer> {
    if (this.#last === undefined) {
      this.#last = new Map()
      for (const timer of this.#added.values()) this.#link(timer)
    }
    for (let offset = this.#last.get(keyHash); offset !== undefined; offset = this.#previous.get(offset)) {
      const timer = this.#added.get(offset)
      if (timer !== undefined) yield timer
    }
  }

  /** Merges these changes with `newer` ones. */
  mergedWith(newer: TimerChanges): TimerChanges {
    const merged = new TimerChanges()
    for (const changes of [this, newer]) {
      for (const timer of changes.#added.values()) merged.add(timer)
      for (const timer of changes.#removed.values()) merged.remove(timer)
      for (const offset of changes.transient) {
        merged.#added.delete(offset)
        merged.transient.add(offset)
      }
    }
    return merged
  }
}
