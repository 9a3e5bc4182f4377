/** Messages with an acknowledgement that is proposed but not yet applied. They must not be redelivered. */

export class AcksInFlight {
  readonly #counts = new Map<string, number>()

  has(key: string): boolean {
    return this.#counts.has(key)
  }

  /** Marks the messages as being acknowledged while `change` runs. Calls for the same message may overlap. */
  async during<T>(keys: readonly string[], change: () => Promise<T>): Promise<T> {
    for (const key of keys) this.#counts.set(key, (this.#counts.get(key) ?? 0) + 1)
    try {
      return await change()
    } finally {
      for (const key of keys) {
        const left = (this.#counts.get(key) ?? 1) - 1
        if (left === 0) this.#counts.delete(key)
        else this.#counts.set(key, left)
      }
    }
  }
}

/** Identifies one message of a checkpoint. */
export function messageKey(checkpointKey: string, offset: number): string {
  return `${checkpointKey}/${offset}`
}
