/** A map from each key to a set of strings: the storage of a secondary index. */
export class SetMap {
  /** Most keys have one value, and a `Set` costs about 200 bytes. */
  readonly #values = new Map<string, string | Set<string>>()

  count(key: string): number {
    const values = this.#values.get(key)
    return typeof values === 'string' ? 1 : (values?.size ?? 0)
  }

  has(key: string, value: string): boolean {
    const values = this.#values.get(key)
    return typeof values === 'object' ? values.has(value) : values === value
  }

  /** A copy, in the order of insertion. */
  get(key: string): string[] {
    return [...this.values(key)]
  }

  /** Not a copy, for callers that may stop early. */
  values(key: string): Iterable<string> {
    const values = this.#values.get(key) ?? []
    return typeof values === 'string' ? [values] : values
  }

  add(key: string, value: string): void {
    const values = this.#values.get(key)
    if (values === undefined) this.#values.set(key, value)
    else if (typeof values !== 'string') values.add(value)
    else if (values !== value) this.#values.set(key, new Set([values, value]))
  }

  delete(key: string, value: string): void {
    const values = this.#values.get(key)
    const isEmpty = typeof values === 'object' ? values.delete(value) && values.size === 0 : values === value
    if (isEmpty) this.#values.delete(key)
  }

  /** Moves a value from one key to another. Undefined stands for no key. */
  move(value: string, from: string | undefined, to: string | undefined): void {
    if (from === to) return
    if (from !== undefined) this.delete(from, value)
    if (to !== undefined) this.add(to, value)
  }

  clear(): void {
    this.#values.clear()
  }
}
