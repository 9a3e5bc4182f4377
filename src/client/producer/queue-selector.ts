/** Which queue a message goes to. Pure: the caller hands in the queues, sorted, and what it knows of the brokers. */
import type { Random } from '../../lib/prng.ts'
import { javaHashCode } from '../../message/tags-code.ts'
import type { MessageQueue } from '../core/message-queue.ts'

/** With less in flight each broker group's queues are gone through once, and then the next group's. */
const LAPS_FROM_IN_FLIGHT = 1_024
const LAPS_MAX = 4

/**
 * How often a broker group's queues are gone through before the next group has its turn: so often that what is in flight is one
 * run for each group. A group stores what comes together as one entry, and an entry costs its nodes as much as hundreds of
 * messages do. `messages`: of one request.
 */
export function lapsOf(inFlight: number, queues: number, messages: number): number {
  if (inFlight < LAPS_FROM_IN_FLIGHT) return 1
  return Math.max(1, Math.min(LAPS_MAX, Math.round(inFlight / (queues * messages))))
}

export class RoundRobin {
  #turn: number
  /** Of the broker group whose turn it is: how often its queues were begun again. */
  #laps = 0

  /** Starts at a random place, so that many short-lived producers do not all begin with queue 0. */
  constructor(random: Random) {
    this.#turn = random.integer(0, 0x3fffffff)
  }

  /**
   * The next queue in turn, passing over queues whose broker `isUsable` rejects while another broker is left
   * (RocketMQ `TopicPublishInfo.selectOneMessageQueue(lastBrokerName)`). Undefined only for an empty list. `laps`: see `lapsOf`.
   */
  next(
    queues: readonly MessageQueue[],
    isUsable?: (brokerName: string) => boolean,
    laps = 1,
  ): MessageQueue | undefined {
    const count = queues.length
    if (count === 0) return undefined
    if (laps > 1) this.#lap(queues, laps)
    else this.#laps = 0
    for (let tries = 0; tries < count; tries++) {
      const queue = queues[this.#advance() % count]
      if (queue !== undefined && (isUsable === undefined || isUsable(queue.brokerName))) return queue
    }
    return queues[this.#advance() % count]
  }

  /** After the last queue of a broker group comes its first again, until it has had `laps`. */
  #lap(queues: readonly MessageQueue[], laps: number): void {
    const last = this.#turn % queues.length
    const brokerName = queues[last]?.brokerName
    if (queues[last + 1]?.brokerName === brokerName) return
    this.#laps = this.#laps + 1 < laps ? this.#laps + 1 : 0
    if (this.#laps === 0) return
    const first = queues.findIndex((queue) => queue.brokerName === brokerName)
    this.#turn -= last - first + 1
  }

  #advance(): number {
    this.#turn = (this.#turn + 1) & 0x3fffffff
    return this.#turn
  }
}

/**
 * The queue of a sharding key: equal keys, equal queues, as long as the topic keeps its queues
 * (RocketMQ `SelectMessageQueueByHash`, Java's `String.hashCode`).
 */
export function queueOfKey(queues: readonly MessageQueue[], shardingKey: string): MessageQueue | undefined {
  if (queues.length === 0) return undefined
  return queues[Math.abs(javaHashCode(shardingKey) % queues.length)]
}
