/**
 * Injects and reverts wall clock jumps, and records when they were in effect. A due time is computed from the clock of
 * the node that accepted the message, so a clock that was ahead delays delivery by the same amount.
 */
import { overlap, type Period } from '../../src/tools/history/allowed-losses.ts'
import { type ProcessClock, WALL_START_MS } from '../runtime/process-clock.ts'
import type { Scheduler } from '../runtime/scheduler.ts'

/** The group's time is correct within 5 s of its clocks (docs/concepts/deletion.md), plus the timeout of a reading. */
const CORRECTION_MS = 7_000

export class WallClocks {
  readonly #scheduler: Scheduler
  /** Each wrong clock has a shift without an end. */
  readonly #skewed = new Map<ProcessClock, { untilMs: number }>()
  /** In the order of their starts. */
  readonly #shifts: Period[] = []
  #furthestAheadMs = 0
  /** Time by which all messages delayed by clock skew were due; 0 if no clock was ahead. */
  dueSinceMs = 0

  constructor(scheduler: Scheduler) {
    this.#scheduler = scheduler
  }

  /** What a correct clock shows. All periods are in this time. */
  get nowMs(): number {
    return WALL_START_MS + this.#scheduler.nowMs + this.#scheduler.skippedMs
  }

  /** Infinity if no clock has jumped. */
  get firstShiftMs(): number {
    return this.#shifts[0]?.fromMs ?? Infinity
  }

  /** Whether the time of a group may have been wrong during `period`. */
  isShifted(period: Period): boolean {
    return this.#shifts.some((shift) => overlap(shift, period))
  }

  /** `clock` is undefined if the machine has no running process. */
  jump(clock: ProcessClock | undefined, byMs: number): void {
    if (clock === undefined) return
    clock.jump(byMs)
    this.#furthestAheadMs = Math.max(this.#furthestAheadMs, clock.aheadMs)
    if (this.#skewed.has(clock)) return
    const shift = { fromMs: this.nowMs, untilMs: Infinity }
    this.#shifts.push(shift)
    this.#skewed.set(clock, shift)
  }

  /** Call when a clock is corrected, or its process ends. */
  endShift(clock: ProcessClock): void {
    const shift = this.#skewed.get(clock)
    if (shift !== undefined) shift.untilMs = this.nowMs + CORRECTION_MS
    this.#skewed.delete(clock)
  }

  restore(): void {
    for (const clock of this.#skewed.keys()) {
      clock.jump(-clock.aheadMs)
      this.endShift(clock)
    }
  }

  /** Advances time by the largest forward skew of any clock. For the nodes, that is a jump of all clocks. */
  catchUp(): void {
    if (this.#furthestAheadMs === 0) return
    const fromMs = this.nowMs
    this.#scheduler.skippedMs += this.#furthestAheadMs
    this.#shifts.push({ fromMs, untilMs: this.nowMs + CORRECTION_MS })
    this.#furthestAheadMs = 0
    this.dueSinceMs = this.#scheduler.nowMs
  }
}
