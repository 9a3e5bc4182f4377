/**
 * Admission control for the log, based on expected wait time rather than size (docs/internals/decisions/0008). A log
 * that keeps up admits everything. Once an entry stays unresolved for longer than `LOG_MS`, the log is *backlogged*:
 *
 *     ahead of a new request:  | queue: waitMs / 4 of throughput | log: LOG_MS of throughput | disk, followers
 *     rejected on arrival:     requests that would exceed these limits
 *     rejected in the queue:   requests that still wait longer than waitMs / 4, as the log drains in bursts
 *
 * Admitted requests are thus stored well within the client timeout, and the others fail fast. A log that accepts
 * nothing for a while despite a queue is also backlogged, because a slow flush can only be measured when it ends. The
 * state lasts until the backlog has stayed short for a while, since a queue that empties between two flushes does not
 * mean that the overload is over.
 *
 * One *large* request can occupy the log for longer than these limits without any overload. The requests behind it are
 * therefore *exempt* from them, up to a fixed size, so that the sender who causes a backlog is the one who is rejected.
 *
 * On a node that is short of CPU, every step of a request waits for a slow turn of the event loop. A shorter log would not help, and
 * would only make batches smaller, so the limits grow with the lateness of the periodic check.
 *
 * Callers pass in byte counts and monotonic times in milliseconds.
 */
import { assert } from '../../../lib/assert.ts'

/** Limit on unresolved entries, as drain time. Covers several flushes and round trips, well below a client timeout. */
const LOG_MS = 300
/** The minimum limit in bytes for a log that keeps up, whose real capacity is unknown. */
const INITIAL_WINDOW_BYTES = 2 * 1024 * 1024
/** Admitted however slow the log is, because an empty log cannot be measured. */
const MIN_BYTES = 64 * 1024
/** Larger requests do not share an entry, and the log cannot interleave others with them. */
const LARGE_BYTES = 512 * 1024
/** The rate at which a backlogged log is fed, relative to its drain rate. */
const PACE = 1.25
/**
 * Fractions of `waitMs`: the queue timeout while backlogged, and how long the log may stall before it counts as such.
 */
const BACKLOGGED_FRACTION = 1 / 4
const STALL_FRACTION = 3 / 8
/** The log stops being backlogged once its backlog has been small enough to drain in `SHORT_MS` for `RECOVERY_MS`. */
const SHORT_MS = LOG_MS / 4
const RECOVERY_MS = 1_000
/** A gap this long between checks means that the process was paused. */
const PROCESS_PAUSE_MS = 1_000
/** Interval between timeout checks of pending proposals. */
export const SWEEP_PERIOD_MS = 20
/** A busy node with enough CPU has shorter gaps between checks. */
const PUNCTUAL_MS = 3 * SWEEP_PERIOD_MS
/** The weight of the latest gap in the average lateness. */
const LATENESS_WEIGHT = 1 / 4
/** The slow turns that an entry needs, on the leader and on a follower. With `LOG_MS`, their limit stays well below a client timeout. */
const LOG_TURNS = 4
const LATENESS_MAX_MS = 200

/** The part of a request's `bytes` that counts as large: all or nothing. */
export const largeBytesOf = (bytes: number): number => (bytes > LARGE_BYTES ? bytes : 0)

export class LogBacklog {
  readonly #options: { readonly queueWaitMs: number }
  readonly #rate = new DrainRate()
  #queuedBytes = 0
  #loggedBytes = 0
  /** The part of the queued and logged bytes that belongs to large requests. */
  #largeBytes = 0
  #largeDrainedMs = -Infinity
  #isBacklogged = false
  /** Whether the latest sign of a backlog was a wait that a large request took part in. */
  #isCausedByLarge = false
  #shortSinceMs: number | undefined
  /** When bytes last left the backlog. If the backlog is empty, the start of the idle period. */
  #emptySinceMs = 0
  /** The pacing budget as of `#pacedMs`. It is capped by the window, so unused budget does not accumulate. */
  #paceBytes = 0
  #pacedMs = 0
  /** When the log last accepted bytes, or when the queue became non-empty. */
  #progressAtMs = 0
  #checkedAtMs = 0
  #latenessMs = 0
  /** When measurement was last restarted. */
  #restartMs = 0

  /** `queueWaitMs` is the maximum time in the queue, or Infinity for no limit. It may change at run time. */
  constructor(options: { readonly queueWaitMs: number }) {
    this.#options = options
  }

