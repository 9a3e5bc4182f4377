/**
 * On the leader: the unanswered pops of each consumer group, so that one pop does not take a whole burst while other
 * consumers wait. A consumer is a connection, and its own pops do not compete with each other.
 */
import type { ClientSession } from '../../foundation/api/context.ts'
import type { PopRequest } from '../../foundation/api/shapes.ts'
import { Rotation, type Seat } from '../delivery/rotation.ts'

/** One unanswered pop. */
export interface WaitingPop {
  /** The number of other consumers that wait for the same messages. */
  competitors(): number
  /**
   * How many of the `available` messages the pop may take. At least 1, because the pop that was woken has waited the
   * longest.
   */
  shareOf(available: number, limit: number): number
  /** Call it when the pop has taken its messages, or has been answered or given up. Only the first call counts. */
  end(count: number, remaining: number): void
}

interface Consumer extends Seat {
  session: Pick<ClientSession, 'closed'>
}

interface Competition {
  readonly rotation: Rotation
  /** By address. A consumer is kept between its pops, to remember how many messages it has had. */
  readonly consumers: Map<string, Consumer>
  pops: number
}

/** Bounds the consumers that are kept without a pop. */
const ABSENT_MAX = 1_024

const noCompetition = (): Competition => ({ rotation: new Rotation(), consumers: new Map(), pops: 0 })

export class WaitingConsumers {
  readonly #competitions = new Map<string, Competition>()

  add({ topic, group, queueId }: PopRequest, session: ClientSession, maxCount: number): WaitingPop {
    const key = `${topic}@${group}@${Math.max(-1, queueId)}`
    const competition = this.#competitions.getOrInsertComputed(key, noCompetition)
    const { rotation, consumers } = competition
    const consumer = consumers.getOrInsert(session.remoteAddress, { served: 0, capacity: 0, session })
    competition.pops++
    consumer.capacity += maxCount
    consumer.session = session
    const others = (): Consumer[] =>
      [...consumers.values()].filter((other) => other !== consumer && other.capacity > 0 && !other.session.closed)
    let hasEnded = false
    return {
      competitors: () => (consumers.size === 1 ? 0 : others().length),
      shareOf: (available, limit) => Math.max(1, rotation.shareOf(consumer, others(), available, limit)),
      end: (count, remaining) => {
        if (hasEnded) return
        hasEnded = true
        consumer.capacity -= maxCount
        rotation.served(consumer, count)
        if (count > 0 && remaining === 0) rotation.endRound()
        if (--competition.pops === 0) this.#competitions.delete(key)
        else if (consumers.size > competition.pops + ABSENT_MAX) {
          for (const [address, { capacity }] of consumers) if (capacity === 0) consumers.delete(address)
        }
      },
    }
  }
}
