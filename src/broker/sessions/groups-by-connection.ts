/** Index of groups by connection, so that a disconnect does not scan thousands of groups. */
export class GroupsByConnection {
  readonly #groups = new Map<string, Set<string>>()

  of(connectionKey: string): string[] {
    return [...(this.#groups.get(connectionKey) ?? [])]
  }

  add(connectionKey: string, group: string): void {
    const groups = this.#groups.get(connectionKey)
    if (groups === undefined) this.#groups.set(connectionKey, new Set([group]))
    else groups.add(group)
  }

  delete(connectionKey: string, group: string): void {
    const groups = this.#groups.get(connectionKey)
    groups?.delete(group)
    if (groups?.size === 0) this.#groups.delete(connectionKey)
  }
}
