/**
 * Tracks which messages must and must not survive when a topic is deleted and recreated. A generation lasts from the
 * acknowledgement of its creation to the start of its deletion. Messages sent between generations may or may not
 * survive.
 */

/** One generation of a topic, compared by identity. */
export interface Life {
  readonly topic: string
}

export class Lives {
  #now: Life | undefined
  /** The generation in which each send started, by message id. */
  readonly #sentIn = new Map<string, Life>()
  /** Messages that were in their queue when acknowledged and cannot be written to it again. */
  readonly #stored = new Set<string>()
  readonly #gone = new Set<string>()

  /** The current generation; undefined between deletion and recreation. */
  get now(): Life | undefined {
    return this.#now
  }

  /** Call when a creation is acknowledged, or when a deletion definitely did not happen. */
  goesOn(life: Life): void {
    this.#now = life
  }

  /** Records the start of a deletion. Call the result on acknowledgement. */
  ends(): () => void {
    this.#now = undefined
    const before = [...this.#stored]
    return () => {
      for (const id of before) this.#gone.add(id)
    }
  }

  sends(id: string): void {
    if (this.#now !== undefined) this.#sentIn.set(id, this.#now)
  }

  stored(id: string): void {
    this.#stored.add(id)
  }

  /** Whether the message was sent in the current generation, so that it must exist if it was acknowledged. */
  isOfNow(id: string): boolean {
    return this.#now !== undefined && this.#sentIn.get(id) === this.#now
  }

  /** Whether the message was permanently deleted with its topic. */
  isGone(id: string): boolean {
    return this.#gone.has(id)
  }
}
