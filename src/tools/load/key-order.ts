/** Checks per-key delivery order for messages that were sent sequentially. */
export class KeyOrder {
  /** key → message IDs in send order. */
  readonly #stories = new Map<string, string[]>()
  readonly #keys = new Map<string, string>()
  readonly #had = new Set<string>()

  sent(key: string, id: string): void {
    const story = this.#stories.get(key) ?? []
    this.#stories.set(key, story)
    story.push(id)
    this.#keys.set(id, key)
  }

  /** Records that a consumer received the message. */
  had(id: string): void {
    this.#had.add(id)
  }

  /** The first required predecessor of `id` that has not been received, if any. */
  passedOver(id: string, hadToBeThere: (before: string) => boolean): string | undefined {
    const story = this.#stories.get(this.#keys.get(id) ?? '') ?? []
    return story.slice(0, story.indexOf(id)).find((before) => !this.#had.has(before) && hadToBeThere(before))
  }
}
