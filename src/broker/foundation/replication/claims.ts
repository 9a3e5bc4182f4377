/**
 * Tracks the keys for which a leader has a proposal in flight, so that it proposes nothing else for them until the
 * outcome is known. If the outcome stays unknown, the claim lasts until the end of the term: for the next leader, all
 * earlier entries are either committed or discarded.
 */
import { errorCode } from '../../../lib/errors.ts'
import type { Leadership } from './leadership.ts'

export class Claims<Key> {
  readonly #leadership: Leadership
  #term = -1
  #keys = new Set<Key>()

  constructor(leadership: Leadership) {
    this.#leadership = leadership
  }

  has(key: Key): boolean {
    return this.#current().has(key)
  }

  /**
   * Claims `keys` and returns a function that releases them. That function does not affect the claims of a later term.
   */
  take(keys: Iterable<Key>): () => void {
    const claimed = [...keys]
    const held = this.#current()
    for (const key of claimed) held.add(key)
    return () => {
      for (const key of claimed) held.delete(key)
    }
  }

  #current(): Set<Key> {
    if (this.#term !== this.#leadership.term) {
      this.#term = this.#leadership.term
      this.#keys = new Set()
    }
    return this.#keys
  }
}

/** Holds `keys` during a proposal, and for the rest of the term if it may still be in the log. */
export async function whileClaimed<Key, T>(claims: Claims<Key>, keys: Key[], propose: () => Promise<T>): Promise<T> {
  const release = claims.take(keys)
  try {
    const result = await propose()
    release()
    return result
  } catch (error) {
    if (errorCode(error) !== 'BROKER_OUTCOME_UNKNOWN') release()
    throw error
  }
}
