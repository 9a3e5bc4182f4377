interface Commit {
  readonly offset: number
  /** Commits that were in flight when it started. */
  readonly concurrent: ReadonlySet<number>
}

/**
 * Tracks the valid final values of a consumer offset under increasing, possibly concurrent commits: the highest
 * acknowledged value, any higher value, or a value that was in flight when the highest one started. Concurrent commits
 * may apply in either order, and a commit whose response was lost is concurrent with all later ones.
 */
export class CommittedOffsets {
  /** Commits that are not yet acknowledged. */
  readonly #inFlight = new Set<number>()
  readonly #acknowledged: Commit[] = []

  /** Records the start of a commit; `offset` must exceed all earlier ones. Call the result on acknowledgement. */
  begin(offset: number): () => void {
    const concurrent = new Set(this.#inFlight)
    this.#inFlight.add(offset)
    return () => {
      this.#inFlight.delete(offset)
      this.#acknowledged.push({ offset, concurrent })
    }
  }

  /**
   * Returns the acknowledged offset that was lost if the final value is `offset`, or undefined if `offset` is valid.
   *
   * @param mayBeUndone whether a declared loss covers the commit of an offset.
   */
  lostOffset(offset: number, mayBeUndone: (offset: number) => boolean = () => false): number | undefined {
    const [highest] = this.#acknowledged.filter((one) => !mayBeUndone(one.offset)).sort((a, b) => b.offset - a.offset)
    return highest === undefined || offset >= highest.offset || highest.concurrent.has(offset)
      ? undefined
      : highest.offset
  }
}
