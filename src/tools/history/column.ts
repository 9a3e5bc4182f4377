const PAGE_LENGTH = 1_024

type Page = Uint8Array | Uint32Array | Float64Array

/**
 * A sparse array of numbers, 0 by default. Unlike a `Map`, it needs only a few bytes for each of millions of entries.
 */
export class Column {
  readonly #kind: new (
    length: number,
  ) => Page
  readonly #pages = new Map<number, Page>()

  constructor(kind: new (length: number) => Page) {
    this.#kind = kind
  }

  get(at: number): number {
    return this.#pages.get(Math.floor(at / PAGE_LENGTH))?.[at % PAGE_LENGTH] ?? 0
  }

  set(at: number, value: number): void {
    const number = Math.floor(at / PAGE_LENGTH)
    let page = this.#pages.get(number)
    if (page === undefined) {
      page = new this.#kind(PAGE_LENGTH)
      this.#pages.set(number, page)
    }
    page[at % PAGE_LENGTH] = value
  }

  /** Whether any bit of `flags` is set. */
  has(at: number, flags: number): boolean {
    return (this.get(at) & flags) !== 0
  }

  mark(at: number, flags: number): void {
    this.set(at, this.get(at) | flags)
  }

  /** Visits the entries that are not 0, in ascending order. */
  forEach(visit: (at: number, value: number) => void): void {
    for (const [number, page] of [...this.#pages].sort(([a], [b]) => a - b)) {
      for (let slot = 0; slot < PAGE_LENGTH; slot++) {
        const value = page[slot] ?? 0
        if (value !== 0) visit(number * PAGE_LENGTH + slot, value)
      }
    }
  }
}
