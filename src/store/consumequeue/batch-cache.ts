/** Keeps recently decompressed batches, so that reading one message at a time does not decompress a batch for each. */
import { LRUCache } from 'lru-cache'
import type { BatchOpener, BatchRecord } from '../../message/batch-record.ts'

const CACHE_BYTES = 16 * 1024 * 1024
/** A small batch may keep a larger buffer of its codec in memory. */
const ENTRY_BYTES_MIN = 16 * 1024
/** Setting up a codec costs about as much as decompressing this many bytes. */
const WORK_BYTES_MIN = 64 * 1024

/** Batches are cached by their CommitLog offset, so an instance may serve only the committed records of one log. */
export class BatchCache implements BatchOpener {
  readonly #batches = new LRUCache<number, Buffer>({
    maxSize: CACHE_BYTES,
    sizeCalculation: ({ length }) => Math.max(ENTRY_BYTES_MIN, length),
  })
  /**
   * The total decompression work so far. A reader compares it before and after a read, to count and limit its own work.
   */
  workBytes = 0

  open(record: BatchRecord): Buffer {
    if (!record.isCompressed) return record.open()
    let batch = this.#batches.get(record.offset)
    if (batch === undefined) {
      this.workBytes += Math.max(WORK_BYTES_MIN, record.plainBytes)
      batch = record.open()
      this.#batches.set(record.offset, batch)
    }
    return batch
  }
}
