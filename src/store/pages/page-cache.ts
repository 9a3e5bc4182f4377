import { PAGE_BYTES } from './page-layout.ts'

/** A cached page. Its units below `through` are valid. */
export interface CachedPage {
  readonly bytes: Buffer
  /** A queueOffset. Later units may have been written since this copy was made. */
  readonly through: number
}

/** Large enough for malloc to use mmap instead of its heap (`cluster/node-environment.ts`). */
const PAGES_PER_BLOCK = 32

/**
 * An LRU cache of at most `maxPages` pages.
 *
 * Pages are copied into slabs, because long-lived individual buffers keep the malloc heap from shrinking. An evicted
 * page's memory is reused, so the result of `get` is valid only in the current turn.
 */
export class PageCache {
  /** Scratch space for building a page that is passed to `put` immediately. */
  readonly passing = Buffer.allocUnsafeSlow(PAGE_BYTES)
  readonly #maxPages: number
  readonly #pages = new Map<number, CachedPage>()
  /** Unused page buffers. */
  readonly #free: Buffer[] = []

  constructor(maxPages: number) {
    this.#maxPages = maxPages
  }

  get size(): number {
    return this.#pages.size
  }

  /** Does not update the page's recency. */
  has(pageNumber: number): boolean {
    return this.#pages.has(pageNumber)
  }

  get(pageNumber: number): CachedPage | undefined {
    const page = this.#pages.get(pageNumber)
    if (page === undefined) return undefined
    this.#pages.delete(pageNumber)
    this.#pages.set(pageNumber, page)
    return page
  }

  /** Stores a copy of the full page. */
  put(pageNumber: number, { bytes, through }: CachedPage): void {
    this.drop(pageNumber)
    if (this.#pages.size >= this.#maxPages) this.#dropOldest()
    const place = this.#free.pop() ?? this.#newPlace()
    place.set(bytes)
    this.#pages.set(pageNumber, { bytes: place, through })
  }

  /** Evicts a page that was released or reassigned. */
  drop(pageNumber: number): void {
    const page = this.#pages.get(pageNumber)
    if (page === undefined) return
    this.#pages.delete(pageNumber)
    this.#free.push(page.bytes)
  }

  clear(): void {
    this.#pages.clear()
    this.#free.length = 0
  }

  #dropOldest(): void {
    const oldest = this.#pages.keys().next()
    if (oldest.done !== true) this.drop(oldest.value)
  }

  #newPlace(): Buffer {
    const block = Buffer.allocUnsafeSlow(PAGES_PER_BLOCK * PAGE_BYTES)
    for (let at = PAGE_BYTES; at < block.length; at += PAGE_BYTES) this.#free.push(block.subarray(at, at + PAGE_BYTES))
    return block.subarray(0, PAGE_BYTES)
  }
}
