/**
 * The entries of all logical queues, as a log-structured merge tree. Each checkpoint turns the entries in memory into a
 * run (`run-file.ts`), and neighbouring runs are merged in the background. A run therefore covers one range of the log,
 * and retention deletes it as a whole.
 */
import { hash } from 'node:crypto'
import { errorCode, toError } from '../../lib/errors.ts'
import { storeErrors } from '../common/errors.ts'
import { isExhaustion } from '../fs/resource-retry.ts'
import { PageCache } from '../pages/page-cache.ts'
import { PAGE_BYTES } from '../pages/page-layout.ts'
import type { IndexFiles } from './index-files.ts'
import {
  Column,
  compareKeys,
  ENTRY_BYTES,
  type Entries,
  isValidPage,
  type Key,
  RunCursor,
  type RunFile,
  type RunPages,
  RunWriter,
  type Search,
  searchRun,
} from './run-file.ts'

/** The id of a row of the name table, or a text that is hashed. */
export type Subject = number | string

export interface RunMeta extends RunFile {
  readonly kind: 'run' | 'merged'
  /** The range of its entries' CommitLog offsets, inclusive. */
  readonly minOffset: number
  readonly maxOffset: number
}

interface Run extends RunMeta {
  /** The entries, until a checkpoint has saved them. */
  memory?: ReadonlyMap<Subject, Entries> | undefined
}

export interface RunsDeps {
  readonly files: IndexFiles
  readonly cacheBytes: number
  readonly yieldTurn: () => Promise<void>
  /** Called with `STORE_UNREADABLE` if a page is corrupt. */
  readonly onCorrupt: (error: Error) => void
  readonly fatal: (error: Error) => void
}

/** The approximate memory of a subject with its first entry. */
const SUBJECT_BYTES = 96
const MERGED_RUNS_MIN = 4
/** Bounds the time and the temporary disk space of a merge: 256 MiB. */
const RUN_ENTRIES_MAX = 2 ** 23
const PAGES_PER_RUN_MAX = 2 ** 20
const SUBJECTS_PER_TURN = 8_192

/** A hash of 96 bits, so that nobody can choose a text whose entries mix with those of another. */
function keyOf(subject: Subject): Key {
  if (typeof subject === 'number') return { high: subject, low: -1 }
  const digest = hash('sha256', subject, 'hex')
  return { high: Number.parseInt(digest.slice(0, 12), 16), low: Number.parseInt(digest.slice(12, 24), 16) }
}

export class Runs {
  readonly #deps: RunsDeps
  readonly #cache: PageCache
  /** In log order. Replaced instead of modified, so that a search can keep using it. */
  #runs: readonly Run[]
  #memory = new Map<Subject, Entries>()
  #open = { count: 0, minOffset: 0, maxOffset: 0, bytes: 0 }
  /** The memory of the runs that are not saved yet. */
  #sealedBytes = 0
  #logStart = 0
  #merging: Promise<void> | undefined
  #isClosed = false

  constructor(deps: RunsDeps, runs: readonly RunMeta[]) {
    this.#deps = deps
    this.#runs = runs
    this.#cache = new PageCache(Math.floor(deps.cacheBytes / PAGE_BYTES))
  }

  get waitingBytes(): number {
    return this.#open.bytes + this.#sealedBytes
  }

  /** Entries must be added in log order. */
  add(subject: Subject, queueOffset: number, offset: number): void {
    const open = this.#open
    const entries = this.#memory.get(subject)
    if (entries === undefined) this.#memory.set(subject, [queueOffset, offset])
    else if (entries.at(-1) === offset) return
    else entries.push(queueOffset, offset)
    open.bytes +=
      entries === undefined ? SUBJECT_BYTES + (typeof subject === 'string' ? subject.length : 0) : ENTRY_BYTES
    if (open.count++ === 0) open.minOffset = offset
    open.maxOffset = offset
  }

