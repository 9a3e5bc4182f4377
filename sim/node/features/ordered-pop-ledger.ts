/** Checks the history of one queue consumed with ordered POP. All times are simulation times. */

export interface Taken {
  readonly queueOffset: number
  /** The queue is locked until this time, unless the message is acknowledged first. */
  untilMs: number
  /** When the consumer first sent an ack. */
  askedDoneMs: number
  /** When an ack succeeded within the invisible time. */
  doneMs: number
}

/** The messages of this queue in one POP response. */
export interface Batch {
  readonly fromMs: number
  readonly askedMs: number
  readonly answeredMs: number
  readonly taken: readonly Taken[]
}

/** A durably stored message. */
export interface Place {
  readonly id: string
  readonly queueOffset: number
  readonly ackedMs: number
}

/** Broker timestamps are whole milliseconds. */
const ROUNDING_MS = 1

export class OrderedPopLedger {
  readonly #batches: Batch[] = []
  readonly #places: Place[] = []
  readonly #asked = new Map<number, number>()

  stored(place: Place): void {
    this.#places.push(place)
  }

  popped(batch: Batch): void {
    this.#batches.push(batch)
  }

  /** Records that an ack was sent. It may take effect even if the response is lost. */
  acknowledging(taken: Taken, nowMs: number): void {
    taken.askedDoneMs = Math.min(taken.askedDoneMs, nowMs)
    const { queueOffset } = taken
    this.#asked.set(queueOffset, Math.min(this.#asked.get(queueOffset) ?? Infinity, nowMs))
  }

  acknowledged(taken: Taken, nowMs: number): void {
    if (nowMs < taken.untilMs) taken.doneMs = Math.min(taken.doneMs, nowMs)
  }

  mayBeDone(queueOffset: number): boolean {
    return this.#asked.has(queueOffset)
  }

  /** Describes the first violation, if any. Messages deleted by retention (`isDropped`) may be skipped. */
  broken(isDropped: (id: string) => boolean): string | undefined {
    const places = this.#places.filter(({ id }) => !isDropped(id))
    for (const batch of this.#batches) {
      const wrong = this.#takenTooEarly(batch) ?? this.#passedOver(batch, places) ?? this.#takenAgain(batch)
      if (wrong !== undefined) return wrong
    }
    return undefined
  }

  /** Detects a pop while an earlier message was invisible and unacknowledged. */
  #takenTooEarly({ fromMs, taken: [first] }: Batch): string | undefined {
    for (const { taken, fromMs: heldMs } of this.#batches) {
      if (heldMs >= fromMs) continue
      const held = taken.find(({ untilMs, askedDoneMs }) => fromMs + ROUNDING_MS < Math.min(untilMs, askedDoneMs))
      if (held === undefined) continue
      return `queueOffset ${first?.queueOffset} was popped at ${fromMs} while ${held.queueOffset} was invisible from ${heldMs} to ${held.untilMs}`
    }
    return undefined
  }

  /** Detects a pop that skipped an earlier unacknowledged message. */
  #passedOver({ askedMs, answeredMs, taken }: Batch, places: readonly Place[]): string | undefined {
    const first = Math.min(...taken.map(({ queueOffset }) => queueOffset))
    const isExpired = ({ queueOffset, ackedMs }: Place): boolean =>
      queueOffset < first && ackedMs < askedMs && (this.#asked.get(queueOffset) ?? Infinity) > answeredMs
    const wrong = places.find(isExpired)
    if (wrong === undefined) return undefined
    return `queueOffset ${first} was popped at ${answeredMs} before ${wrong.queueOffset} was acknowledged`
  }

  #takenAgain({ askedMs, taken }: Batch): string | undefined {
    for (const { queueOffset } of taken) {
      for (const batch of this.#batches) {
        const done = batch.taken.find((one) => one.queueOffset === queueOffset && one.doneMs < askedMs)
        if (done !== undefined)
          return `queueOffset ${queueOffset} was popped after ${askedMs} although it was acknowledged at ${done.doneMs}`
      }
    }
    return undefined
  }
}
