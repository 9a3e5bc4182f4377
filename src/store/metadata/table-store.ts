/**
 * Snapshots of the replicated tables in a key-value store. Rows are stored as msgpack under `table/key`, in one atomic,
 * synced batch with the applied index. Values are encoded when captured, so later changes do not affect a snapshot.
 *
 * A snapshot is written after the checkpoint captured in the same turn, or without one on a full disk. It can therefore
 * be behind or ahead of the queues, and each skips the replayed entries that it already reflects.
 */
import { pack, unpack } from 'msgpackr'
import { errorMessage } from '../../lib/errors.ts'
import { databaseFailure, type Database, type DatabaseChange, type OpenDatabase } from './database.ts'
import { traced } from '../common/activities.ts'
import { storeErrors } from '../common/errors.ts'
import { exhaustionCodeOf } from '../fs/resource-retry.ts'

/** A replicated table, as seen by the store. */
export interface SnapshotTable {
  readonly name: string
  /** Rows whose value changed since the last call; `undefined` marks a deleted row. */
  takeChanges(): ReadonlyMap<string, unknown>
  /** All rows, in key order. */
  rows(): Iterable<readonly [key: string, value: unknown]>
  /** Replaces all rows. */
  load(rows: Iterable<readonly [key: string, value: unknown]>): void
}

export type TableRow = readonly [table: string, key: string, value: unknown]

type TablesRows = ReadonlyMap<SnapshotTable, readonly (readonly [key: string, value: unknown])[]>

/** All tables as of entry `index`. */
export interface TablesSnapshot {
  readonly index: number
  readonly rows: AsyncIterable<TableRow> | readonly TableRow[]
}

/** Cannot collide with row keys, which contain a slash. */
const INDEX_KEY = 'index'
/** Table names consist of letters. */
const FIRST_KEY = 'A'
const LAST_KEY = '~'
const ROWS_PER_BATCH = 4096

export class TableStore {
  readonly #directory: string
  readonly #database: Database
  #appliedIndex: number
  /** Captured changes that are not written yet. The latest change to a row wins. */
  readonly #pending = new Map<string, Buffer | undefined>()
  #writing: Promise<unknown> = Promise.resolve()

  private constructor(deps: { directory: string; database: Database; appliedIndex: number }) {
    this.#directory = deps.directory
    this.#database = deps.database
    this.#appliedIndex = deps.appliedIndex
  }

  static async open(directory: string, openDatabase: OpenDatabase): Promise<TableStore> {
    try {
      const database = await openDatabase(directory)
      const index: unknown = decode(await database.get(INDEX_KEY))
      return new TableStore({ directory, database, appliedIndex: typeof index === 'number' ? index : 0 })
    } catch (cause) {
      throw unreadable(directory, cause)
    }
  }

  /** Index of the last entry in the snapshot; 0 if it is empty. */
  get appliedIndex(): number {
    return this.#appliedIndex
  }

