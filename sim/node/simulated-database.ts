/** A key-value database on a simulated disk. Batches are atomic, and a crash may lose the latest in-flight ones. */
import type { Random } from '../../src/lib/prng.ts'
import type { Database, DatabaseChange } from '../../src/store/metadata/database.ts'

/** Batch size of `clear`, which is not atomic. */
const ROWS_PER_BATCH = 16

export class SimulatedDatabase {
  #rows = new Map<string, Buffer>()
  #durable = new Map<string, Buffer>()
  #pending: (readonly DatabaseChange[])[] = []

  /** Returns one process's handle. Every operation awaits `enter`, which injects latency and faults. */
  view(enter: (isWrite: boolean) => Promise<void>): Database {
    const write = async (batch: readonly DatabaseChange[]): Promise<void> => {
      await enter(true)
      apply(this.#rows, batch)
      this.#pending.push(batch)
      await enter(true)
      this.#durable = new Map(this.#rows)
      this.#pending = []
    }
    const rows = (from: string, below: string): (readonly [string, Buffer])[] =>
      [...this.#rows].filter(([key]) => key >= from && key < below).sort(([a], [b]) => (a < b ? -1 : 1))
    return {
      get: async (key) => {
        await enter(false)
        return this.#rows.get(key)
      },
      async *rows(from, below) {
        await enter(false)
        yield* rows(from, below)
      },
      write,
      clear: async () => {
        await enter(true)
        const keys = [...this.#rows.keys()].sort()
        for (let from = 0; from < keys.length; from += ROWS_PER_BATCH) {
          await write(keys.slice(from, from + ROWS_PER_BATCH).map((key) => ({ type: 'del', key })))
        }
      },
      close: () => enter(false).catch(() => undefined),
    }
  }

  get rows(): ReadonlyMap<string, Buffer> {
    return this.#rows
  }

  copy(): SimulatedDatabase {
    const other = new SimulatedDatabase()
    other.#rows = new Map(this.#rows)
    other.#durable = new Map(this.#durable)
    other.#pending = [...this.#pending]
    return other
  }

  crash(random: Random): void {
    const kept = random.integer(0, this.#pending.length)
    for (const batch of this.#pending.slice(0, kept)) apply(this.#durable, batch)
    this.#pending = []
    this.#rows = new Map(this.#durable)
  }
}

function apply(rows: Map<string, Buffer>, batch: readonly DatabaseChange[]): void {
  for (const change of batch) {
    if (change.type === 'put') rows.set(change.key, change.value)
    else rows.delete(change.key)
  }
}
