/** A map for state that may be lost. An owner at its limit loses its own oldest rows, never those of another owner. */
import type { Budget } from './ledger.ts'

interface Row<Value> {
  value: Value
  readonly owner: string
  readonly bytes: number
}

export class BudgetedMap<Value> {
  readonly #budget: Budget
  readonly #rows = new Map<string, Row<Value>>()
  /** Oldest first. */
  readonly #keysByOwner = new Map<string, Set<string>>()

  /** Several maps may share a budget. Call `clear` before dropping one. */
  constructor(budget: Budget) {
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
    if (known?.bytes === bytes) return void (known.value = value)
    this.delete(key)
    while (!this.#budget.fits(owner, bytes)) {
      const [oldest] = this.#keysByOwner.get(owner) ?? []
      if (oldest === undefined) return
      this.delete(oldest)
    }
    this.#rows.set(key, { value, owner, bytes })
    this.#keysByOwner.set(owner, (this.#keysByOwner.get(owner) ?? new Set<string>()).add(key))
    this.#budget.charge(owner, bytes)
  }

  delete(key: string): void {
    const row = this.#rows.get(key)
    if (row === undefined) return
    this.#rows.delete(key)
    const keys = this.#keysByOwner.get(row.owner)
    keys?.delete(key)
    if (keys?.size === 0) this.#keysByOwner.delete(row.owner)
    this.#budget.release(row.owner, row.bytes)
  }

  clear(): void {
    for (const key of this.#rows.keys()) this.delete(key)
  }

  *[Symbol.iterator](): IterableIterator<readonly [key: string, value: Value]> {
    for (const [key, { value }] of this.#rows) yield [key, value]
  }
}
