/** Unwritten timer changes. The latest change to an offset wins. */
import type { DatabaseChange } from '../metadata/database.ts'
import { type PendingTimer, rowsAdded, rowsRemoved } from '../metadata/timer-rows.ts'

/** Approximate memory per entry. */
const ENTRY_BYTES = 200
const CHANGES_PER_BATCH = 8_192

export class TimerChanges {
  readonly #added = new Map<number, PendingTimer>()
  readonly #removed = new Map<number, PendingTimer>()
  /** The last added offset for each key hash. */
  readonly #last = new Map<number, number>()
  /** Links each offset to the previous one with the same hash. Removed offsets stay in the chain. */
  readonly #before = new Map<number, number>()

  get bytes(): number {
    return (this.#added.size + this.#removed.size) * ENTRY_BYTES
  }

  get added(): Iterable<PendingTimer> {
    return this.#added.values()
  }

  /** Whether this offset has a change that overrides older changes and the disk. */
  has(offset: number): boolean {
    return this.#added.has(offset) || this.#removed.has(offset)
  }

  /** Offsets arrive in log order; a repeated one is not linked again. */
  add(timer: PendingTimer): void {
    const { offset, keyHash } = timer
    this.#removed.delete(offset)
    this.#added.set(offset, timer)
    const last = this.#last.get(keyHash)
    if (last !== undefined && last >= offset) return
    if (last !== undefined) this.#before.set(offset, last)
    this.#last.set(keyHash, offset)
  }

  remove(timer: PendingTimer): void {
    this.#added.delete(timer.offset)
    this.#removed.set(timer.offset, timer)
  }

  /** The added timers with this hash, newest first. */
  *withHash(keyHash: number): Generator<PendingTimer> {
    for (let offset = this.#last.get(keyHash); offset !== undefined; offset = this.#before.get(offset)) {
      const timer = this.#added.get(offset)
      if (timer !== undefined) yield timer
    }
  }

  /** Merges these changes with `newer` ones. */
  with(newer: TimerChanges): TimerChanges {
    const both = new TimerChanges()
    for (const changes of [this, newer]) {
      for (const timer of changes.#added.values()) both.add(timer)
      for (const timer of changes.#removed.values()) both.remove(timer)
    }
    return both
  }

  /** The changes as database batches, removals last. If a crash interrupts them, the log is replayed. */
  *batches(): Generator<DatabaseChange[]> {
    let batch: DatabaseChange[] = []
    for (const { timers, rowsOf } of [
      { timers: this.#added, rowsOf: rowsAdded },
      { timers: this.#removed, rowsOf: rowsRemoved },
    ]) {
      for (const timer of timers.values()) {
        batch.push(...rowsOf(timer))
        if (batch.length < CHANGES_PER_BATCH) continue
        yield batch
        batch = []
      }
    }
    if (batch.length > 0) yield batch
  }
}
