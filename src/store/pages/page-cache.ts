import { PAGE_BYTES } from './page-layout.ts'

/** A page as it was read or finished: its units below `through` are as written. */
export interface CachedPage {
  readonly bytes: Buffer
  /** queueOffset; what lies beyond may have been written after this copy was made. */
  readonly through: number
}

/** Above what malloc takes from its heap (`cluster/node-environment.ts`). */
const PAGES_PER_BLOCK = 32

/**
 * The pages read or finished last, in memory; at most `maxPages`, the one used longest ago goes first.
 *
 * They are copied into blocks that the cache keeps: pages by themselves, alive for long among what comes and goes with each
 * turn, kept malloc's heap from shrinking. So the bytes of a page are another's once it was put out: what `get` gives is to
 * be read in the same turn.
 */
export class PageCache {
  /** Where a page may be put together that is `put` at once. */
  readonly passing = Buffer.allocUnsafeSlow(PAGE_BYTES)
  readonly #maxPages: number
  /** Insertion order is age: a page that is used is taken out and put in again. */
  readonly #pages = new Map<number, CachedPage>()
  /** Places in blocks that no page has. */
  readonly #free: Buffer[] = []

  constructor(maxPages: number) {
    this.#maxPages = maxPages
  }

  get size(): number {
    return this.#pages.size
  }

  /** Makes it no younger. */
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

  /** Keeps a copy of `page`, all 4 KiB of it. */
  put(pageNumber: number, { bytes, through }: CachedPage): void {
    this.drop(pageNumber)
    if (this.#pages.size >= this.#maxPages) this.#dropOldest()
    const place = this.#free.pop() ?? this.#newPlace()
    place.set(bytes)
    this.#pages.set(pageNumber, { bytes: place, through })
  }

  /** Forgets a page: it belongs to nobody, or to somebody else now. */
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
