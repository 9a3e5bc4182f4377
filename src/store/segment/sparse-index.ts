/**
 * The sparse index of a segment: (index, offset) points at regular byte intervals. A reader scans forward from the
 * point before its target.
 */
import { assert } from '../../lib/assert.ts'

/** Minimum distance between points. */
export const POINT_STRIDE_BYTES = 64 * 1024

export interface IndexPoint {
  readonly index: number
  readonly offset: number
}

export class SparseIndex {
  #indexes: number[] = []
  #offsets: number[] = []

  get count(): number {
    return this.#offsets.length
  }

  /** May be called for every frame; keeps one point per stride. */
  add(index: number, offset: number): void {
    const last = this.#offsets.at(-1)
    if (last !== undefined && offset < last + POINT_STRIDE_BYTES) return
    this.addAlways(index, offset)
  }

  addAlways(index: number, offset: number): void {
    assert(offset > (this.#offsets.at(-1) ?? -1), 'points must ascend by offset')
    assert(index > (this.#indexes.at(-1) ?? 0), 'points must ascend by index')
    this.#indexes.push(index)
    this.#offsets.push(offset)
  }

  /** The last point whose offset is at most `offset`. */
  atOffset(offset: number): IndexPoint | undefined {
    return this.#point(lastAtMost(this.#offsets, offset))
  }

  /** The last point whose index is at most `index`. */
  atIndex(index: number): IndexPoint | undefined {
    return this.#point(lastAtMost(this.#indexes, index))
  }

  /** The first point beyond `offset`. */
  after(offset: number): IndexPoint | undefined {
    return this.#point(lastAtMost(this.#offsets, offset) + 1)
  }

  truncateAfter(index: number): void {
    const keep = lastAtMost(this.#indexes, index) + 1
    this.#indexes.length = keep
    this.#offsets.length = keep
  }

  *[Symbol.iterator](): Generator<IndexPoint> {
    for (let at = 0; at < this.#offsets.length; at++) {
      const point = this.#point(at)
      if (point !== undefined) yield point
    }
  }

  #point(at: number): IndexPoint | undefined {
    const index = this.#indexes[at]
    const offset = this.#offsets[at]
    return index === undefined || offset === undefined ? undefined : { index, offset }
  }
}

/** The position of the last value that is at most `limit`, or -1. */
function lastAtMost(values: readonly number[], limit: number): number {
  let low = -1
  let high = values.length - 1
  while (low < high) {
    const middle = (low + high + 1) >> 1
    if ((values[middle] ?? Infinity) <= limit) low = middle
    else high = middle - 1
  }
  return low
}
