/**
 * What keeps segments of the log that retention would otherwise delete. Only the leader asks. A hold that cannot tell what it needs
 * must reject, and nothing is deleted then.
 */

/** Messages that must outlive their segment, and are written to the end of the log before it is deleted. */
export interface RewrittenMessages {
  /** Total bytes written by `rewriteBefore`. */
  readonly rewrittenBytes: number
  hasPendingBefore(offset: number): Promise<boolean>
  /** Rewrites as many messages before `offset` as possible. Resolves with the offset of the oldest one that remains. */
  rewriteBefore(offset: number): Promise<number>
}

/** Messages that are being delivered, and cannot be rewritten. */
export interface MessagesInFlight {
  /** The offset of the oldest one, or Infinity. `needsSpace`: a disk is filling up. */
  pinnedOffset(needsSpace: boolean): Promise<number>
}

/** Holds back the log start until a feature has taken over a range, also under disk pressure. Sends are then rejected. */
export interface RetentionPin {
  /** Completes "no segment can be deleted: " in the log. */
  readonly reason: string
  /** Asked after the other pins, and only about what they release, because its answer is costly and soon out of date. */
  readonly isFinalCheck?: boolean
  /**
   * The lowest CommitLog offset that must be kept, or Infinity. `wanted` is the log start that is due. `expendable` is the end of the
   * expired segments if a disk is nearly full, and otherwise 0.
   */
  offset(wanted: number, expendable: number): number | Promise<number>
}

/** Holds of one kind are asked in the order in which they were added. */
export class LogHolds implements RewrittenMessages, MessagesInFlight {
  readonly #rewritten: RewrittenMessages[] = []
  readonly #inFlight: MessagesInFlight[] = []
  readonly #pins: RetentionPin[] = []

  addRewritten(messages: RewrittenMessages): void {
    this.#rewritten.push(messages)
  }

  addInFlight(messages: MessagesInFlight): void {
    this.#inFlight.push(messages)
  }

  addPin(pin: RetentionPin): void {
    this.#pins.push(pin)
  }

  get rewrittenBytes(): number {
    return this.#rewritten.reduce((bytes, { rewrittenBytes }) => bytes + rewrittenBytes, 0)
  }

  async hasPendingBefore(offset: number): Promise<boolean> {
    for (const messages of this.#rewritten) if (await messages.hasPendingBefore(offset)) return true
    return false
  }

  async rewriteBefore(offset: number): Promise<number> {
    let kept = Infinity
    // Rewriting gains nothing while other messages pin the segment.
    for (const messages of this.#rewritten)
      if (kept >= offset) kept = Math.min(kept, await messages.rewriteBefore(offset))
    return kept
  }

  async pinnedOffset(needsSpace: boolean): Promise<number> {
    let lowest = Infinity
    for (const messages of this.#inFlight) lowest = Math.min(lowest, await messages.pinnedOffset(needsSpace))
    return lowest
  }

  /** See `RetentionPin.offset`. */
  async lowestPin(wanted: number, expendable: number): Promise<{ offset: number; reason: string } | undefined> {
    let lowest: { offset: number; reason: string } | undefined
    for (const pin of this.#pins.toSorted(
      (a, b) => Number(a.isFinalCheck ?? false) - Number(b.isFinalCheck ?? false),
    )) {
      const due = pin.isFinalCheck === true ? Math.min(wanted, lowest?.offset ?? Infinity) : wanted
      const offset = await pin.offset(due, expendable)
      if (offset < (lowest?.offset ?? Infinity)) lowest = { offset, reason: pin.reason }
    }
    return lowest
  }
}
