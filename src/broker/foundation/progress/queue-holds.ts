/** The messages of a queue that retention must not delete, and who needs them. */
import { partitionPoint } from '../../../lib/partition-point.ts'
import { recordQueueOffset } from '../../../message/record.ts'
import type { Span } from './subscription-matches.ts'

export type RecordFilter = (record: Buffer) => boolean | Promise<boolean>

/** What one reader needs of one queue. */
export interface Hold {
  readonly topic: string
  readonly queueId: number
  /** Decides for how long the hold lasts: see `HeldMessages.select`. */
  readonly reason: 'unconsumed' | 'popped' | 'protected' | 'outbox'
  /** The consumer group, or the broker group that an outbox waits for. Empty if the topic has no consumers. */
  readonly group: string
  /** Every message from this queueOffset on is held. It may be Infinity. */
  readonly from: number
  /** Leaves out the messages from `from` on that the reader has consumed out of order, or can never receive. */
  readonly filter?: RecordFilter | undefined
  /** The queue offsets of single messages before `from`, in any order. */
  readonly earlier?: readonly number[]
  /** Undefined while the reader is present. Only `unconsumed` holds have it. */
  readonly absence?: Absence | undefined
  /** The command that forgets the member which needs the message `from`, if that is not connected. */
  readonly release?: string | undefined
  /** The hold applies whatever the age of its messages and the state of the disk. */
  readonly isFirm?: true
}

/**
 * `absent`: the reader is not connected, and has not moved for a minute. `away`: that has lasted for longer than the
 * built-in age, or the topic has no reader. `left`: see `IndependentMember.hasLeft`.
 */
export type Absence = 'absent' | 'away' | 'left'

/** Whether the reader gives up messages if its topic exceeds its share of the disk. */
export const mayYield = (absence: Absence | undefined): boolean => absence === 'away' || absence === 'left'

export interface HoldQuery {
  /** The holds of other queues are ignored, so they need not be computed. */
  readonly includes: (topic: string, queueId: number) => boolean
  /** A disk is filling up. */
  readonly needsSpace: boolean
}

export const firstOf = ({ from, earlier = [] }: Hold): number => earlier.reduce((a, b) => Math.min(a, b), from)

/** The members of a group that are away have a hold, and so a filter, of their own. */
const isSame = (a: Hold, b: Hold): boolean => a.group === b.group && mayYield(a.absence) === mayYield(b.absence)

/** The union of the holds of one queue. A *candidate* is a message that is held unless a filter leaves it out. */
export class HeldQueue {
  readonly topic: string
  readonly queueId: number
  readonly holds: readonly Hold[]
  /** Every message from this queueOffset on is held. */
  readonly from: number = Infinity
  /** Every message from this queueOffset on is a candidate. */
  readonly candidatesFrom: number = Infinity
  /** The single messages before `from`, ascending. */
  readonly earlier: readonly number[]
  readonly #filtered: readonly Hold[]

  constructor({ topic, queueId }: Pick<Hold, 'topic' | 'queueId'>, holds: readonly Hold[]) {
    this.topic = topic
    this.queueId = queueId
    this.holds = holds
    for (const { from, filter } of holds) {
      this.candidatesFrom = Math.min(this.candidatesFrom, from)
      if (filter === undefined) this.from = Math.min(this.from, from)
    }
    const single = new Set(holds.flatMap(({ earlier = [] }) => earlier))
    this.earlier = [...single].filter((queueOffset) => queueOffset < this.from).sort((a, b) => a - b)
    this.#filtered = holds.filter(({ from }) => from < this.from)
  }

  /** The first candidate from `queueOffset` on, or Infinity. */
  nextCandidate(queueOffset: number): number {
    return Math.min(Math.max(queueOffset, this.candidatesFrom), this.earlier[this.#rank(queueOffset)] ?? Infinity)
  }

  /** The single messages in `[min, max)`. */
  earlierIn(min: number, max: number): number[] {
    return this.earlier.slice(this.#rank(min), this.#rank(max))
  }

  async needs(record: Buffer): Promise<boolean> {
    const queueOffset = recordQueueOffset(record, 0)
    if (queueOffset >= this.from || this.earlier[this.#rank(queueOffset)] === queueOffset) return true
    for (const { from, filter } of this.#filtered) if (queueOffset >= from && (await filter?.(record))) return true
    return false
  }

  /**
   * Whether this object holds every message before the queueOffset `end` that `later` holds. `later` holds more if an
   * offset was reset or a reader was added in the meantime.
   */
  covers(later: HeldQueue, end: number): boolean {
    if (later.from < Math.min(this.from, end)) return false
    const isKnown = (hold: Hold): boolean =>
      hold.from >= Math.min(this.from, end) || this.#filtered.some((own) => isSame(own, hold) && own.from <= hold.from)
    return later.#filtered.every(isKnown) && later.earlierIn(0, end).every((one) => this.nextCandidate(one) === one)
  }

  /** The parts of `span` without a candidate. */
  outside({ queueId, min, max }: Span): Span[] {
    const parts: Span[] = []
    const end = Math.min(max, this.candidatesFrom)
    let start = min
    for (const held of [...this.earlierIn(min, end), end]) {
      if (start < held) parts.push({ queueId, min: start, max: held })
      start = held + 1
    }
    return parts
  }

  #rank(queueOffset: number): number {
    return partitionPoint(this.earlier, (one) => one < queueOffset)
  }
}
