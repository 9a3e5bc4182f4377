/**
 * Tells a slow disk from a machine that is short of CPU time, where every flush takes long. A sampled flush gets a head
 * start on a probe, which waits for the same event loop and thread pool but not for the disk. The disk is slow if the
 * probe nearly always ends first.
 */
import { type Clock, sleep } from '../../lib/clock.ts'

export const SLOW_FLUSH_MS = 1
/** A sample costs a timer and a probe, which a busy machine with a fast disk should seldom pay. */
const SAMPLE_PERIOD_MS = { usual: 20, whileFast: 200 }
/** A flush wakes more threads than a probe, so on a busy machine it loses some races by chance. */
const SCORE = { slow: 1, fast: -3, enough: 10, max: 24 }

export interface DiskSpeedDeps {
  readonly clock: Clock
  readonly probe: () => Promise<unknown>
}

export class DiskSpeed {
  readonly #deps: DiskSpeedDeps
  #score = 0
  #isSlow = false
  #nextSampleMs = 0

  constructor(deps: DiskSpeedDeps) {
    this.#deps = deps
  }

  get isSlow(): boolean {
    return this.#isSlow
  }

  /** Samples a flush that has just been started, unless another sample is recent. */
  observe(hasEnded: () => boolean): void {
    if (this.#deps.clock.monotonicMs() >= this.#nextSampleMs) void this.#race(hasEnded)
  }

  async #race(hasEnded: () => boolean): Promise<void> {
    const { clock, probe } = this.#deps
    this.#nextSampleMs = Infinity
    const startMs = clock.monotonicMs()
    // Timers count whole milliseconds, so one can fire early.
    while (!hasEnded() && clock.monotonicMs() < startMs + SLOW_FLUSH_MS) await sleep(clock, SLOW_FLUSH_MS)
    // A probe that fails has taken the same path.
    if (!hasEnded()) await probe().catch(() => undefined)
    this.#score = Math.max(0, Math.min(SCORE.max, this.#score + (hasEnded() ? SCORE.fast : SCORE.slow)))
    this.#isSlow = this.#score >= (this.#isSlow ? 1 : SCORE.enough)
    this.#nextSampleMs = startMs + (this.#score === 0 ? SAMPLE_PERIOD_MS.whileFast : SAMPLE_PERIOD_MS.usual)
  }
}
