/**
 * Measures the log's throughput over the last half second in which it had a backlog. Bytes drain in bursts, because one
 * flush completes everything before it, so time is measured between bursts and never within one.
 */

/** Long enough to span several bursts, and short enough to track changes in disk speed. */
const SPAN_MS = 500
/** Marks closer together than this belong to one burst. */
const LUMP_MS = 5

interface Mark {
  atMs: number
  /** Total bytes drained up to and including this burst. */
  totalBytes: number
}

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
    if (last !== undefined && nowMs - last.atMs < LUMP_MS) last.totalBytes = this.#totalBytes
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
    const silenceMs = nowMs - last.atMs
    return (last.totalBytes - first.totalBytes) / (silenceMs > spanMs ? spanMs + silenceMs : spanMs)
  }
}
