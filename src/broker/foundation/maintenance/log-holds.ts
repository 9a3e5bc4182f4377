/**
 * Collects everything that keeps segments of the log which retention would otherwise delete. Only the leader asks. A
 * source that cannot tell which messages it needs must reject, and then nothing is deleted.
 */
import type { HeldQueue, Hold, HoldQuery } from '../progress/queue-holds.ts'
import type { Span } from '../progress/subscription-matches.ts'
import type { Queue } from '../replication/queue-copier.ts'

/** Messages that must outlive their segment, and are written to the end of the log before it is deleted. */
export interface RewrittenMessages {
  /** Total bytes written by `rewriteBefore`. */
  readonly rewrittenBytes: number
  hasPendingBefore(offset: number): Promise<boolean>
  /** Rewrites as many messages before `offset` as possible. Resolves with the offset of the oldest one that remains. */
  rewriteBefore(offset: number): Promise<number>
  /** An estimate of their size in each topic. */
  sizes?(): Promise<RewrittenSize[]>
}

export interface RewrittenSize {
  readonly topic: string
  readonly reason: 'scheduled' | 'compacted'
  readonly bytes: number
}

/** A feature that needs certain messages to remain readable at their queue offsets. */
export interface HoldSource {
  holds(query: HoldQuery): AsyncIterable<Hold> | Iterable<Hold>
}

/** A *page*: an entry of the log that contains carried messages of one queue. */
export interface CarriedSpan {
  /** The queue offsets of its first and last message. */
  readonly first: number
  readonly last: number
  readonly offset: number
  readonly count: number
  readonly bytes: number
  /** Only if it has batch records: the size of its messages as ordinary records. */
  readonly plainBytes?: number | undefined
  /**
   * The time from which the age of the page is counted. It is that of the segment in which the page's last message was
   * first stored, so carrying a message does not extend its retention.
   */
  readonly agesFromMs: number
}

export interface CarryPlan {
  /** The log before this offset is to be deleted. With 0, pages are only dropped. */
  readonly before: number
  /** The log start when `queues` were selected. */
  readonly logStart: number
  /** The queues with their holds. Carried messages that none of the holds needs are dropped. */
  readonly queues: readonly HeldQueue[]
  readonly reservedMs: number
  /** A page has expired if its `agesFromMs` is before this time. */
  readonly expiredMs: number
  readonly agesFromMs: (offset: number) => number
  /** What the entry that drops these messages records about the unconsumed ones. */
  readonly count: (topic: string, spans: readonly Span[], isExpired: boolean) => Promise<unknown>
}

/** Writes held messages to the end of the log, where they keep their queue offsets, so that their segments can go. */
export interface Carrier {
  /** False below its feature level, and while its table is full. */
  readonly takesMessages: boolean
  readonly writtenBytes: number
  /** The queues that have pages. */
  queues(): Iterable<Queue>
  /** In queue order. */
  pages(queue: Queue): readonly CarriedSpan[]
  /** The queueOffset before which all messages that `held` needs have been carried into pages. */
  carriedTo(held: HeldQueue): number
  /**
   * What `carry` would write, found by reading the messages. It stops reading once that exceeds `maxBytes`. A failure
   * is reported, and gives Infinity.
   */
  measure(plan: CarryPlan, maxBytes: number): Promise<number>
  /** A queue that fails is reported, and keeps holding its segments. */
  carry(plan: CarryPlan): Promise<void>
}

/**
 * Keeps the log start from passing a range until a feature has taken over the messages in that range. This also applies
 * under disk pressure, in which case sends are rejected.
 */
export interface RetentionPin {
  /** Completes "no segment can be deleted: " in the log. */
  readonly reason: string
  /**
   * The pin is asked after the other pins, and only about the part of the log that they release, because its answer is
   * costly and soon out of date.
   */
  readonly isFinalCheck?: boolean
  /** The lowest CommitLog offset that must be kept, or Infinity. `wanted` is the log start that is due. */
  offset(wanted: number): number | Promise<number>
}

/** Holds of one kind are asked in the order in which they were added. */
export class LogHolds implements RewrittenMessages, HoldSource {
  /** Without a carrier, a held message keeps its segment and all later segments. */
  carrier: Carrier | undefined
  readonly #rewritten: RewrittenMessages[] = []
  readonly #sources: HoldSource[] = []
  readonly #pins: RetentionPin[] = []

  addRewritten(messages: RewrittenMessages): void {
    this.#rewritten.push(messages)
  }

  addSource(source: HoldSource): void {
    this.#sources.push(source)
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
    // Stop once some message before `offset` could not be rewritten. That message keeps the segment anyway, so
    // rewriting others would gain nothing.
    for (const messages of this.#rewritten) {
      if (kept >= offset) kept = Math.min(kept, await messages.rewriteBefore(offset))
    }
    return kept
  }

  async rewrittenSizes(): Promise<RewrittenSize[]> {
    return (await Promise.all(this.#rewritten.map(async (messages) => (await messages.sizes?.()) ?? []))).flat()
  }

  async *holds(query: HoldQuery): AsyncGenerator<Hold> {
    for (const source of this.#sources) yield* source.holds(query)
  }

  /** See `RetentionPin.offset`. */
  async lowestPin(wanted: number, withFinalChecks = true): Promise<{ offset: number; reason: string } | undefined> {
    let lowest: { offset: number; reason: string } | undefined
    for (const pin of this.#pins.toSorted(
      (a, b) => Number(a.isFinalCheck ?? false) - Number(b.isFinalCheck ?? false),
    )) {
      if (pin.isFinalCheck === true && !withFinalChecks) break
      const due = pin.isFinalCheck === true ? Math.min(wanted, lowest?.offset ?? Infinity) : wanted
      const offset = await pin.offset(due)
      if (offset < (lowest?.offset ?? Infinity)) lowest = { offset, reason: pin.reason }
    }
    return lowest
  }
}
