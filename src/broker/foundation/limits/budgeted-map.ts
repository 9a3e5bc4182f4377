/** A map for state that may be lost. An owner at its limit loses its own oldest rows, never those of another owner. */
import type { Budget } from './ledger.ts'

interface Row<Value> {
  value: Value
  readonly owner: string
  readonly bytes: number
}

/** Called when a single row is added or removed. */
type OnChange<Value> = (key: string, value: Value, isAdded: boolean) => void

const KEPT_FRACTION = 63 / 64

export class BudgetedMap<Value> {
  readonly #budget: Budget
  readonly #onChange: OnChange<Value> | undefined
  readonly #rows = new Map<string, Row<Value>>()
  /** Oldest first. */
  readonly #keysByOwner = new Map<string, Set<string>>()

  /** Several maps may share a budget. Call `clear` before dropping one. */
  constructor(budget: Budget, onChange?: OnChange<Value>) {
    this.#onChange = onChange
    this.#budget = budget
  }

  get size(): number {
    return this.#rows.size
  }

  get(key: string): Value | undefined {
    return this.#rows.get(key)?.value
  }

  /** A row of the same size keeps its owner and age. The value is dropped if no room can be made for it. */
  set(key: string, value: Value, owner: string, bytes: number): void {
    const known = this.#rows.get(key)
    if (known?.bytes === bytes) {
      known.value = value
      return
    }
    this.delete(key)
    if (!this.#budget.fits(owner, bytes) && !this.#makeRoom(owner, bytes)) return
    this.#rows.set(key, { value, owner, bytes })
    this.#keysByOwner.set(owner, (this.#keysByOwner.get(owner) ?? new Set<string>()).add(key))
    this.#budget.charge(owner, bytes)
    this.#onChange?.(key, value, true)
  }

  delete(key: string): void {
    const row = this.#rows.get(key)
    if (row === undefined) return
    this.#rows.delete(key)
    const keys = this.#keysByOwner.get(row.owner)
    keys?.delete(key)
    if (keys?.size === 0) this.#keysByOwner.delete(row.owner)
    this.#budget.release(row.owner, row.bytes)
    this.#onChange?.(key, row.value, false)
  }

  #makeRoom(owner: string, bytes: number): boolean {
    const keys = this.#keysByOwner.get(owner) ?? new Set()
    // Evict at least 1/64 of the owner's rows. V8 finds the oldest key by skipping the deleted ones before it, so
    // evicting one row at a time would take quadratic time.
    const keptMax = keys.size * KEPT_FRACTION
    for (const oldest of keys) {
      this.delete(oldest)
      if (keys.size <= keptMax && this.#budget.fits(owner, bytes)) return true
    }
    return false
  }

  clear(): void {
    for (const { owner, bytes } of this.#rows.values()) this.#budget.release(owner, bytes)
    this.#rows.clear()
    this.#keysByOwner.clear()
  }

  takeAll(): Value[] {
    const values = Array.from(this.#rows.values(), ({ value }) => value)
    this.clear()
    return values
  }

  *[Symbol.iterator](): IterableIterator<readonly [key: string, value: Value]> {
    for (const [key, { value }] of this.#rows) yield [key, value]
  }
}
