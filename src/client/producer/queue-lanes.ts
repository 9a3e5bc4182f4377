/**
 * Keeps the order of the sends to a static queue that has moved. The queue's old home forwards the sends that it still
 * receives, so a send to the new home could overtake them. Such a send therefore waits until the earlier ones have
 * ended.
 */

import type { MessageQueue } from '../core/message-queue.ts'
import type { Send, Lane } from './send.ts'

export class QueueLanes {
  readonly #lanes = new Map<string, Lane>()

  /** Returns false if the send must wait. `leave` returns it when it may try again. */
  enter(send: Send, { topic, brokerName, queueId }: MessageQueue): boolean {
    if (send.lane !== undefined) return true
    const key = `${topic}@${queueId}`
    const lane = this.#lanes.getOrInsertComputed(key, () => ({ key, brokerName, unfinished: 0, waiting: [] }))
    if (lane.brokerName !== brokerName || lane.waiting.length > 0) {
      lane.waiting.push(send)
      return false
    }
    lane.unfinished++
    send.lane = lane
    return true
  }

  /** Called when a send has ended. Returns the sends that no longer wait, in order. */
  leave({ lane }: Send): readonly Send[] | undefined {
    if (lane === undefined || --lane.unfinished > 0) return undefined
    this.#lanes.delete(lane.key)
    return lane.waiting
  }

  takeWaiting(): Send[] {
    return [...this.#lanes.values()].flatMap(({ waiting }) => waiting.splice(0))
  }
}
