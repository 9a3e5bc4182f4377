/**
 * Finds the oldest CommitLog offset still needed by pending delayed or half messages. These are rewritten before
 * retention deletes them.
 */
import { recordOffset } from '../../../message/record.ts'
import { SystemTopic } from '../../../message/topic-name.ts'
import { delayQueueId, highestLevel } from './delay-levels.ts'
import type { PendingRecordsDeps } from './pending-records.ts'

export class PinnedOffsets {
  readonly #deps: PendingRecordsDeps

  constructor(deps: PendingRecordsDeps) {
    this.#deps = deps
  }

  /** The CommitLog offset of the oldest pending message, or Infinity if there is none. */
  async lowest(): Promise<number> {
    const { store, delayLevels, delayOffsets, halfMessages } = this.#deps
    let lowest = await this.#offsetAt(SystemTopic.transactionHalf, 0, halfMessages.from)
    const highest = highestLevel(delayLevels, store)
    for (let level = 1; level <= highest; level++) {
      const offset = await this.#offsetAt(SystemTopic.schedule, delayQueueId(level), delayOffsets.get(level))
      lowest = Math.min(lowest, offset)
    }
    return lowest
  }

  async #offsetAt(topic: string, queueId: number, from: number): Promise<number> {
    const { store } = this.#deps
    const bounds = store.queueBounds(topic, queueId)
    if (bounds === undefined || from >= bounds.max) return Infinity
    const queueOffset = Math.max(from, bounds.min)
    const { slices } = await store.pull({ topic, queueId, queueOffset, maxCount: 1, maxBytes: 1 })
    const first = slices[0]
    return first === undefined ? Infinity : recordOffset(first, 0)
  }
}
