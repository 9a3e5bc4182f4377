/** What happened to timers since a cut, in memory: the newest word on an offset counts. */
import type { DatabaseChange } from '../metadata/database.ts'
import { type PendingTimer, rowsAdded, rowsRemoved } from '../metadata/timer-rows.ts'

/** What an entry weighs, about. */
const ENTRY_BYTES = 200
const CHANGES_PER_BATCH = 8_192

export class TimerChanges {
  readonly #added = new Map<number, PendingTimer>()
  readonly #removed = new Map<number, PendingTimer>()
  /** By hash: the last offset that was added with it. */
  readonly #last = new Map<number, number>()
  /** By offset: the one before it with the same hash, for those that have one. What was removed stays in between. */
  readonly #before = new Map<number, number>()

  get bytes(): number {
    return (this.#added.size + this.#removed.size) * ENTRY_BYTES
  }

  get added(): Iterable<PendingTimer> {
    return this.#added.values()
  }

  /** Whether there is a word on this offset: what older changes and the disk say of it is over. */
  has(offset: number): boolean {
    return this.#added.has(offset) || this.#removed.has(offset)
  }

  /** Offsets come in the order of the log; one that comes again is known already. */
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

  /** Added ones with this hash, the newest first. */
  *withHash(keyHash: number): Generator<PendingTimer> {
    for (let offset = this.#last.get(keyHash); offset !== undefined; offset = this.#before.get(offset)) {
      const timer = this.#added.get(offset)
      if (timer !== undefined) yield timer
    }
  }

  /** Both as one; `newer` came after these. */
  with(newer: TimerChanges): TimerChanges {
    const both = new TimerChanges()
    for (const changes of [this, newer]) {
      for (const timer of changes.#added.values()) both.add(timer)
      for (const timer of changes.#removed.values()) both.remove(timer)
    }
    return both
  }

  /** As rows, removals last: a batch torn off in between is derived again. */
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
