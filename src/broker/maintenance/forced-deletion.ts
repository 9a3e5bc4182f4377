/**
 * How far old segments are deleted by force, expired or not, as their disk is nearly full. Messages in them that wait for a
 * time of their own are stored again first, at the end of the log. If the log holds little else, all of it would be written
 * again and again, and the disk would stay as full.
 * So the log is gone through in rounds, each up to where the log ended when it began. After a round that stored most of the
 * log again, the next one waits until there is more to gain: as much of other messages as the disk has room left.
 */
export interface LogNow {
  /** Of the log, in order; the last one grows. */
  readonly segments: readonly { readonly startOffset: number; readonly endOffset: number }[]
  /** Bytes of messages that were stored again so far. */
  readonly storedAgain: number
  /** Of the log's disk. */
  readonly freeBytes: number
}

export class ForcedDeletion {
  /** Where the log ended when the round began. */
  #end = 0
  /** What had been stored again by then. */
  #storedAgain = 0

  /** Offset of the log: segments that end there or before may be deleted. */
  until({ segments, storedAgain, freeBytes }: LogNow): number {
    const first = segments[0]
    const last = segments.at(-1)
    if (first === undefined || last === undefined || first.endOffset <= this.#end) return this.#end
    // The round is over: the log holds what was stored again in it, and what else came since.
    const waiting = storedAgain - this.#storedAgain
    const others = last.endOffset - first.startOffset - waiting
    if (waiting > others && others < freeBytes) return this.#end
    this.#end = last.endOffset
    this.#storedAgain = storedAgain
    return this.#end
  }
}
