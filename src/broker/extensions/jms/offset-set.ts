/** An ordered set of queueOffsets. It is a bitmap in pages, so neighbouring members cost about a bit each. */
import { partitionPoint } from '../../../lib/partition-point.ts'

const WORDS = 32
export const PAGE_OFFSETS = 32 * WORDS

interface Page {
  /** The first queueOffset that it covers. */
  readonly start: number
  readonly words: number[]
}

export class OffsetSet {
  /** Sorted by `start`. No page is empty. */
  readonly #pages: Page[] = []
  #size = 0

  get size(): number {
    return this.#size
  }

  get pageCount(): number {
    return this.#pages.length
  }

  has(offset: number): boolean {
    const page = this.#pages[this.#indexOf(offset)]
    return page !== undefined && page.start <= offset && ((page.words[wordOf(offset)] ?? 0) & bitOf(offset)) !== 0
  }

  add(offset: number): void {
    const at = this.#indexOf(offset)
    let page = this.#pages[at]
    if (page === undefined || page.start > offset) {
      page = { start: offset - (offset % PAGE_OFFSETS), words: Array.from({ length: WORDS }, () => 0) }
      this.#pages.splice(at, 0, page)
    }
    const word = page.words[wordOf(offset)] ?? 0
    if ((word & bitOf(offset)) === 0) this.#size++
    page.words[wordOf(offset)] = word | bitOf(offset)
  }

  delete(offset: number): void {
    const at = this.#indexOf(offset)
    const page = this.#pages[at]
    const word = page?.words[wordOf(offset)] ?? 0
    if (page === undefined || page.start > offset || (word & bitOf(offset)) === 0) return
    this.#size--
    page.words[wordOf(offset)] = word & ~bitOf(offset)
    if (page.words.every((one) => one === 0)) this.#pages.splice(at, 1)
  }

  /** The lowest member that is at least `from`. */
  first(from = 0): number | undefined {
    for (let at = this.#indexOf(from); ; at++) {
      const page = this.#pages[at]
      if (page === undefined) return undefined
      const start = Math.max(from, page.start)
      let mask = -bitOf(start)
      for (let index = wordOf(start); index < WORDS; index++) {
        const word = (page.words[index] ?? 0) & mask
        if (word !== 0) return page.start + 32 * index + 31 - Math.clz32(word & -word)
        mask = -1
      }
    }
  }

  *[Symbol.iterator](): Generator<number> {
    for (let offset = this.first(); offset !== undefined; offset = this.first(offset + 1)) yield offset
  }

  /** Each page as its start, followed by its words. */
  encode(): number[][] {
    return this.#pages.map(({ start, words }) => [start, ...words])
  }

  static decode(pages: readonly (readonly number[])[]): OffsetSet {
    const set = new OffsetSet()
    for (const [start = 0, ...words] of pages) {
      set.#pages.push({ start, words })
      for (let word of words) for (; word !== 0; word &= word - 1) set.#size++
    }
    return set
  }

  /** The position of the page of `offset`, or of the next one. */
  #indexOf(offset: number): number {
    return partitionPoint(this.#pages, ({ start }) => start + PAGE_OFFSETS <= offset)
  }
}

const wordOf = (offset: number): number => (offset % PAGE_OFFSETS) >>> 5
const bitOf = (offset: number): number => 1 << (offset % 32)
