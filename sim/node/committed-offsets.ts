/**
 * Tracks the valid final values of a consumer offset under increasing, possibly concurrent commits: the highest
 * acknowledged value, any higher value, or a value that was in flight when the highest one started. Concurrent commits
 * may apply in either order, and a commit whose response was lost is concurrent with all later ones.
 */
export class CommittedOffsets {
  /** Commits that are not yet acknowledged. */
  readonly #inFlight = new Set<number>()
  #highest = -1
  /** Commits that were in flight when the highest acknowledged commit started. */
  #concurrentWithHighest: ReadonlySet<number> = new Set()

  /** Records the start of a commit; `offset` must exceed all earlier ones. Call the result on acknowledgement. */
  begin(offset: number): () => void {
    const concurrent = new Set(this.#inFlight)
    this.#inFlight.add(offset)
    return () => {
      this.#inFlight.delete(offset)
      if (offset < this.#highest) return
      this.#highest = offset
      this.#concurrentWithHighest = concurrent
    }
  }

  /**
   * Returns the acknowledged offset that was lost if the final value is `offset`, or undefined if `offset` is valid.
   */
  lostOffset(offset: number): number | undefined {
    return offset >= this.#highest || this.#concurrentWithHighest.has(offset) ? undefined : this.#highest
  }
}
