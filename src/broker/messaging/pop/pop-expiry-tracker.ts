/**
 * Finds unordered messages whose invisible time is over. It must have passed on the monotonic clock since this node
 * applied the pop (`PoppedBatch.heldMs`). For what that does not cover, the wall clock gives the age of a pop when this
 * leader first sees it, and the monotonic clock from then on.
 */
import type { Clock } from '../../../lib/clock.ts'
import { collectPaced } from '../../../lib/pacing.ts'
import type { PoppedBatch } from './popped-batches.ts'

export class PopExpiryTracker {
  readonly #clock: Clock
  /** When each pop or its latest renewal was first seen (monotonic), and how old it was then. */
  #seen = new Map<string, { readonly sinceMs: number; readonly ageMs: number; readonly invisibleMs: number }>()

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /** Returns the expired pops among `all`, and stops tracking pops that are not in `all`. One call at a time. */
  expired(all: Iterable<PoppedBatch>): Promise<readonly PoppedBatch[]> {
    const known = this.#seen
    this.#seen = new Map()
    return collectPaced(this.#clock, all, (pop) => {
      const { key, popTimeMs, invisibleMs } = pop
      const nowMs = this.#clock.nowMs()
      const monotonicMs = this.#clock.monotonicMs()
      const last = known.get(key)
      const seen =
        last?.invisibleMs === invisibleMs ? last : { sinceMs: monotonicMs, ageMs: nowMs - popTimeMs, invisibleMs }
      this.#seen.set(key, seen)
      if (monotonicMs - pop.seenMs < pop.heldMs) return undefined
      // The wall clock may have been ahead when the pop was first seen, and corrected since.
      const trackedMs = monotonicMs - seen.sinceMs
      return Math.max(trackedMs, Math.min(seen.ageMs + trackedMs, nowMs - popTimeMs)) >= invisibleMs ? pop : undefined
    })
  }
}
