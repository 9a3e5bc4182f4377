/** Messages that follow one another by a key, each sent once the one before it was decided: who comes before whom. */
export class KeyOrder {
  /** Of each key: ids in the order of their sends. */
  readonly #stories = new Map<string, string[]>()
  readonly #keys = new Map<string, string>()
  readonly #had = new Set<string>()

  sent(key: string, id: string): void {
    const story = this.#stories.get(key) ?? []
    this.#stories.set(key, story)
    story.push(id)
    this.#keys.set(id, key)
  }

  /** A consumer had it: what follows may come. */
  had(id: string): void {
    this.#had.add(id)
  }

  /** The first that no consumer had, though it comes before `id` and had to be there; undefined: none. */
  passedOver(id: string, hadToBeThere: (before: string) => boolean): string | undefined {
    const story = this.#stories.get(this.#keys.get(id) ?? '') ?? []
    return story.slice(0, story.indexOf(id)).find((before) => !this.#had.has(before) && hadToBeThere(before))
  }
}
