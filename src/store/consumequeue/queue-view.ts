/**
 * A queue as its readers see it at one moment. Queue offsets have gaps (docs/concepts/positions.md), so the difference
 * of two is not a number of messages. Features count and step through a view instead, and a lint rule keeps them from
 * subtracting.
 *
 * Stock tools subtract anyway. For them, a message before a gap also has an *alias*, which is counted back from the
 * end of the gap, so that the queue looks dense:
 *
 *     queue offset   88       89       (gap)  3000000  3000001
 *     alias          2999998  2999999
 */
import { GAP_STEP } from '../../domain/queue-gaps.ts'
import { Numbering } from './numbering.ts'

export interface QueueBounds {
  readonly min: number
  /** Exclusive. */
  readonly max: number
}

/** At most how many messages of `[from, to)` a provider serves, and the queue offset at which its part ends. */
type CountOlder = (from: number, to: number) => { readonly kept: number; readonly end: number }

export class QueueView implements QueueBounds {
  /** The queue's floor, or the oldest message that the log or a provider has, whichever is higher. */
  readonly min: number
  readonly max: number
  /** Which offsets the queue has skipped. Before the log start, it serves only for counts, and may lack some. */
  readonly numbering: Numbering
  readonly #countOlder: CountOlder | undefined

  constructor(min: number, max: number, numbering = Numbering.PLAIN, countOlder?: CountOlder) {
    this.min = min
    this.max = max
    this.numbering = numbering
    this.#countOlder = countOlder
  }

  /** The number of messages that a reader gets between two positions. For those of a provider, it is an upper bound. */
  count(from = 0, to = Infinity): number {
    return this.countWithHidden(Math.max(from, this.min), Math.min(to, this.max))
  }

  /** Like `count`, but includes the messages that a floor hides. */
  countWithHidden(from: number, to: number): number {
    if (from >= to) return 0
    const { kept, end } = this.#countOlder?.(from, to) ?? { kept: 0, end: from }
    return Math.min(kept, this.distance(from, end)) + this.distance(end, to)
  }

  /**
   * The number of messages that were appended between two positions, including those that are deleted or compacted
   * away. Unlike `count`, it asks no provider.
   */
  distance(from: number, to = this.max): number {
    return this.numbering.count(from, to)
  }

  /** The position `count` messages after `from`, or before it if `count` is negative. It may be out of bounds. */
  advance(from: number, count: number): number {
    return this.numbering.queueOffsetOf(this.numbering.ordinalOf(from) + count)
  }

  /** `queueOffset`, or the end of the gap that it lies in. */
  afterGap(queueOffset: number): number {
    return this.numbering.afterGap(queueOffset)
  }

  /**
   * The lowest position from which a reader misses nothing: `min`, or the start of the gap before it. A queue that was
   * moved or restarted at a base does not know where that gap starts.
   */
  get lowest(): number {
    const start = Math.max(0, this.advance(this.min, -1) + 1)
    return start === this.min && start % GAP_STEP === 0 ? 0 : start
  }

  /**
   * The position that is `distance(position)` before `max`, and means the same. If a gap is too short for that, it is
   * the nearest one that does.
   */
  dense(position: number): number {
    const own = this.afterGap(Math.min(Math.max(position, this.min), this.max))
    const alias = this.max - this.distance(own)
    return this.resolve(alias) === own ? alias : own
  }

  /**
   * The queue offset that an alias stands for. Any other position is returned unchanged. The positions of lost messages
   * lie at the start of a gap, so only its upper half has aliases.
   */
  resolve(position: number): number {
    const end = this.afterGap(position)
    if (end === position || end > this.max) return position
    const own = this.advance(end, position - end)
    return own >= this.min && end - position < position - this.advance(end, -1) ? own : position
  }
}
