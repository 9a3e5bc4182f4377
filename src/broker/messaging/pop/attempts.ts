/**
 * Tells the latest request of a push consumer's attempt from the earlier ones. A long poll can outlive the gateway or
 * the connection through which it came. If it took messages, nobody would receive them, and they would block their
 * queue or key for the whole invisible time.
 */
import { evictFairly } from '../../../lib/evict-oldest.ts'
import { FIXED_SIZES } from '../../../lib/fixed-sizes.ts'
import type { PopRequest } from '../../foundation/api/shapes.ts'

const NEVER = (): boolean => false

export class LatestAttempts {
  readonly #latest = new Map<string, { readonly owner: string; readonly sequence: number }>()
  #sequence = 0

  /** Returns a test for whether the consumer has since repeated the request. */
  add({ holder, attemptId = '' }: Pick<PopRequest, 'holder' | 'attemptId'>, owner: string): () => boolean {
    if (holder === undefined || attemptId === '') return NEVER
    const key = `${holder.consumer} ${attemptId}`
    const sequence = ++this.#sequence
    evictFairly(this.#latest.set(key, { owner, sequence }), FIXED_SIZES.popAttemptIds)
    return () => (this.#latest.get(key)?.sequence ?? 0) > sequence
  }
}
