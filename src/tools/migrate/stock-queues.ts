/**
 * Reads the ends of RocketMQ's consume queues. A unit begins with the CommitLog offset (8 bytes), the size (4) and the
 * tags code (8) of its record. A batch consume queue adds the store time (8), the first queueOffset (8) and the number
 * of messages (2).
 */
import { join } from 'node:path'
import { readInt64 } from '../../message/int64.ts'
import { FileWindow, mappedFiles, namesIn } from './stock-log.ts'

export interface QueueEnd {
  readonly topic: string
  readonly queueId: number
  /** The queueOffset after the last message. */
  readonly max: number
  /** The CommitLog offset of the last record. */
  readonly lastOffset: number
  /** For a delayed message, this is its due time. */
  readonly lastTagsCode: number
}

const UNIT_BYTES = { consumequeue: 20, batchconsumequeue: 46 }

export const queueKey = (topic: string, queueId: number): string => `${topic}@${queueId}`

/** The queues that have ever had a message, by `queueKey`. */
export function readQueueEnds(root: string): Map<string, QueueEnd> {
  const ends = new Map<string, QueueEnd>()
  for (const [name, unitBytes] of Object.entries(UNIT_BYTES)) {
    for (const topic of namesIn(join(root, name))) {
      for (const queueId of queueIdsIn(join(root, name, topic))) {
        const end = endOf(join(root, name, topic, String(queueId)), unitBytes)
        if (end !== undefined) ends.set(queueKey(topic, queueId), { topic, queueId, ...end })
      }
    }
  }
  return ends
}

export function queueIdsIn(directory: string): number[] {
  return namesIn(directory).flatMap((name) => (/^\d{1,9}$/.test(name) ? Number(name) : []))
}

function endOf(directory: string, unitBytes: number): Omit<QueueEnd, 'topic' | 'queueId'> | undefined {
  for (const { path, start, bytes } of mappedFiles(directory).toReversed()) {
    using window = new FileWindow(path, unitBytes)
    const unitAt = (at: number): Buffer => window.read(at * unitBytes, unitBytes)
    // The units are followed by zeros.
    let count = 0
    let high = Math.floor(bytes / unitBytes)
    while (count < high) {
      const middle = (count + high) >>> 1
      if (unitAt(middle).readInt32BE(8) > 0) count = middle + 1
      else high = middle
    }
    if (count === 0) continue
    const unit = unitAt(count - 1)
    const isBatch = unitBytes === UNIT_BYTES.batchconsumequeue
    const max = isBatch ? readInt64(unit, 28) + unit.readInt16BE(36) : Math.floor(start / unitBytes) + count
    return { max, lastOffset: readInt64(unit, 0), lastTagsCode: readInt64(unit, 12) }
  }
  return undefined
}
