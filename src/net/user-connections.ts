/**
 * Counts the connections of each user by name (`Inbound.name`), for its quota. Connections with the same name count
 * once, because one replaces the other.
 */
export class UserConnections {
  onChange: ((username: string, name: string, by: number) => void) | undefined
  readonly #byUser = new Map<string, Map<string, number>>()

  /** The number of names that `username` has, apart from `except`. */
  countOf(username: string, except: string | undefined): number {
    const names = this.#byUser.get(username)
    return (names?.size ?? 0) - Number(except !== undefined && names?.has(except) === true)
  }

  get usernames(): Iterable<string> {
    return this.#byUser.keys()
  }

  *[Symbol.iterator](): Iterator<[username: string, name: string, count: number]> {
    for (const [username, names] of this.#byUser) for (const [name, count] of names) yield [username, name, count]
  }

  change(username: string, name: string, by: number): void {
    const names = this.#byUser.getOrInsertComputed(username, () => new Map())
    const count = (names.get(name) ?? 0) + by
    if (count > 0) names.set(name, count)
    else names.delete(name)
    if (names.size === 0) this.#byUser.delete(username)
    this.onChange?.(username, name, by)
  }
}

/** A copy of the connection quotas of the users who have one. */
export class ConnectionLimits extends Map<string, number> {
  of(username: string): number {
    return this.get(username) ?? Infinity
  }

  /** Returns false if nothing has changed. */
  change(username: string, limit: number): boolean {
    if (limit === this.of(username)) return false
    if (limit === Infinity) this.delete(username)
    else this.set(username, limit)
    return true
  }
}
