/**
 * The `Database` port on LevelDB.
 *
 * The binding never verifies LevelDB's block checksums, and LevelDB skips corrupt records of its own log. So every
 * batch also updates the row `!checksum`: the sum of the CRC-32s of all other rows. Unlike a checksum per row, it also
 * detects rows that are missing, stale or resurrected.
 *
 * With `LazyVerification`, the rows `!partition/<first key>` split that sum by key range. Opening then checks only that
 * they add up to the total, and each range is verified before its first read.
 */
import { existsSync, statSync } from 'node:fs'
import { readdir, readFile, rm, stat, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { crc32 } from 'node:zlib'
import { Level } from 'level'
import { FIXED_SIZES } from '../../lib/fixed-sizes.ts'
import { corruption, type Database, type DatabaseChange } from './database.ts'
import { isValidTableFile } from './table-file.ts'
import { assert } from '../../lib/assert.ts'
import { errorCode, errorMessage } from '../../lib/errors.ts'
import { partitionPoint } from '../../lib/partition-point.ts'
import { PRIVATE_FILE, restrictFilesIn } from '../../lib/private-files.ts'
import { syncOrFail } from '../common/errors.ts'
import { inBackground } from '../fs/background-io.ts'
import { nodeFileSystem } from '../fs/node-file-system.ts'
import { exhaustionCodeOf, withExhaustionCode } from '../fs/resource-retry.ts'

const KEYS_PER_BATCH = 4096
/** Checksum rows start with `!`. The keys of tables and timers start with a letter. */
const CHECKSUM_KEY = '!checksum'
const PARTITION_PREFIX = '!partition/'
const CHECKSUM_ROWS: KeyRange = { gte: '!', lt: '"' }
const DATA_ROWS: KeyRange = { gte: '"', lt: '\x7f' }
/** An empty file that distinguishes a lost checksum row from a database that never had one. */
const MARKER = 'CHECKSUMMED'
/** An empty file that makes the next open verify every row first, because corruption was found or is suspected. */
const SUSPECT = 'SUSPECT'
/**
 * An empty file that exists while LevelDB reads unchecked table files. If that aborts the process, the next open checks
 * them.
 */
const UNCHECKED = 'UNCHECKED'
/** A temporary file that tests whether the disk has space. */
const PROBE = 'PROBE'
/** What a batch takes on disk besides its keys and values: the checksum rows, a new block, and the row headers. */
const BATCH_OVERHEAD_BYTES = 8_192
const ROW_OVERHEAD_BYTES = 8
/** Small, so that verifying does not delay requests. */
const KEYS_PER_VERIFICATION_BATCH = 1024

/** Lets a large database verify each part of its key space on the first read, instead of all rows when it opens. */
export interface LazyVerification {
  /** A database with up to this many rows is verified in full. */
  readonly aboveRows: number
  /** Table files of up to this total size are checked before opening; more are checked in the background. */
  readonly aboveBytes: number
  /** The first key of the partition that contains `key`. It is stored, so it must not change between versions. */
  readonly partitionOf: (key: string) => string
  /** Corruption was found after opening. The next open detects it too, so the caller must restart. */
  readonly onFailed: (error: unknown) => void
}

interface KeyRange {
  readonly gte: string
  readonly lt: string
}

/** The keys from one partition that existed at open to the next. Together the ranges cover every key. */
interface UnverifiedRange extends KeyRange {
  verifying?: Promise<void> | undefined
}

type Row = readonly [key: string, value: Buffer]
type Snapshot = ReturnType<Level['snapshot']>

const rowChecksum = (key: string, value: Buffer | undefined): number =>
  value === undefined ? 0 : crc32(value, crc32(key, value.length))
const sumIn = (value: Buffer | undefined): number => Number(value?.toString() ?? 0)
/** Adds modulo 2^32. */
const addTo = (sums: Map<string, number>, key: string, checksum: number): void =>
  void sums.set(key, ((sums.get(key) ?? 0) + checksum) >>> 0)

class LevelDatabase implements Database {
  readonly #level: Level<string, Buffer>
  readonly #lazy: LazyVerification | undefined
  /** A failed write may have left half a record in LevelDB's log, and nothing may be appended to that. */
  #mustReopen = false
  #reopening: Promise<void> | undefined
  #isMarked: boolean
  /** Each batch builds on the checksum of the previous one. */
  #writing: Promise<unknown> = Promise.resolve()
  /** In key order. */
  #unverified: UnverifiedRange[] = []
  /** Set once a read has found corruption. */
  #reported: Promise<void> | undefined
  #checkingFiles: Promise<void> | undefined
  #isClosing = false

  constructor(level: Level<string, Buffer>, lazy: LazyVerification | undefined) {
    this.#level = level
    this.#lazy = lazy
    this.#isMarked = existsSync(join(level.location, MARKER))
  }

  async get(key: string): Promise<Buffer | undefined> {
    await this.#whenOpen()
    const value = await inBackground(() => this.#level.get(key))
    await this.#verifyRanges({ gte: key, lt: `${key}\0` })
    return value
  }

  /**
   * Verifies nothing, because scattered keys would make the first write wait for every range. A write changes a
   * checksum by the difference to the rows that it finds, so a mismatch remains.
   */
  async getToRewrite(keys: string[]): Promise<(Buffer | undefined)[]> {
    await this.#whenOpen()
    return inBackground(() => this.#level.getMany(keys)).catch(async (error: unknown) => {
      throw await this.#onReadError(error)
    })
  }

  rows(gte: string, lt: string): AsyncIterable<Row> {
    if (!this.#isOpen) return this.#rowsWhenOpen(gte, lt)
    const rows = rowsOf(this.#level.iterator({ gte, lt }))
    return this.#lazy === undefined ? rows : this.#verifiedRows(rows, { gte, lt })
  }

  async *#rowsWhenOpen(gte: string, lt: string): AsyncGenerator<Row> {
    await this.#whenOpen()
    yield* this.rows(gte, lt)
  }

  /** A database that is being closed for good counts as open, so that its reads fail instead of reopening it. */
  get #isOpen(): boolean {
    return this.#isClosing || (this.#level.status === 'open' && this.#reopening === undefined)
  }

  /**
   * Opening needs disk space, so the database stays closed if it was reopened on a full disk. Every use tries again.
   */
  #whenOpen(): Promise<void> | undefined {
    return this.#isOpen ? undefined : this.#reopen()
  }

  #reopen(): Promise<void> {
    const reopen = async (): Promise<void> => {
      await this.#level.close()
      await openDurably(this.#level)
      this.#mustReopen = false
    }
    return (this.#reopening ??= reopen().finally(() => {
      this.#reopening = undefined
    }))
  }

  /** Verifies the keys up to each row before yielding it, because rows that precede it could be missing. */
  async *#verifiedRows(rows: AsyncIterable<Row>, { gte, lt }: KeyRange): AsyncGenerator<Row> {
    let next = this.#firstUnverified({ gte, lt })
    try {
      for await (const row of rows) {
        if (next !== undefined && row[0] >= next.gte) {
          await this.#verifyRanges({ gte, lt: `${row[0]}\0` })
          next = this.#firstUnverified({ gte, lt })
        }
        yield row
      }
    } catch (error) {
      // The iterator reads ahead, so it can reach a corrupt block before the verification of its range does.
      throw await this.#onReadError(error)
    }
    await this.#verifyRanges({ gte, lt })
  }

  async open(): Promise<void> {
    const suspect = join(this.#level.location, SUSPECT)
    if (this.#isMarked && !existsSync(suspect) && (await this.#openLazily())) return
    const staleSums = await this.#verifyAll()
    if (staleSums.size > 0) await this.#commit(staleSums)
    await rm(suspect, { force: true })
  }

  /** Returns false if the database is small, or if the partition checksums do not add up to the total. */
  async #openLazily(): Promise<boolean> {
    if (this.#lazy === undefined) return false
    const { aboveRows } = this.#lazy
    const firstKeys = inBackground(() => this.#level.keys({ ...DATA_ROWS, limit: aboveRows + 1 }).all())
    if ((await firstKeys.catch(() => [])).length <= aboveRows) return false
    const starts = [DATA_ROWS.gte]
    let difference = 0
    await this.#withSnapshot((snapshot) =>
      this.#scan({ ...CHECKSUM_ROWS, snapshot }, (key, value) => {
        difference += key === CHECKSUM_KEY ? -sumIn(value) : sumIn(value)
        if (key !== CHECKSUM_KEY) starts.push(key.slice(PARTITION_PREFIX.length))
      }),
    )
    if (starts.length === 1 || difference % 2 ** 32 !== 0) return false
    this.#unverified = starts.map((gte, at) => ({ gte, lt: starts[at + 1] ?? DATA_ROWS.lt }))
    return true
  }

  /** Checks the table files that existed before opening, and reports a corrupt one as a read would. */
  checkInBackground(files: readonly TableFile[]): void {
    const check = async (): Promise<void> => {
      for (const file of files) {
        if (this.#isClosing) break
        if ((await isInvalid(file)) && isUnchanged(file)) throw corruption(`${file.path} is corrupt`)
      }
      await rm(join(this.#level.location, UNCHECKED), { force: true })
    }
    // After any error the marker remains, so the next open checks the files.
    this.#checkingFiles = check().catch(async (error: unknown) => void (await this.#onReadError(error)))
  }

  async verify(): Promise<void> {
    await this.#whenOpen()
    await this.#verifyAll()
  }

  /** Checks all rows against the total. Returns corrections for partition checksums that are damaged or missing. */
  async #verifyAll(): Promise<Map<string, Buffer | undefined>> {
    const isMarked = this.#isMarked
    const stored = new Map<string, number>()
    const actual = new Map([[CHECKSUM_KEY, 0]])
    await this.#withSnapshot((snapshot) =>
      this.#scan({ snapshot }, (key, value) => {
        if (key === CHECKSUM_KEY || key.startsWith(PARTITION_PREFIX)) stored.set(key, sumIn(value))
        else this.#addToSums(actual, key, rowChecksum(key, value))
      }),
    )
    const expected = stored.get(CHECKSUM_KEY)
    const total = actual.get(CHECKSUM_KEY) ?? 0
    if ((expected === undefined && isMarked) || (expected ?? 0) !== total) {
      throw corruption(`the rows have checksum ${total}, but ${expected ?? 'none'} is stored`)
    }
    const stale = [...stored.keys(), ...actual.keys()].filter(
      (key) => key !== CHECKSUM_KEY && stored.get(key) !== actual.get(key),
    )
    return new Map(stale.map((key) => [key, checksumValue(key, actual.get(key) ?? 0)]))
  }

  #firstUnverified({ gte, lt }: KeyRange): UnverifiedRange | undefined {
    const range = this.#unverified[partitionPoint(this.#unverified, (before) => before.lt <= gte)]
    return range !== undefined && range.gte < lt ? range : undefined
  }

  async #verifyRanges(keys: KeyRange): Promise<void> {
    for (let range = this.#firstUnverified(keys); range !== undefined; range = this.#firstUnverified(keys)) {
      await (range.verifying ??= this.#verifyRange(range))
    }
  }

  async #verifyRange(range: UnverifiedRange): Promise<void> {
    const { gte, lt } = range
    let difference = 0
    try {
      await this.#withSnapshot(async (snapshot) => {
        const sums = { gte: PARTITION_PREFIX + gte, lt: PARTITION_PREFIX + lt, snapshot }
        await this.#scan(sums, (_, value) => {
          difference = (difference - sumIn(value)) % 2 ** 32
        })
        await this.#scan({ gte, lt, snapshot }, (key, value) => {
          difference = (difference + rowChecksum(key, value)) % 2 ** 32
        })
      })
      if (difference !== 0) throw corruption(`the rows from ${gte} to ${lt} do not match their checksum`)
      this.#unverified.splice(this.#unverified.indexOf(range), 1)
    } catch (error) {
      // The next read retries after other errors, for example if no file descriptor was available.
      if (errorCode(error) !== 'LEVEL_CORRUPTION') range.verifying = undefined
      throw await this.#onReadError(error)
    }
  }

  /** Reports corruption once, and makes the next open verify every row. Returns the error to throw. */
  async #onReadError(cause: unknown): Promise<unknown> {
    const error = readError(cause)
    if (errorCode(error) === 'LEVEL_CORRUPTION') {
      await (this.#reported ??= this.#markSuspect().then(() => this.#lazy?.onFailed(error)))
    }
    return error
  }

  async #withSnapshot(use: (snapshot: Snapshot) => Promise<void>): Promise<void> {
    await using snapshot = this.#level.snapshot()
    await use(snapshot)
  }

  async #scan(
    range: Partial<KeyRange> & { readonly snapshot: Snapshot },
    onRow: (key: string, value: Buffer) => void,
  ): Promise<void> {
    const iterator = this.#level.iterator({ ...range, highWaterMarkBytes: 1 << 18 })
    try {
      for (;;) {
        const rows = await inBackground(() => iterator.nextv(KEYS_PER_VERIFICATION_BATCH))
        if (rows.length === 0) break
        // Also look up each row, because a scan alone would miss corruption in the indexes and filters of LevelDB's
        // files.
        const keys = rows.map(([key]) => key)
        const found = await inBackground(() => this.#level.getMany(keys, { snapshot: range.snapshot }))
        for (const [at, [key, value]] of rows.entries()) {
          if (found[at]?.equals(value) !== true) throw corruption(`a lookup does not find row ${JSON.stringify(key)}`)
          onRow(key, value)
        }
      }
    } catch (error) {
      throw readError(error)
    } finally {
      await iterator.close()
    }
  }

  write(changes: readonly DatabaseChange[]): Promise<void> {
    const written = this.#writing
      .then(() => this.#write(changes))
      .catch(async (error: unknown) => {
        // The write may have failed on corruption that no read reaches. Make the next open verify every row, or the
        // same failure could stop the node after every start.
        if (this.#unverified.length > 0 && exhaustionCodeOf(error) === undefined) await this.#markSuspect()
        throw withExhaustionCode(error)
      })
    this.#writing = written.catch(() => undefined)
    return written
  }

  /** LevelDB's own `clear` does not sync. */
  async clear(): Promise<void> {
    await this.#whenOpen()
    let last = DATA_ROWS.gte
    for (;;) {
      const range = { gt: last, limit: KEYS_PER_BATCH }
      const keys = await inBackground(() => this.#level.keys(range).all())
      if (keys.length > 0) await this.write(keys.map((key) => ({ type: 'del', key })))
      if (keys.length < KEYS_PER_BATCH) return
      last = keys.at(-1) ?? last
    }
  }

  async close(): Promise<void> {
    this.#isClosing = true
    await this.#checkingFiles
    await this.#writing
    await this.#reopening?.catch(() => undefined)
    await this.#level.close()
    await restrictFilesIn(this.#level.location)
  }

  /** A failure to write the marker is ignored: after a restart, lazy verification finds the same corruption again. */
  #markSuspect(): Promise<void> {
    return writeFile(join(this.#level.location, SUSPECT), '', { mode: PRIVATE_FILE }).catch(() => undefined)
  }

  async #write(changes: readonly DatabaseChange[]): Promise<void> {
    await checkSpace(this.#level.location, changes)
    if (this.#mustReopen) await this.#reopen()
    this.#mustReopen = true
    const rows = new Map<string, Buffer | undefined>()
    for (const change of changes) rows.set(change.key, change.type === 'put' ? change.value : undefined)
    for (const [key, sum] of await this.#checksumsWith(rows)) rows.set(key, checksumValue(key, sum))
    await this.#commit(rows)
    this.#mustReopen = false
    if (this.#isMarked) return
    await writeFile(join(this.#level.location, MARKER), '', { mode: PRIVATE_FILE })
    this.#isMarked = true
  }

  /**
   * Every batch is synced: LevelDB syncs only its current log file, so a later sync would not cover an earlier file.
   */
  async #commit(rows: ReadonlyMap<string, Buffer | undefined>): Promise<void> {
    // A chained batch: the array form copies the options into every change, which dominates a large batch.
    const batch = this.#level.batch()
    for (const [key, value] of rows) {
      if (value === undefined) batch.del(key)
      else batch.put(key, value)
    }
    await inBackground(() => batch.write({ sync: true }))
    // The batch may have started a new log file, whose name LevelDB does not sync.
    await syncNames(this.#level)
  }

  /**
   * The checksums that `rows` change. They start from the stored ones, because a failed batch may have been applied.
   */
  async #checksumsWith(rows: ReadonlyMap<string, Buffer | undefined>): Promise<Map<string, number>> {
    const sums = new Map([[CHECKSUM_KEY, 0]])
    await this.#forEachStored([...rows.keys()], (key, old) =>
      this.#addToSums(sums, key, rowChecksum(key, rows.get(key)) - rowChecksum(key, old)),
    )
    await this.#forEachStored([...sums.keys()], (key, old) => addTo(sums, key, sumIn(old)))
    return sums
  }

  async #forEachStored(all: string[], use: (key: string, value: Buffer | undefined) => void): Promise<void> {
    for (let from = 0; from < all.length; from += KEYS_PER_BATCH) {
      const keys = all.slice(from, from + KEYS_PER_BATCH)
      const values = await inBackground(() => this.#level.getMany(keys))
      keys.forEach((key, at) => use(key, values[at]))
    }
  }

  /** Adds `checksum` to the total and to the partition of `key`. */
  #addToSums(sums: Map<string, number>, key: string, checksum: number): void {
    addTo(sums, CHECKSUM_KEY, checksum)
    if (this.#lazy !== undefined) addTo(sums, PARTITION_PREFIX + this.#lazy.partitionOf(key), checksum)
  }
}

/**
 * Rejects with `ENOSPC` if a batch does not fit. After a failed write, LevelDB must be reopened, which rewrites its
 * whole log and so can need megabytes where the batch needed a few bytes.
 */
async function checkSpace(directory: string, changes: readonly DatabaseChange[]): Promise<void> {
  let bytes = BATCH_OVERHEAD_BYTES
  for (const change of changes) {
    bytes += ROW_OVERHEAD_BYTES + change.key.length + (change.type === 'put' ? change.value.length : 0)
  }
  if ((await nodeFileSystem.space(directory)).freeBytes >= bytes) return
  // Only a write can tell for certain, because a privileged process may use blocks that are not reported as free.
  const path = join(directory, PROBE)
  try {
    await writeFile(path, Buffer.alloc(bytes), { mode: PRIVATE_FILE })
  } finally {
    await rm(path, { force: true })
  }
}

async function* rowsOf(iterator: { nextv(size: number): Promise<Row[]>; close(): Promise<void> }): AsyncGenerator<Row> {
  // The first row is read alone, as the binding's own iteration does, because many callers need no more.
  let size = 1
  const next = (): Promise<Row[]> => iterator.nextv(size)
  try {
    for (let rows = await inBackground(next); rows.length > 0; rows = await inBackground(next)) {
      yield* rows
      size = KEYS_PER_VERIFICATION_BATCH
    }
  } finally {
    await iterator.close()
  }
}

/**
 * Reports two system errors as corruption: EINVAL, from a corrupt block address that makes LevelDB read past the end of
 * the file, and EIO, from a bad sector.
 */
function readError(error: unknown): unknown {
  const message = errorMessage(error)
  return /: (?:Invalid argument|Input\/output error)$/.test(message) ? corruption(message) : error
}

/** The value of a checksum row. An empty partition has no row. */
function checksumValue(key: string, sum: number): Buffer | undefined {
  return sum === 0 && key !== CHECKSUM_KEY ? undefined : Buffer.from(String(sum))
}

const syncNames = ({ location }: Level<string, Buffer>): Promise<void> =>
  syncOrFail(location, () => inBackground(() => nodeFileSystem.fsyncDirectory(location)))

/** Opening points `CURRENT` at a new manifest by a rename that LevelDB does not sync. */
async function openDurably(level: Level<string, Buffer>): Promise<void> {
  await level.open().catch((error: unknown) => {
    const cause = readError(error instanceof Error ? (error.cause ?? error) : error)
    if (errorMessage(cause).endsWith('No such file or directory')) throw corruption(errorMessage(cause))
    throw withExhaustionCode(cause)
  })
  await syncNames(level)
}

interface TableFile {
  readonly path: string
  readonly size: number
  readonly mtimeMs: number
}

/** The table files of a closed database. */
async function tableFilesIn(directory: string): Promise<TableFile[]> {
  const files: TableFile[] = []
  for (const name of (await readdir(directory)).filter((file) => file.endsWith('.ldb'))) {
    const { size, mtimeMs } = await stat(join(directory, name))
    files.push({ path: join(directory, name), size, mtimeMs })
  }
  return files
}

async function isInvalid({ path }: TableFile): Promise<boolean> {
  const bytes = await inBackground(() => readFile(path)).catch((error: unknown) => {
    if (errorCode(error) !== 'EIO' && errorCode(error) !== 'ENOENT') throw error
  })
  return bytes === undefined || !isValidTableFile(bytes)
}

/**
 * An invalid file counts as corruption only if it is unchanged: a compaction deletes its input files, and opening
 * deletes or replaces the unfinished output of an interrupted compaction.
 */
const isUnchanged = ({ path, mtimeMs }: TableFile): boolean =>
  statSync(path, { throwIfNoEntry: false })?.mtimeMs === mtimeMs

/**
 * Returns false if the files must be checked before opening, because corruption is suspected or `UNCHECKED` cannot be
 * created.
 */
async function deferFileCheck(directory: string): Promise<boolean> {
  if (existsSync(join(directory, SUSPECT))) return false
  return writeFile(join(directory, UNCHECKED), '', { mode: PRIVATE_FILE, flag: 'wx' }).then(
    () => true,
    () => false,
  )
}

/** What `level` provides on Node.js in addition to its declarations, which also cover browsers. */
interface NativeLevel {
  repair(directory: string): Promise<void>
  new (directory: string): Level<string, Buffer> & { compactRange(from: string, to: string): Promise<void> }
}

const isNative = (level: object): level is NativeLevel => 'repair' in level

/**
 * Rebuilds the manifest of a closed database from its log and table files. LevelDB drops what it cannot read, so the
 * result is valid only if it passes verification.
 */
export async function repairLevelDatabase(directory: string): Promise<void> {
  // LevelDB's repair can abort the process if a table file is corrupt, and could not restore its rows anyway.
  for (const file of await tableFilesIn(directory)) {
    if (await isInvalid(file)) throw corruption(`${file.path} is corrupt`)
  }
  const Native: object = Level
  assert(isNative(Native), 'level must resolve to the LevelDB binding')
  await Native.repair(directory).catch((error: unknown) => Promise.reject(readError(error)))
  const level = new Native(directory)
  try {
    await openDurably(level)
    // The repair forgets the age of the table files, so lookups may find old values until the files are merged.
    await level.compactRange(CHECKSUM_ROWS.gte, DATA_ROWS.lt)
  } finally {
    await level.close()
  }
  await rm(join(directory, 'lost'), { recursive: true, force: true })
}

/** Reads every row once, unless `lazy` defers that. Rejects with `LEVEL_CORRUPTION` on a checksum mismatch. */
export async function openLevelDatabase(directory: string, lazy?: LazyVerification): Promise<Database> {
  await nodeFileSystem.mkdir(directory)
  const names = await readdir(directory)
  // Without `CURRENT`, LevelDB would start an empty database and delete the table files.
  if (!names.includes('CURRENT') && names.some((name) => name.endsWith('.ldb'))) throw corruption('CURRENT is missing')
  // Check the table files first: reading a corrupt block can fail an assertion in LevelDB, which aborts the process.
  const files = await tableFilesIn(directory)
  const isLarge = files.reduce((sum, { size }) => sum + size, 0) > (lazy?.aboveBytes ?? Infinity)
  const isDeferred = isLarge && (await deferFileCheck(directory))
  const invalid: TableFile[] = []
  for (const file of isDeferred ? [] : files) if (await isInvalid(file)) invalid.push(file)
  const sizes = { writeBufferSize: FIXED_SIZES.levelWriteBufferBytes, cacheSize: FIXED_SIZES.levelCacheBytes }
  const level = new Level<string, Buffer>(directory, { keyEncoding: 'utf8', valueEncoding: 'buffer', ...sizes })
  const database = new LevelDatabase(level, lazy)
  try {
    await openDurably(level)
    const corrupt = invalid.find(isUnchanged)
    if (corrupt !== undefined) throw corruption(`${corrupt.path} is corrupt`)
    await restrictFilesIn(directory)
    await database.open()
    if (isDeferred) database.checkInBackground(files)
    else await rm(join(directory, UNCHECKED), { force: true })
  } catch (error) {
    await level.close()
    throw error
  }
  return database
}
