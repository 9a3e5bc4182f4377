/**
 * The `Database` port on LevelDB.
 *
 * The binding never verifies LevelDB's block checksums, and LevelDB skips corrupt records of its own log. So every batch also
 * updates the row `!checksum`: the sum of the CRC-32s of all other rows. Unlike a checksum per row, it also detects rows that
 * are missing, stale or resurrected. A database written before checksums existed gets one with its next batch.
 */
import { existsSync } from 'node:fs'
import { rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { crc32 } from 'node:zlib'
import { Level } from 'level'
import { corruption, type Database, type DatabaseChange } from './database.ts'
import { errorMessage, toError } from '../../lib/errors.ts'
import { PRIVATE_FILE, restrictFilesIn } from '../../lib/private-files.ts'

const KEYS_PER_BATCH = 4096
/** Sorts before the keys of tables and timers, which start with a letter. */
const CHECKSUM_KEY = '!checksum'
/** An empty file that distinguishes a lost checksum row from a database that never had one. */
const MARKER = 'CHECKSUMMED'
/** An empty file that makes the next open verify every row first, because something failed during a late verification. */
const SUSPECT = 'SUSPECT'
/** Small, so that verifying does not delay requests. */
const KEYS_PER_LATE_BATCH = 512

/** Lets a large database open before all of its rows are verified. */
export interface LateVerification {
  /** The number of rows to verify before opening. */
  readonly afterRows: number
  /** The remaining rows are corrupt or unreadable. The next open detects that, so the caller must restart. */
  readonly onFailed: (error: unknown) => void
}

const rowChecksum = (key: string, value: Buffer | undefined): number =>
  value === undefined ? 0 : crc32(value, crc32(key, value.length))

class LevelDatabase implements Database {
  readonly #level: Level<string, Buffer>
  /** A failed write may have left half a record in LevelDB's log, and nothing may be appended to that. */
  #mustReopen = false
  /** Stands in for the checksum row until there is one. */
  #verifiedChecksum = 0
  #isMarked: boolean
  /** Each batch builds on the checksum of the previous one. */
  #writing: Promise<unknown> = Promise.resolve()
  #isClosed = false
  verifying: Promise<void> | undefined = undefined

  constructor(level: Level<string, Buffer>) {
    this.#level = level
    this.#isMarked = existsSync(join(level.location, MARKER))
  }

  get(key: string): Promise<Buffer | undefined> {
    return this.#level.get(key)
  }

  rows(from: string, below: string): AsyncIterable<readonly [key: string, value: Buffer]> {
    return this.#level.iterator({ gte: from, lt: below })
  }

  /** Resolves when every row is verified, or earlier if `late` allows it. */
  async open(late: LateVerification | undefined): Promise<void> {
    const suspect = join(this.#level.location, SUSPECT)
    // The first write to a database without a checksum needs the sum of all rows.
    if (late === undefined || !this.#isMarked || existsSync(suspect)) {
      await this.verify()
      return rm(suspect, { force: true })
    }
    return new Promise((resolve, reject) => {
      const all: Promise<void> = this.verify((rows) => {
        if (rows < late.afterRows || this.verifying !== undefined) return
        this.verifying = all
        resolve()
      })
      all.then(
        () => {
          this.verifying = undefined
          resolve()
        },
        async (error: unknown) => {
          if (this.verifying === undefined) return reject(toError(error))
          if (this.#isClosed) return
          await this.#markSuspect()
          late.onFailed(error)
        },
      )
    })
  }

  async verify(onProgress?: (rows: number) => void): Promise<void> {
    const batchSize = (): number => (this.verifying === undefined ? KEYS_PER_BATCH : KEYS_PER_LATE_BATCH)
    let count = 0
    const isMarked = this.#isMarked
    const snapshot = this.#level.snapshot()
    const iterator = this.#level.iterator({ snapshot, highWaterMarkBytes: 1 << 18 })
    let stored: string | undefined
    let sum = 0
    try {
      for (let rows; (rows = await iterator.nextv(batchSize())).length > 0; ) {
        // A scan does not use the indexes and filters of LevelDB's files; lookups and seeks do.
        const found = await this.#level.getMany(
          rows.map(([key]) => key),
          { snapshot },
        )
        for (const [at, [key, value]] of rows.entries()) {
          if (found[at]?.equals(value) !== true) throw corruption(`a lookup does not find row ${JSON.stringify(key)}`)
          if (key === CHECKSUM_KEY) stored = value.toString()
          else sum = (sum + rowChecksum(key, value)) >>> 0
        }
        count += rows.length
        onProgress?.(count)
      }
    } catch (error) {
      // A corrupt block address makes LevelDB read past the end of the file; a bad sector is lost just the same.
      const message = errorMessage(error)
      throw /: (?:Invalid argument|Input\/output error)$/.test(message) ? corruption(message) : error
    } finally {
      await iterator.close()
      await snapshot.close()
    }
    if (stored === undefined ? isMarked : stored !== String(sum)) {
      throw corruption(`the rows have checksum ${sum}, but ${stored ?? 'none'} is stored`)
    }
    this.#verifiedChecksum = sum
  }

  write(changes: readonly DatabaseChange[]): Promise<void> {
    const written = this.#writing
      .then(() => this.#write(changes))
      .catch(async (error: unknown) => {
        // Corruption could otherwise stop the node at every start before the verification reaches it.
        if (this.verifying !== undefined) await this.#markSuspect()
        throw error
      })
    this.#writing = written.catch(() => undefined)
    return written
  }

  /** LevelDB's own `clear` does not sync. */
  async clear(): Promise<void> {
    let last = CHECKSUM_KEY
    for (;;) {
      const keys = await this.#level.keys({ gt: last, limit: KEYS_PER_BATCH }).all()
      if (keys.length > 0) await this.write(keys.map((key) => ({ type: 'del', key })))
      if (keys.length < KEYS_PER_BATCH) return
      last = keys.at(-1) ?? last
    }
  }

  async close(): Promise<void> {
    this.#isClosed = true
    await this.#writing
    await this.#level.close()
    await restrictFilesIn(this.#level.location)
  }

  /** If the file cannot be written, the next late verification fails in the same way. */
  #markSuspect(): Promise<void> {
    return writeFile(join(this.#level.location, SUSPECT), '', { mode: PRIVATE_FILE }).catch(() => undefined)
  }

  /** Every batch is synced: LevelDB syncs only its current log file, so a later sync would not cover an earlier file. */
  async #write(changes: readonly DatabaseChange[]): Promise<void> {
    if (this.#mustReopen) {
      await this.verifying
      await this.#level.close()
      await this.#level.open()
    }
    this.#mustReopen = true
    const rows = new Map<string, Buffer | undefined>()
    for (const change of changes) rows.set(change.key, change.type === 'put' ? change.value : undefined)
    const checksum = await this.#checksumWith(rows)
    // A chained batch: the array form copies the options into every change, which dominates a large batch.
    const batch = this.#level.batch()
    for (const [key, value] of rows) {
      if (value === undefined) batch.del(key)
      else batch.put(key, value)
    }
    await batch.put(CHECKSUM_KEY, Buffer.from(String(checksum))).write({ sync: true })
    this.#mustReopen = false
    if (this.#isMarked) return
    await writeFile(join(this.#level.location, MARKER), '', { mode: PRIVATE_FILE })
    this.#isMarked = true
  }

  /** The checksum once `rows` are written. It starts from the stored one, because a failed batch may have been applied. */
  async #checksumWith(rows: ReadonlyMap<string, Buffer | undefined>): Promise<number> {
    const stored = await this.get(CHECKSUM_KEY)
    let sum = stored === undefined ? this.#verifiedChecksum : Number(stored.toString())
    const all = [...rows.keys()]
    for (let from = 0; from < all.length; from += KEYS_PER_BATCH) {
      const keys = all.slice(from, from + KEYS_PER_BATCH)
      const old = await this.#level.getMany(keys)
      keys.forEach((key, at) => (sum = (sum - rowChecksum(key, old[at]) + rowChecksum(key, rows.get(key))) >>> 0))
    }
    return sum
  }
}

/** Reads every row once. Rejects with `LEVEL_CORRUPTION` if they do not match the checksum. */
export async function openLevelDatabase(directory: string, late?: LateVerification): Promise<Database> {
  const level = new Level<string, Buffer>(directory, { keyEncoding: 'utf8', valueEncoding: 'buffer' })
  await level.open()
  const database = new LevelDatabase(level)
  try {
    await restrictFilesIn(directory)
    await database.open(late)
  } catch (error) {
    await level.close()
    throw error
  }
  return database
}
