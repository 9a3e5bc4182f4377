/**
 * Injects and reverts wall clock jumps. A due time is computed from the clock of the node that accepted the message, so
 * a clock that was ahead delays delivery by the same amount.
 */
import type { LossStatus } from '../../src/client/admin/brokers/loss-status.ts'
import type { ProcessClock } from '../runtime/process-clock.ts'
import type { Scheduler } from '../runtime/scheduler.ts'

type Interval = Pick<LossStatus, 'acknowledgedFromMs' | 'acknowledgedUntilMs'>

export class WallClocks {
  readonly #scheduler: Scheduler
  readonly #skewed = new Set<ProcessClock>()
  #furthestAheadMs = 0
  #largestSkewMs = 0
  /** Time by which all messages delayed by clock skew were due; 0 if no clock was ahead. */
  dueSinceMs = 0

  constructor(scheduler: Scheduler) {
    this.#scheduler = scheduler
  }

  /** `clock` is undefined if the machine has no running process. */
  jump(clock: ProcessClock | undefined, byMs: number): void {
    if (clock === undefined) return
    clock.jump(byMs)
    this.#skewed.add(clock)
    this.#furthestAheadMs = Math.max(this.#furthestAheadMs, clock.aheadMs)
    this.#largestSkewMs = Math.max(this.#largestSkewMs, Math.abs(clock.aheadMs))
  }

  /** The true times that an interval on the clock of any node may stand for. */
  trueInterval({ acknowledgedFromMs, acknowledgedUntilMs }: Interval): Interval {
    const skewMs = this.#largestSkewMs
    return {
      acknowledgedFromMs: acknowledgedFromMs === null ? null : acknowledgedFromMs - skewMs,
      acknowledgedUntilMs: acknowledgedUntilMs === null ? null : acknowledgedUntilMs + skewMs,
    }
  }

  restore(): void {
    for (const clock of this.#skewed) clock.jump(-clock.aheadMs)
    this.#skewed.clear()
  }

  /** Advances time by the largest forward skew of any clock. */
  catchUp(): void {
    if (this.#furthestAheadMs === 0) return
    this.#scheduler.skippedMs += this.#furthestAheadMs
    this.#furthestAheadMs = 0
    this.dueSinceMs = this.#scheduler.nowMs
  }
}
