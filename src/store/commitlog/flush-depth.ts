/**
 * Chooses how many flushes may be in flight, from what the disk shows. Overlapping saves a write the wait for the flush
 * before its own. That is worth its CPU time only if flushes are slow, and only if the disk really overlaps them.
 *
 *     one at a time --- many slow flushes in a row, on a slow disk (`DiskSpeed`) ---> overlapping
 *           ^                                                                              |
 *           '--- a fast flush or disk, or overlapped flushes that end no sooner -----------'
 *                than if they had waited
 */
import type { Clock } from '../../lib/clock.ts'
import { MAX_FLUSHES } from '../journal/journal.ts'
import { DiskSpeed, type DiskSpeedDeps, SLOW_FLUSH_MS } from './disk-speed.ts'

/** A larger flush is slow on any disk. */
const SMALL_BYTES = 256 * 1024
/** A short stall is not worth a journal. A failed trial extends the time. */
const STREAK = { flushes: 16, minMs: 500, factor: 4, maxMs: 60_000 }
const UNSPACED = 2
const TRIAL_FLUSHES = 32
/** On a disk that overlaps freely, nearly all gain, unless the machine is busy. */
const MIN_GAINS = TRIAL_FLUSHES / 4
/** A busy event loop sees flushes end together too, so each good trial excuses a later bad one, up to this many. */
const MAX_CREDIT = 16

interface Flush {
  endMs: number
}

export class FlushDepth {
  readonly #clock: Clock
  readonly #speed: DiskSpeed
  /** Oldest first. */
  readonly #inFlight: Flush[] = []
  #requiredMs = STREAK.minMs
  #streak = 0
  #streakStartMs = 0
  #isOverlapping = false
  #fastestMs = Infinity
  #overlapped = 0
  #gains = 0
  #credit = 0

  constructor(deps: DiskSpeedDeps) {
    this.#clock = deps.clock
    this.#speed = new DiskSpeed(deps)
  }

  get limit(): number {
    return this.#isOverlapping ? MAX_FLUSHES : 1
  }

  /**
   * How long to wait after starting a flush. Otherwise the first writes of a burst would take a flush each, and the
   * rest would wait as long as without overlapping.
   */
  get spacingMs(): number {
    return this.#isOverlapping && this.#inFlight.length >= UNSPACED ? this.#fastestMs / (MAX_FLUSHES - UNSPACED) : 0
  }

  /** Read `startMs` before starting `work`, whose thread may take the CPU away at once. */
  async measured(bytes: number, startMs: number, work: Promise<void>): Promise<void> {
    const previous = this.#inFlight.at(-1)
    const flush = { endMs: Infinity }
    this.#inFlight.push(flush)
    if (this.#streak > 0 && bytes <= SMALL_BYTES) this.#speed.observe(() => flush.endMs < Infinity)
    try {
      await work
    } finally {
      flush.endMs = this.#clock.monotonicMs()
      this.#inFlight.splice(this.#inFlight.indexOf(flush), 1)
    }
    if (this.#isOverlapping && !this.#speed.isSlow) this.#measureAgain()
    if (previous !== undefined) this.#endedOverlapped(flush.endMs - previous.endMs)
    else if (bytes <= SMALL_BYTES) this.#endedAlone(startMs, flush.endMs)
  }

  #endedAlone(startMs: number, endMs: number): void {
    if (endMs - startMs < SLOW_FLUSH_MS) return this.#measureAgain()
    if (this.#streak++ === 0) this.#streakStartMs = startMs
    this.#fastestMs = Math.min(this.#fastestMs, endMs - startMs)
    const isLasting = this.#streak >= STREAK.flushes && endMs - this.#streakStartMs >= this.#requiredMs
    this.#isOverlapping ||= isLasting && this.#speed.isSlow
  }

  /** On a disk that does not overlap, a flush ends together with the previous one, or a whole flush after it. */
  #endedOverlapped(afterPreviousMs: number): void {
    if (!this.#isOverlapping) return
    const share = afterPreviousMs / this.#fastestMs
    if (share > 0.1 && share < 0.8) this.#gains++
    if (++this.#overlapped < TRIAL_FLUSHES) return
    const isUseful = this.#gains >= MIN_GAINS
    this.#overlapped = 0
    this.#gains = 0
    if (isUseful) {
      this.#requiredMs = STREAK.minMs
      this.#credit = Math.min(this.#credit + 1, MAX_CREDIT)
    } else if (this.#credit > 0) {
      this.#credit--
    } else {
      this.#requiredMs = Math.min(this.#requiredMs * STREAK.factor, STREAK.maxMs)
      this.#measureAgain()
    }
  }

  #measureAgain(): void {
    this.#isOverlapping = false
    this.#streak = 0
    this.#fastestMs = Infinity
  }
}
