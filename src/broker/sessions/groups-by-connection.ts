/** Index of groups by connection, so that a disconnect does not scan thousands of groups. */
export class GroupsByConnection {
  readonly #groups = new Map<string, Set<string>>()

  of(place: string): string[] {
    return [...(this.#groups.get(place) ?? [])]
  }

  add(place: string, group: string): void {
    const groups = this.#groups.get(place)
    if (groups === undefined) this.#groups.set(place, new Set([group]))
    else groups.add(group)
  }

  delete(place: string, group: string): void {
    const groups = this.#groups.get(place)
    groups?.delete(group)
    if (groups?.size === 0) this.#groups.delete(place)
  }
}
