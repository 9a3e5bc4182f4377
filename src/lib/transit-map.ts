/**
 * A `Map` for short-lived values with high turnover, such as in-flight requests.
 *
 * A plain `Map` retains deleted values. When V8 rehashes its table, the old table points to the new one for live
 * iterators (OrderedHashTable::Rehash, `SetNextTable`). Once one table is in the old generation, the scavenger treats
 * every successor as live and promotes the values in it. This map stores values in boxes and clears a box on removal.
 */
export class TransitMap<Key, Value extends object> {
  readonly #boxes = new Map<Key, { value: Value | undefined }>()

  get size(): number {
    return this.#boxes.size
  }

  has(key: Key): boolean {
    return this.#boxes.has(key)
  }

  get(key: Key): Value | undefined {
    return this.#boxes.get(key)?.value
  }

  set(key: Key, value: Value): void {
    this.take(key)
    this.#boxes.set(key, { value })
  }

  /** Removes and returns the value. */
  take(key: Key): Value | undefined {
    const box = this.#boxes.get(key)
    if (box === undefined) return undefined
    this.#boxes.delete(key)
    const { value } = box
    box.value = undefined
    return value
  }

  /** The oldest entry. */
  first(): [Key, Value] | undefined {
    return this[Symbol.iterator]().next().value
  }

  /** Iterates in insertion order, skipping entries removed during iteration. */
  *[Symbol.iterator](): Generator<[Key, Value]> {
    for (const [key, { value }] of this.#boxes) if (value !== undefined) yield [key, value]
  }
}
