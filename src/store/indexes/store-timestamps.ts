/** Converts between queueOffsets and store times. */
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

  /** The queueOffset for a time (`time-index.ts`), at or after `from`. */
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
   * The store time of a message; undefined if it does not exist. A corrupt message gets the time of a later one, so
   * that a search by time never skips messages.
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
