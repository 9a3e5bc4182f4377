/**
 * Bounds on how long messages of a queue have been here, by the monotonic clock. What the log says of that is by the wall clocks of
 * those who led, which may have been wrong.
 */

/** A message counts as come so much of the longest time later, at most. */
const STEP = 1 / 32

export class MessageAgeTracker {
  readonly #longestMs: number
  /** Ends of the queue as it grew, ascending, when they were seen, and the last look before the queue grew towards them. */
  readonly #ends: { readonly end: number; readonly atMs: number; readonly afterMs: number }[] = []
  /** The last look that found nothing beyond `#ends`. */
  #completeMs = -Infinity

  /** `longestMs`: who waited longer is told no more than that. */
  constructor(longestMs: number) {
    this.#longestMs = longestMs
  }

  /** The queue ends at `end` now. Asked every now and then. */
  look(end: number, nowMs: number): void {
    const ends = this.#ends
    const last = ends.at(-1)
    const isDue = last === undefined || nowMs - last.atMs >= this.#longestMs * STEP
    if (isDue && end > (last?.end ?? 0)) ends.push({ end, atMs: nowMs, afterMs: this.#completeMs })
    if (end <= (ends.at(-1)?.end ?? 0)) this.#completeMs = nowMs
    while (ends[1] !== undefined && nowMs - ends[1].atMs > this.#longestMs) ends.shift()
  }

  /** The message has been here for at least this long. */
  ageMs(queueOffset: number, nowMs: number): number {
    const seen = this.#ends.find(({ end }) => queueOffset < end)
    return seen === undefined ? 0 : nowMs - seen.atMs
  }

  /** The message has been here for at most this long; Infinity if it was there at the first look. */
  maxAgeMs(queueOffset: number, nowMs: number): number {
    return nowMs - (this.#ends.find(({ end }) => queueOffset < end)?.afterMs ?? this.#completeMs)
  }
}
