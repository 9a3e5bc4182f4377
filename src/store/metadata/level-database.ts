/** The `Database` port on LevelDB. */
import { Level } from 'level'
import type { Database, DatabaseChange, OpenDatabase } from './database.ts'
import { restrictFilesIn } from '../../lib/private-files.ts'

const KEYS_PER_BATCH = 4096

class LevelDatabase implements Database {
  readonly #level: Level<string, Buffer>
  /** A write failed and may have left half a record in LevelDB's log, behind which nothing must be written. */
  #mustReopen = false

  constructor(level: Level<string, Buffer>) {
    this.#level = level
  }

  get(key: string): Promise<Buffer | undefined> {
    return this.#level.get(key)
  }

  rows(from: string, below: string): AsyncIterable<readonly [key: string, value: Buffer]> {
    return this.#level.iterator({ gte: from, lt: below })
  }

  /**
   * Each batch is synced. LevelDB goes on to a new file of its own log whenever one is full, and syncs only the one that it
   * writes: behind that, what was not synced in the one before would be gone with the power, and nobody would know.
   */
  async write(changes: readonly DatabaseChange[]): Promise<void> {
    if (this.#mustReopen) {
      await this.#level.close()
      await this.#level.open()
    }
    this.#mustReopen = true
    // Change by change: as a list it would copy each with its options, which takes most of the time of a large one.
    const batch = this.#level.batch()
    for (const change of changes) {
      if (change.type === 'put') batch.put(change.key, change.value)
      else batch.del(change.key)
    }
    await batch.write({ sync: true })
    this.#mustReopen = false
  }

  /** LevelDB's own syncs nothing. */
  async clear(): Promise<void> {
    let last = ''
    for (;;) {
      const keys = await this.#level.keys({ gt: last, limit: KEYS_PER_BATCH }).all()
      if (keys.length > 0) await this.write(keys.map((key) => ({ type: 'del', key })))
      if (keys.length < KEYS_PER_BATCH) return
      last = keys.at(-1) ?? last
    }
  }

  async close(): Promise<void> {
    await this.#level.close()
    await restrictFilesIn(this.#level.location)
  }
}

export const openLevelDatabase: OpenDatabase = async (folder) => {
  const level = new Level<string, Buffer>(folder, { keyEncoding: 'utf8', valueEncoding: 'buffer' })
  await level.open()
  await restrictFilesIn(folder)
  return new LevelDatabase(level)
}
