/** Known corrupt ranges of the log. They are not served until a peer has repaired them. */
export interface CorruptRange {
  /** The first byte of the first corrupt frame. */
  readonly offset: number
  /** Exclusive: the start of the next valid frame, or the segment end. */
  readonly end: number
  /** The affected entries, inclusive. */
  readonly first: number
  readonly last: number
}

export class CorruptRanges {
  #ranges: CorruptRange[] = []

  get all(): readonly CorruptRange[] {
    return this.#ranges
  }

  get isEmpty(): boolean {
    return this.#ranges.length === 0
  }

  add(range: CorruptRange): void {
    const disjoint = this.#ranges.filter((other) => other.end <= range.offset || other.offset >= range.end)
    const merged = this.#ranges
      .filter((other) => !disjoint.includes(other))
      .reduce(
        (all, other) => ({
          offset: Math.min(all.offset, other.offset),
          end: Math.max(all.end, other.end),
          first: Math.min(all.first, other.first),
          last: Math.max(all.last, other.last),
        }),
        range,
      )
    this.#ranges = [...disjoint, merged].sort((a, b) => a.offset - b.offset)
  }

  atOffset(offset: number): CorruptRange | undefined {
    return this.#ranges.find((range) => offset >= range.offset && offset < range.end)
  }

  atIndex(index: number): CorruptRange | undefined {
    return this.#ranges.find((range) => index >= range.first && index <= range.last)
  }

  /** Marks `range` as repaired up to, but excluding, entry `next` at `offset`. */
  repaired(range: CorruptRange, next: number, offset: number): void {
    this.#ranges = this.#ranges.filter((other) => other !== range)
    if (next <= range.last) this.#ranges.push({ ...range, first: next, offset })
    this.#ranges.sort((a, b) => a.offset - b.offset)
  }

  /** Drops the ranges beyond a truncation. */
  truncateAfter(index: number, offset: number): void {
    this.#ranges = this.#ranges
      .filter((range) => range.first <= index)
      .map((range) => ({ ...range, last: Math.min(range.last, index), end: Math.min(range.end, offset) }))
  }

  /** Drops the ranges before the new log start. */
  dropBefore(offset: number): void {
    this.#ranges = this.#ranges.filter((range) => range.end > offset)
  }

  clear(): void {
    this.#ranges = []
  }
}
