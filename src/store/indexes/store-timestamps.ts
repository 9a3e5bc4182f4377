/** When the messages of a queue were stored, and which of them a time means. */
import type { Clock } from '../../lib/clock.ts'
import { recordStoreTimestampMs } from '../../message/record.ts'
import type { ConsumeQueueReader } from '../consumequeue/consume-queue-reader.ts'
import type { ConsumeQueue } from '../consumequeue/consume-queue.ts'
import { isRot } from '../common/errors.ts'
import { searchQueueByTime, type TimeQuery } from './time-index.ts'

export interface StoreTimestampsDeps {
  readonly units: Pick<ConsumeQueueReader, 'unit' | 'timeOfPage'>
  readonly recordAt: (offset: number) => Promise<Buffer | undefined>
  readonly clock: Pick<Clock, 'nowMs'>
}

export class StoreTimestamps {
  readonly #deps: StoreTimestampsDeps

  constructor(deps: StoreTimestampsDeps) {
    this.#deps = deps
  }

  /** The queueOffset for a time (`time-index.ts`), among the messages from queueOffset `from` on. */
  async queueOffset(queue: ConsumeQueue, query: TimeQuery, from: number): Promise<number> {
    const { next } = queue
    const min = Math.min(next, Math.max(queue.min, from))
    const timeOf = (queueOffset: number): Promise<number | undefined> => this.of(queue, queueOffset)
    const timeOfPage = async (pageIndex: number, first: number): Promise<number | undefined> =>
      (await this.#deps.units.timeOfPage(queue, pageIndex)) ?? timeOf(first)
    const offsetOf = async (queueOffset: number): Promise<number | undefined> =>
      (await this.#deps.units.unit(queue, queueOffset))?.offset
    const found = await searchQueueByTime({ min, next, timeOf, timeOfPage, offsetOf }, query)
    return Math.max(found, queue.min)
  }

  /**
   * Store time of a message; undefined when the queue has none there. One that has rotted has that of one behind it: it was
   * stored no later, so that nobody who looks for a time passes over anything.
   */
  async of(queue: ConsumeQueue, queueOffset: number): Promise<number | undefined> {
    const { units, recordAt, clock } = this.#deps
    for (let at = queueOffset, step = 1; ; at += step, step *= 2) {
      const place = await units.unit(queue, at)
      if (place === undefined) return at === queueOffset ? undefined : clock.nowMs()
      try {
        const record = await recordAt(place.offset)
        return record === undefined ? undefined : recordStoreTimestampMs(record, 0)
      } catch (error) {
        if (!isRot(error)) throw error
      }
    }
  }
}
