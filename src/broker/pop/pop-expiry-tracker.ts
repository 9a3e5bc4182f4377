/**
 * Finds popped messages whose invisible time is over. The wall clock is used for the age of a pop when this leader first sees it, and
 * the monotonic clock from then on, so a clock jump neither hides a message for longer nor redelivers it early.
 */
import type { Clock } from '../../lib/clock.ts'

interface WaitingPop {
  readonly key: string
  readonly popTimeMs: number
  readonly invisibleMs: number
}

export class PopExpiryTracker {
  readonly #clock: Pick<Clock, 'nowMs' | 'monotonicMs'>
  /** When each pop was first seen (monotonic), and how old it was then. */
  #seen = new Map<string, { readonly sinceMs: number; readonly ageMs: number }>()

  constructor(clock: Pick<Clock, 'nowMs' | 'monotonicMs'>) {
    this.#clock = clock
  }

  /** Returns the expired pops among `all`, and stops tracking pops that are not in `all`. */
  expired<Waiting extends WaitingPop>(all: readonly Waiting[]): readonly Waiting[] {
    const [nowMs, monotonicMs] = [this.#clock.nowMs(), this.#clock.monotonicMs()]
    const known = this.#seen
    this.#seen = new Map()
    return all.filter(({ key, popTimeMs, invisibleMs }) => {
      const seen = known.get(key) ?? { sinceMs: monotonicMs, ageMs: nowMs - popTimeMs }
      this.#seen.set(key, seen)
      // The wall clock may have been ahead when the pop was first seen, and corrected since.
      const trackedMs = monotonicMs - seen.sinceMs
      return Math.max(trackedMs, Math.min(seen.ageMs + trackedMs, nowMs - popTimeMs)) >= invisibleMs
    })
  }
}
