/** Queue selection. Pure: the caller supplies the sorted queues and the broker health. */
import type { Random } from '../../lib/prng.ts'
import { javaHashCode } from '../../message/tags-code.ts'
import type { MessageQueue } from '../core/message-queue.ts'

/** Below this in-flight count, selection makes one pass over each broker group's queues. */
const MULTI_PASS_IN_FLIGHT = 1_024
const PASSES_MAX = 4

/**
 * Number of passes over one broker group's queues before moving to the next, chosen so that each group receives one
 * contiguous run of the in-flight messages. A run is stored as one Raft entry, whose overhead equals that of hundreds
 * of messages. `messages` is the count per request.
 */
export function passesOf(inFlight: number, queues: number, messages: number): number {
  if (inFlight < MULTI_PASS_IN_FLIGHT) return 1
  return Math.max(1, Math.min(PASSES_MAX, Math.round(inFlight / (queues * messages))))
}

export class RoundRobin {
  #position: number
  /** Completed passes over the current broker group. */
  #passes = 0

  /** Starts at a random position, so that short-lived producers do not all start with queue 0. */
  constructor(random: Random) {
    this.#position = random.integer(0, 0x3fffffff)
  }

  /**
   * Returns the next queue, skipping unusable brokers unless all are unusable (RocketMQ
   * `TopicPublishInfo.selectOneMessageQueue(lastBrokerName)`). Returns undefined only for an empty list.
   */
  next(
    queues: readonly MessageQueue[],
    isUsable?: (brokerName: string) => boolean,
    passes = 1,
  ): MessageQueue | undefined {
    const count = queues.length
    if (count === 0) return undefined
    if (passes > 1) this.#wrapAround(queues, passes)
    else this.#passes = 0
    for (let tries = 0; tries < count; tries++) {
      const queue = queues[this.#advance() % count]
      if (queue !== undefined && (isUsable === undefined || isUsable(queue.brokerName))) return queue
    }
    return queues[this.#advance() % count]
  }

  /** Wraps around within the current broker group until it has had the given number of passes. */
  #wrapAround(queues: readonly MessageQueue[], passes: number): void {
    const last = this.#position % queues.length
    const brokerName = queues[last]?.brokerName
    if (queues[last + 1]?.brokerName === brokerName) return
    this.#passes = this.#passes + 1 < passes ? this.#passes + 1 : 0
    if (this.#passes === 0) return
    const first = queues.findIndex((queue) => queue.brokerName === brokerName)
    this.#position -= last - first + 1
  }

  #advance(): number {
    this.#position = (this.#position + 1) & 0x3fffffff
    return this.#position
  }
}

/**
 * Maps a sharding key to a queue; stable while the queue list is unchanged (RocketMQ `SelectMessageQueueByHash`, Java's
 * `String.hashCode`).
 */
export function queueOfKey(queues: readonly MessageQueue[], shardingKey: string): MessageQueue | undefined {
  if (queues.length === 0) return undefined
  return queues[Math.abs(javaHashCode(shardingKey) % queues.length)]
}
