/** Checks the history of one queue consumed with ordered POP. All times are simulation times. */

export interface Delivery {
  readonly queueOffset: number
  /** The queue is locked until this time, unless the message is acknowledged first. */
  untilMs: number
  /** When the consumer first sent an ack. */
  ackSentMs: number
  /** When an ack succeeded within the invisible time. */
  ackConfirmedMs: number
}

/** The messages of this queue in one POP response. */
export interface Batch {
  readonly fromMs: number
  readonly requestedMs: number
  readonly respondedMs: number
  readonly deliveries: readonly Delivery[]
}

/** A durably stored message. */
export interface StoredPosition {
  readonly id: string
  readonly queueOffset: number
  readonly ackedMs: number
}

/** Broker timestamps are whole milliseconds. */
const ROUNDING_MS = 1

export class OrderedPopChecker {
  readonly #batches: Batch[] = []
  readonly #positions: StoredPosition[] = []
  readonly #ackSentMs = new Map<number, number>()

  stored(position: StoredPosition): void {
    this.#positions.push(position)
  }

  popped(batch: Batch): void {
    this.#batches.push(batch)
  }

  /** Records that an ack was sent. It may take effect even if the response is lost. */
  acknowledging(deliveries: Delivery, nowMs: number): void {
    deliveries.ackSentMs = Math.min(deliveries.ackSentMs, nowMs)
    const { queueOffset } = deliveries
    this.#ackSentMs.set(queueOffset, Math.min(this.#ackSentMs.get(queueOffset) ?? Infinity, nowMs))
  }

  acknowledged(deliveries: Delivery, nowMs: number): void {
    if (nowMs < deliveries.untilMs) deliveries.ackConfirmedMs = Math.min(deliveries.ackConfirmedMs, nowMs)
  }

  mayBeAcknowledged(queueOffset: number): boolean {
    return this.#ackSentMs.has(queueOffset)
  }

  /** Describes the first violation, if any. Messages deleted by retention (`isExpired`) may be skipped. */
  findViolation(isExpired: (id: string) => boolean): string | undefined {
    const positions = this.#positions.filter(({ id }) => !isExpired(id))
    for (const batch of this.#batches) {
      const offending = this.#findEarlyPop(batch) ?? this.#findSkipped(batch, positions) ?? this.#findRedelivery(batch)
      if (offending !== undefined) return offending
    }
    return undefined
  }

  /** Detects a pop while an earlier message was invisible and unacknowledged. */
  #findEarlyPop({ fromMs, deliveries: [first] }: Batch): string | undefined {
    for (const { deliveries, fromMs: heldMs } of this.#batches) {
      if (heldMs >= fromMs) continue
      const held = deliveries.find(({ untilMs, ackSentMs }) => fromMs + ROUNDING_MS < Math.min(untilMs, ackSentMs))
      if (held === undefined) continue
      return `queueOffset ${first?.queueOffset} was popped at ${fromMs} while ${held.queueOffset} was invisible from ${heldMs} to ${held.untilMs}`
    }
    return undefined
  }

  /** Detects a pop that skipped an earlier unacknowledged message. */
  #findSkipped(
    { requestedMs, respondedMs, deliveries }: Batch,
    positions: readonly StoredPosition[],
  ): string | undefined {
    const first = Math.min(...deliveries.map(({ queueOffset }) => queueOffset))
    const isSkipped = ({ queueOffset, ackedMs }: StoredPosition): boolean =>
      queueOffset < first && ackedMs < requestedMs && (this.#ackSentMs.get(queueOffset) ?? Infinity) > respondedMs
    const offending = positions.find(isSkipped)
    if (offending === undefined) return undefined
    return `queueOffset ${first} was popped at ${respondedMs} before ${offending.queueOffset} was acknowledged`
  }

  #findRedelivery({ requestedMs, deliveries }: Batch): string | undefined {
    for (const { queueOffset } of deliveries) {
      for (const batch of this.#batches) {
        const done = batch.deliveries.find(
          (delivery) => delivery.queueOffset === queueOffset && delivery.ackConfirmedMs < requestedMs,
        )
        if (done !== undefined) {
          return `queueOffset ${queueOffset} was popped after ${requestedMs} although it was acknowledged at ${done.ackConfirmedMs}`
        }
      }
    }
    return undefined
  }
}