  /** Loads the snapshot into the tables. Rejects with `STORE_UNREADABLE`. */
  async load(tables: Iterable<SnapshotTable>): Promise<void> {
    const rows = await this.#rowsOf([...tables]).catch((cause: unknown) => {
      throw unreadable(this.#directory, cause)
    })
    for (const [table, tableRows] of rows) table.load(tableRows)
  }

  async #rowsOf(tables: readonly SnapshotTable[]): Promise<TablesRows> {
    const all = new Map<SnapshotTable, (readonly [string, unknown])[]>()
    for (const table of tables) {
      const rows: (readonly [string, unknown])[] = []
      const prefix = `${table.name}/`
      // '0' follows '/' in ASCII, so this range holds exactly the keys with the prefix.
      for await (const [key, value] of this.#database.rows(prefix, `${table.name}0`)) {
        rows.push([key.slice(prefix.length), decode(value)])
      }
      all.set(table, rows)
    }
    return all
  }

  /**
   * Passes a consistent view of the persisted snapshot to `use`. It lags the in-memory tables and is streamed, because
   * copying half a million offsets from memory would block the leader for seconds.
   */
  async read<T>(use: (snapshot: TablesSnapshot) => Promise<T>): Promise<T> {
    // Verify first, because the node that receives the snapshot cannot tell corrupt rows from valid ones.
    await this.#database.verify?.().catch((cause: unknown) => {
      throw exhaustionCodeOf(cause) === undefined ? unreadable(this.#directory, cause) : cause
    })
    const { index, first, rows } = await this.#enqueue(async () => {
      const all = this.#database.rows(FIRST_KEY, LAST_KEY)[Symbol.asyncIterator]()
      return { index: this.#appliedIndex, first: await all.next(), rows: all }
    })
    try {
      return await use({ index, rows: rowsOf(first, rows) })
    } finally {
      await rows.return?.()
    }
  }

  /**
   * Captures the table changes up to entry `index` and returns a function that writes them. Unwritten changes carry
   * over.
   */
  capture(index: number, tables: Iterable<SnapshotTable>): () => Promise<void> {
    for (const table of tables) {
      for (const [key, value] of table.takeChanges()) {
        this.#pending.set(`${table.name}/${key}`, value === undefined ? undefined : pack(value))
      }
    }
    const changes = new Map(this.#pending)
    return () => traced('tables', () => this.#write(index, changes))
  }

  /** Replaces all rows with a snapshot as of entry `index`. Idempotent across crashes. */
  async replace(index: number, rows: TablesSnapshot['rows']): Promise<void> {
    await this.#writing.catch(() => undefined)
    this.#pending.clear()
    await this.#database.clear()
    let batch: DatabaseChange[] = []
    for await (const [table, key, value] of rows) {
      batch.push({ type: 'put', key: `${table}/${key}`, value: pack(value) })
      if (batch.length < ROWS_PER_BATCH) continue
      await this.#database.write(batch)
      batch = []
    }
    batch.push({ type: 'put', key: INDEX_KEY, value: pack(index) })
    await this.#database.write(batch)
    this.#appliedIndex = index
  }

  async close(): Promise<void> {
    await this.#writing.catch(() => undefined)
    await this.#database.close()
  }

  async #commit(batch: DatabaseChange[]): Promise<void> {
    try {
      await this.#database.write(batch)
    } catch (cause) {
      throw databaseFailure('the tables', cause)
    }
  }

  #write(index: number, changes: Map<string, Buffer | undefined>): Promise<void> {
    return this.#enqueue(async () => {
      if (changes.size === 0 && index === this.#appliedIndex) return
      const batch: DatabaseChange[] = [{ type: 'put', key: INDEX_KEY, value: pack(index) }]
      for (const [key, value] of changes) {
        batch.push(value === undefined ? { type: 'del', key } : { type: 'put', key, value })
      }
      await this.#commit(batch)
      this.#appliedIndex = index
      // Keep rows that changed again during the write.
      for (const [key, value] of changes) {
        if (this.#pending.get(key) === value) this.#pending.delete(key)
      }
    })
  }

  /** Runs `step` after all earlier steps have settled. */
  #enqueue<T>(step: () => Promise<T>): Promise<T> {
    const done = this.#writing.catch(() => undefined).then(step)
    this.#writing = done
    return done
  }
}

async function* rowsOf(
  first: IteratorResult<readonly [key: string, value: Buffer]>,
  rest: AsyncIterator<readonly [key: string, value: Buffer]>,
): AsyncGenerator<TableRow> {
  for (let row = first; row.done !== true; row = await rest.next()) {
    const [key, value] = row.value
    const slash = key.indexOf('/')
    if (key !== INDEX_KEY) yield [key.slice(0, slash), key.slice(slash + 1), decode(value)]
  }
}

function unreadable(directory: string, cause: unknown): Error {
  return storeErrors.create('STORE_UNREADABLE', `cannot read the tables in ${directory}: ${errorMessage(cause)}`, cause)
}

function decode(value: Buffer | undefined): unknown {
  return value === undefined ? undefined : unpack(value)
}