  /** The first `limit` entries of a subject in the range `[from, end)` of the log. */
  fromOffset(subject: Subject, from: number, end: number, limit: number): Promise<Entries> {
    return this.#withRuns(async (runs) => {
      const found: Entries = []
      let key: Key | undefined
      for (const run of runs) {
        if (found.length >= 2 * limit || run.minOffset >= end) break
        if (run.maxOffset < from) continue
        const search = { column: Column.offset, from, limit: limit - found.length / 2 }
        const { memory } = run
        const more = memory
          ? searchMemory(memory.get(subject), search)
          : await searchRun(run, this.#pagesOf(run), (key ??= keyOf(subject)), search)
        for (let at = 0; (more[at + 1] ?? end) < end; at += 2) found.push(more[at] ?? 0, more[at + 1] ?? 0)
      }
      return found
    })
  }

  /**
   * The first `limit` entries of an id from a queueOffset on. They all lie in `within`. The search starts at the newest
   * run, where most consumers are.
   */
  fromQueueOffset(
    id: number,
    from: number,
    limit: number,
    within: Pick<RunMeta, 'minOffset' | 'maxOffset'>,
  ): Promise<Entries> {
    const search = { column: Column.queueOffset, from, limit }
    return this.#withRuns(async (runs) => {
      let found: Entries = []
      for (const run of runs.toReversed()) {
        if (found[0] === from || run.maxOffset < within.minOffset) break
        if (run.minOffset > within.maxOffset) continue
        const { memory } = run
        const older = memory
          ? searchMemory(memory.get(id), search)
          : await searchRun(run, this.#pagesOf(run), keyOf(id), search)
        if (older.length > 0) found = older.concat(found.slice(0, 2 * limit - older.length))
      }
      return found
    })
  }

  moveLogStart(offset: number): void {
    this.#logStart = offset
    this.#replace(this.#runs.filter((run) => run.maxOffset < offset && run.memory === undefined))
  }

  /** Closes the entries in memory, as a run that `write` puts on disk. */
  capture(): { readonly runs: readonly RunMeta[]; write(): Promise<void>; saved(): void } {
    const { count, minOffset, maxOffset, bytes } = this.#open
    if (count > 0) {
      const number = this.#deps.files.takeNumber()
      this.#runs = [...this.#runs, { kind: 'run', number, count, minOffset, maxOffset, memory: this.#memory }]
      this.#sealedBytes += bytes
      this.#memory = new Map()
      this.#open = { count: 0, minOffset: 0, maxOffset: 0, bytes: 0 }
    }
    const unsaved = this.#runs.filter(({ memory }) => memory !== undefined)
    return {
      runs: this.#runs,
      write: async () => {
        for (const run of unsaved) await this.#write(run)
        if (unsaved.length > 0) await (await this.#deps.files.of('run')).sync()
      },
      saved: () => {
        for (const run of unsaved) run.memory = undefined
        this.#sealedBytes = 0
        this.#startMerge()
      },
    }
  }

  /** Resolves when no merge is running. */
  async close(): Promise<void> {
    this.#isClosed = true
    await this.#merging
  }

  /** Repeats the search if it reads a run that has been merged and deleted since it began. */
  async #withRuns(search: (runs: readonly Run[]) => Promise<Entries>): Promise<Entries> {
    for (;;) {
      const { count, minOffset } = this.#open
      const open: Run = { kind: 'run', number: 0, count, minOffset, maxOffset: Infinity, memory: this.#memory }
      try {
        return await search([...this.#runs, open])
      } catch (error) {
        if (!(error instanceof ReplacedRun)) throw error
      }
    }
  }

  #pagesOf(run: Run): RunPages {
    const first = run.number * PAGES_PER_RUN_MAX
    return {
      cached: (pageNumber) => this.#cache.get(first + pageNumber)?.bytes,
      read: async (pageNumber) => {
        const bytes = Buffer.allocUnsafe(PAGE_BYTES)
        await (await this.#deps.files.of(run.kind)).read(run.number, bytes, pageNumber * PAGE_BYTES)
        if (!isValidPage(bytes, run.number, pageNumber)) throw await this.#unreadable(run)
        this.#cache.put(first + pageNumber, { bytes, through: 0 })
        return bytes
      },
    }
  }

  async #unreadable(run: Run): Promise<Error> {
    const path = (await this.#deps.files.of(run.kind)).pathOf(run.number)
    if (!this.#runs.includes(run)) return new ReplacedRun()
    const error = storeErrors.create(
      'STORE_UNREADABLE',
      `${path} is corrupt: restart this node to rebuild it from the log`,
    )
    this.#deps.onCorrupt(error)
    return error
  }

  async #write({ number, memory }: Run): Promise<void> {
    const sorted: (Key & { readonly entries: Entries })[] = []
    for (const [subject, entries] of memory ?? []) {
      const { high, low } = keyOf(subject)
      if (sorted.push({ high, low, entries }) % SUBJECTS_PER_TURN === 0) await this.#deps.yieldTurn()
    }
    const writer = new RunWriter(await this.#deps.files.of('run'), number)
    for (const { high, low, entries } of sorted.sort(compareKeys)) {
      for (let at = 0; at < entries.length; at += 2) {
        if (!writer.add(high, low, entries[at] ?? 0, entries[at + 1] ?? 0)) await writer.drain()
      }
    }
    await writer.finish()
  }

  #startMerge(): void {
    if (this.#merging !== undefined || this.#isClosed) return
    const inputs = mergeable(this.#runs.filter(({ memory }) => memory === undefined))
    if (inputs.length === 0) return
    const number = this.#deps.files.takeNumber()
    this.#merging = this.#merge(inputs, number)
      .catch((error: unknown) => {
        this.#deps.files.retire('merged', number)
        // The next checkpoint starts another merge. Corruption has been reported.
        const isHandled = error instanceof ReplacedRun || isExhaustion(error) || errorCode(error) === 'STORE_UNREADABLE'
        if (!isHandled && !this.#isClosed) this.#deps.fatal(toError(error))
      })
      .finally(() => {
        this.#merging = undefined
      })
  }

  async #merge(inputs: readonly Run[], number: number): Promise<void> {
    const files = await this.#deps.files.of('merged')
    const writer = new RunWriter(files, number)
    const sources: { readonly run: Run; readonly cursor: RunCursor }[] = []
    for (const run of inputs) {
      const cursor = new RunCursor(await this.#deps.files.of(run.kind), run)
      if (!(await cursor.fill())) throw await this.#unreadable(run)
      sources.push({ run, cursor })
    }
    for (let first = sources[0]; first !== undefined; first = sources[0]) {
      // Among equal keys the oldest run wins, which keeps the log order.
      for (const source of sources) if (compareKeys(source.cursor, first.cursor) < 0) first = source
      const { run, cursor } = first
      if (cursor.offset >= this.#logStart && !writer.add(cursor.high, cursor.low, cursor.queueOffset, cursor.offset)) {
        await writer.drain()
      }
      if (!cursor.next() && !(await cursor.fill())) throw await this.#unreadable(run)
      if (cursor.isDone) sources.splice(sources.indexOf(first), 1)
      if (this.#isClosed) return
    }
    await writer.finish()
    await files.sync()
    const { count } = writer
    const minOffset = inputs[0]?.minOffset ?? 0
    const maxOffset = inputs.at(-1)?.maxOffset ?? 0
    this.#replace(inputs, count === 0 ? undefined : { kind: 'merged', number, count, minOffset, maxOffset })
  }

  #replace(old: readonly Run[], merged?: Run): void {
    for (const run of this.#runs) if (old.includes(run)) this.#deps.files.retire(run.kind, run.number)
    const kept = this.#runs.filter((run) => !old.includes(run))
    this.#runs = merged === undefined ? kept : [...kept, merged].sort((a, b) => a.minOffset - b.minOffset)
  }
}

class ReplacedRun extends Error {}

/** The longest series of the newest runs in which the first is at most half as large as the others together. */
function mergeable(runs: readonly Run[]): readonly Run[] {
  let first = runs.length
  let total = 0
  for (let at = runs.length - 1; at >= 0; at--) {
    const count = runs[at]?.count ?? 0
    if (total + count > RUN_ENTRIES_MAX) break
    if (runs.length - at >= MERGED_RUNS_MIN && 2 * count <= total) first = at
    total += count
  }
  return runs.slice(first)
}

function searchMemory(entries: Entries | undefined, { column, from, limit }: Search): Entries {
  if (entries === undefined) return []
  const field = column === Column.offset ? 1 : 0
  let low = 0
  let high = entries.length / 2
  while (low < high) {
    const middle = (low + high) >>> 1
    if ((entries[2 * middle + field] ?? 0) < from) low = middle + 1
    else high = middle
  }
  return entries.slice(2 * low, 2 * (low + limit))
}
