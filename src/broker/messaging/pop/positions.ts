/**
 * On the leader: where a group will stand in a queue once its proposed pops and acknowledgements are applied. The next
 * pop reads from there, and need not wait for their commit. This is only a forecast. A pop is applied only if the group
 * has the offset that it expects, so after a wrong forecast it is rejected, and delivers nothing.
 */
import { assert } from '../../../lib/assert.ts'
import type { ConsumeServices } from '../consume/services.ts'
import type { AcksInFlight } from './acks-in-flight.ts'
import type { PoppedBatches } from './popped-batches.ts'
import { keyOf } from './ordered-pops.ts'
import { type PopQueue, queueKey } from './pop-queue.ts'

/** What the services of POP have in common. */
export interface PopBase extends ConsumeServices {
  readonly poppedBatches: PoppedBatches
  readonly acks: AcksInFlight
}

/** An unordered pop of one queue. */
export interface Advance {
  readonly from: number | undefined
  readonly next: number
  readonly offsets: readonly number[]
}

/** Bounds the cost of a forecast, and the pops that one rejection takes with it. */
const ADVANCES_MAX = 16
const NO_ADVANCES: readonly Advance[] = []

/** The key of an ordered pop in `AcksInFlight`. */
export const orderedAckKey = (queue: PopQueue, popTimeMs: number): string => `${keyOf(queue)}@${popTimeMs}`

export class PopPositions {
  readonly #deps: PopBase
  /** By `queueKey`, in the order of their proposal. */
  readonly #advances = new Map<string, readonly Advance[]>()

  constructor(deps: PopBase) {
    this.#deps = deps
  }

  /** The group's offset. Like a replica, it skips a pop that expects another one. */
  offsetOf(queue: PopQueue): number | undefined {
    let offset = this.#afterAcks(queue) ?? this.#deps.offsets.get(queue.topic, queue.group, queue.queueId)
    for (const { from, next } of this.#advancesOf(queue)) if (from === offset) offset = next
    return offset
  }

  /** Whether every message of the queue's ordered pop has an acknowledgement, and some are not applied yet. */
  isUnblocking(queue: PopQueue): boolean {
    return this.#afterAcks(queue) !== undefined
  }

  /** Whether the queue has `inFlightMax` unacknowledged messages, or may have no further pop proposed. */
  isFull(queue: PopQueue, inFlightMax: number): boolean {
    const advances = this.#advancesOf(queue)
    let inFlight = this.#deps.poppedBatches.inFlight(queue)
    for (const { offsets } of advances) inFlight += offsets.length
    return inFlight >= inFlightMax || advances.length >= ADVANCES_MAX
  }

  /** Counts a pop as proposed until the returned function is called. */
  advance(queue: PopQueue, advance: Advance): () => void {
    const key = queueKey(queue)
    this.#advances.set(key, [...this.#advancesOf(queue), advance])
    return () => {
      const all = this.#advancesOf(queue)
      const others = all.filter((other) => other !== advance)
      assert(others.length === all.length - 1, 'a proposed pop must end exactly once')
      if (others.length === 0) this.#advances.delete(key)
      else this.#advances.set(key, others)
    }
  }

  #advancesOf(queue: PopQueue): readonly Advance[] {
    return (this.#advances.size === 0 ? undefined : this.#advances.get(queueKey(queue))) ?? NO_ADVANCES
  }

  #afterAcks(queue: PopQueue): number | undefined {
    const { poppedBatches, acks } = this.#deps
    const flight = poppedBatches.ordered.flightOf(queue)
    if (flight === undefined) return undefined
    const key = orderedAckKey(queue, flight.popTimeMs)
    return flight.offsets.every((offset, at) => flight.acked[at] === true || acks.has(key, offset))
      ? flight.end
      : undefined
  }
}
