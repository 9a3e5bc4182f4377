/** Messages with an acknowledgement that is proposed but not yet applied. They must not be redelivered. */
import { assert } from '../../../lib/assert.ts'

export class AcksInFlight {
  /** The queueOffsets of each proposed change, by popped batch key. */
  readonly #changes = new Map<string, Set<ReadonlySet<number>>>()

  has(poppedBatchKey: string, queueOffset: number): boolean {
    for (const offsets of this.#changes.get(poppedBatchKey) ?? []) if (offsets.has(queueOffset)) return true
    return false
  }

  /** Marks the messages as being acknowledged while `change` runs. Calls for the same message may overlap. */
  async during<T>(poppedBatchKey: string, queueOffsets: readonly number[], change: () => Promise<T>): Promise<T> {
    const offsets = new Set(queueOffsets)
    const changes = this.#changes.getOrInsertComputed(poppedBatchKey, () => new Set()).add(offsets)
    try {
      return await change()
    } finally {
      assert(this.#changes.get(poppedBatchKey) === changes, 'an acknowledgement must stay listed while it is in flight')
      changes.delete(offsets)
      if (changes.size === 0) this.#changes.delete(poppedBatchKey)
    }
  }
}
