/**
 * Bounds the age of a queue's messages with the monotonic clock. Log timestamps come from past leaders' wall clocks,
 * which may have been wrong.
 */

/** Sampling resolution, as a fraction of the longest tracked age. */
const STEP = 1 / 32

export class MessageAgeTracker {
  readonly #longestMs: number
  /** Samples of the queue's end, ascending: when each was observed, and when the queue was last seen before it grew. */
  readonly #ends: { readonly end: number; readonly atMs: number; readonly afterMs: number }[] = []
  /** The last observation that found no messages beyond `#ends`. */
  #completeMs = -Infinity

  /** Ages above `longestMs` are not tracked precisely. */
  constructor(longestMs: number) {
    this.#longestMs = longestMs
  }

  /** Records the current end of the queue. Must be called periodically. */
  observe(end: number, nowMs: number): void {
    const ends = this.#ends
    const last = ends.at(-1)
    const isDue = last === undefined || nowMs - last.atMs >= this.#longestMs * STEP
    if (isDue && end > (last?.end ?? 0)) ends.push({ end, atMs: nowMs, afterMs: this.#completeMs })
    if (end <= (ends.at(-1)?.end ?? 0)) this.#completeMs = nowMs
    while (ends[1] !== undefined && nowMs - ends[1].atMs > this.#longestMs) ends.shift()
  }

  /** A lower bound on the message's age. */
  ageMs(queueOffset: number, nowMs: number): number {
    const sample = this.#ends.find(({ end }) => queueOffset < end)
    return sample === undefined ? 0 : nowMs - sample.atMs
  }

  /** An upper bound on the message's age; Infinity if it predates the first observation. */
  maxAgeMs(queueOffset: number, nowMs: number): number {
    return nowMs - (this.#ends.find(({ end }) => queueOffset < end)?.afterMs ?? this.#completeMs)
  }
}