  get #waitMs(): number {
    return this.#options.queueWaitMs
  }

  get #logMs(): number {
    return LOG_MS + LOG_TURNS * this.#latenessMs
  }

  /** Unresolved bytes in the queue and in the log. */
  get bytes(): number {
    return this.#queuedBytes + this.#loggedBytes
  }

  get isLogEmpty(): boolean {
    return this.#loggedBytes === 0
  }

  get isBacklogged(): boolean {
    return this.#isBacklogged
  }

  /** The time that a request may spend in the queue instead of the log, if the log is kept short. */
  get spareMs(): number {
    return this.#isBacklogged ? 0 : LOG_MS
  }

  /** The current queue timeout. */
  get queueTimeoutMs(): number {
    return (this.#isBacklogged ? this.#waitMs * BACKLOGGED_FRACTION : this.#waitMs) + 2 * this.#latenessMs
  }

  /**
   * Whether a request that arrives now is admitted and appended regardless of `capacity` and `queueTimeoutMs`. That
   * holds for one large request at a time, and for a window of the small ones that it delays.
   */
  isExempt(bytes: number): boolean {
    if (bytes > LARGE_BYTES) {
      // A slow flush marks the log as backlogged even if only a few small requests wait for it.
      const isOverloaded = this.#isBacklogged && !this.#isCausedByLarge && this.bytes > MIN_BYTES / 2
      return this.#largeBytes === 0 && !isOverloaded
    }
    const isDelayed = this.#largeBytes > 0 || (this.#isBacklogged && this.#isCausedByLarge)
    return isDelayed && this.bytes - this.#largeBytes + bytes <= INITIAL_WINDOW_BYTES
  }

  /** Whether `bytes` arriving now are expected to be stored in time. */
  admits(bytes: number, nowMs: number): boolean {
    if (!this.#isBacklogged || this.bytes === 0 || this.#waitMs === Infinity || this.isExempt(bytes)) return true
    return this.bytes + bytes <= this.limitBytes(nowMs)
  }

  /** The unresolved bytes that a backlogged log can store in time. */
  limitBytes(nowMs: number): number {
    return this.#drainableIn(this.#logMs + this.queueTimeoutMs, nowMs)
  }

  /**
   * The number of bytes that may be appended now. A backlogged log is fed only slightly faster than it drains, because
   * one large batch would share a single long flush and stall the queue.
   */
  capacity(nowMs: number): number {
    const window = this.#drainableIn(this.#logMs, nowMs) - this.#loggedBytes
    if (!this.#isBacklogged) return Math.max(window, INITIAL_WINDOW_BYTES - this.#loggedBytes)
    const paced = this.#paceBytes + (this.#rate.perMs(nowMs) ?? 0) * (nowMs - this.#pacedMs) * PACE
    this.#paceBytes = this.#loggedBytes === 0 ? window : Math.min(window, paced)
    this.#pacedMs = nowMs
    return this.#paceBytes
  }

  /** Records one request. */
  queued(bytes: number, nowMs: number): void {
    if (this.bytes === 0) this.#resume(nowMs)
    if (this.#queuedBytes === 0) this.#progressAtMs = nowMs
    this.#queuedBytes += bytes
    this.#largeBytes += largeBytesOf(bytes)
  }

  /** Records one request that left the queue without being appended. */
  withdrawn(bytes: number, nowMs: number): void {
    this.#dequeued(bytes, nowMs)
    this.#largeBytes -= largeBytesOf(bytes)
  }

  /** Records bytes that moved from the queue to the log. */
  logged(bytes: number, nowMs: number): void {
    this.#dequeued(bytes, nowMs)
    this.#progressAtMs = nowMs
    this.#loggedBytes += bytes
    this.#paceBytes = Math.max(0, this.#paceBytes - bytes)
  }

  /** Records bytes that were resolved after being in the log since `sinceMs`, `largeBytes` of them in large requests. */
  drained(bytes: number, sinceMs: number, nowMs: number, largeBytes = 0): void {
    this.#largeBytes -= largeBytes
    if (largeBytes > 0) this.#largeDrainedMs = nowMs
    this.#loggedBytes -= bytes
    assert(this.#loggedBytes >= 0, 'drained more bytes than were appended')
    this.#emptySinceMs = nowMs
    this.#rate.drained(bytes, nowMs)
    this.waited(sinceMs, nowMs)
    this.#checkRecovery(nowMs)
  }

  /** Records that an entry has been unresolved since `sinceMs`. */
  waited(sinceMs: number, nowMs: number): void {
    if (nowMs - Math.max(sinceMs, this.#restartMs) > this.#logMs) this.#markBacklogged(sinceMs)
  }

  /** Periodic check of whether the log is accepting queued bytes. */
  check(nowMs: number): void {
    const gapMs = nowMs - this.#checkedAtMs
    if (gapMs > PROCESS_PAUSE_MS) this.restart(nowMs)
    else {
      const latenessMs = this.#latenessMs + LATENESS_WEIGHT * (Math.max(0, gapMs - PUNCTUAL_MS) - this.#latenessMs)
      this.#latenessMs = Math.min(latenessMs, LATENESS_MAX_MS)
    }
    this.#checkedAtMs = nowMs
    if (this.#queuedBytes > 0 && nowMs - this.#progressAtMs >= this.#waitMs * STALL_FRACTION + this.#latenessMs)
      this.#markBacklogged(this.#progressAtMs)
  }

  /** Discards the measurements after a pause or leadership change, because they no longer predict throughput. */
  restart(nowMs: number): void {
    this.#isBacklogged = false
    this.#shortSinceMs = undefined
    this.#progressAtMs = nowMs
    this.#checkedAtMs = nowMs
    this.#restartMs = nowMs
    this.#rate.begin(nowMs)
  }

  #dequeued(bytes: number, nowMs: number): void {
    this.#queuedBytes -= bytes
    assert(this.#queuedBytes >= 0, 'withdrew more bytes than were queued')
    this.#emptySinceMs = nowMs
  }

  /** `sinceMs` is the start of the wait that shows the backlog. */
  #markBacklogged(sinceMs: number): void {
    this.#isCausedByLarge = this.#largeBytes > 0 || sinceMs <= this.#largeDrainedMs
    this.#isBacklogged = true
    this.#shortSinceMs = undefined
  }

  /** Called when the backlog becomes non-empty. */
  #resume(nowMs: number): void {
    const idleMs = nowMs - this.#emptySinceMs
    if (this.#isBacklogged && idleMs < RECOVERY_MS) this.#rate.skip(idleMs)
    else this.restart(nowMs)
  }

  #checkRecovery(nowMs: number): void {
    if (!this.#isBacklogged) return
    if (this.bytes > this.#drainableIn(SHORT_MS, nowMs)) this.#shortSinceMs = undefined
    else this.#shortSinceMs ??= nowMs
    if (this.#shortSinceMs === undefined || nowMs - this.#shortSinceMs < RECOVERY_MS) return
    this.#isBacklogged = false
    this.#shortSinceMs = undefined
  }

  #drainableIn(ms: number, nowMs: number): number {
    return Math.max(MIN_BYTES, (this.#rate.perMs(nowMs) ?? 0) * ms)
  }
}

/** Long enough to span several bursts, and short enough to track changes in disk speed. */
const SPAN_MS = 500
/** Marks closer together than this belong to one burst. */
const BURST_MS = 5

interface Mark {
  atMs: number
  /** Total bytes drained up to and including this burst. */
  totalBytes: number
}

/**
 * Measures the log's throughput over the last half second in which it had a backlog. Bytes drain in bursts, because one
 * flush completes everything before it, so time is measured between bursts and never within one.
 */
export class DrainRate {
  #marks: Mark[] = []
  #totalBytes = 0

  /** Discards all measurements and starts a new backlog period. */
  begin(nowMs: number): void {
    this.#marks = [{ atMs: nowMs, totalBytes: this.#totalBytes }]
  }

  /** Excludes the last `idleMs`, during which there was no backlog. */
  skip(idleMs: number): void {
    for (const mark of this.#marks) mark.atMs += idleMs
  }

  drained(bytes: number, nowMs: number): void {
    this.#totalBytes += bytes
    const last = this.#marks.at(-1)
    // Bytes that drain right at the start were not waited for, so they do not count toward the rate.
    if (last !== undefined && nowMs - last.atMs < BURST_MS) last.totalBytes = this.#totalBytes
    else this.#marks.push({ atMs: nowMs, totalBytes: this.#totalBytes })
    while (this.#marks.length > 2 && (this.#marks[1]?.atMs ?? nowMs) <= nowMs - SPAN_MS) this.#marks.shift()
  }

  /**
   * Bytes per millisecond, or undefined before the first burst. A gap longer than the measured span lowers the rate.
   */
  perMs(nowMs: number): number | undefined {
    const first = this.#marks[0]
    const last = this.#marks.at(-1)
    if (first === undefined || last === undefined || last === first) return undefined
    const spanMs = last.atMs - first.atMs
    const gapMs = nowMs - last.atMs
    return (last.totalBytes - first.totalBytes) / (gapMs > spanMs ? spanMs + gapMs : spanMs)
  }
}
