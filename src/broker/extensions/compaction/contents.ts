/**
 * Measures compacted queues for the limits of their topics. Survivors are spread unevenly over queue offsets and
 * queues, and each may be the only copy of a key, so a size limit must not remove them by estimate.
 */
import { workMeter } from '../../../lib/pacing.ts'
import { partitionPoint } from '../../../lib/partition-point.ts'
import { recordQueueOffset, recordStoreTimestampMs, splitRecords } from '../../../message/record.ts'
import type { QueueRange } from '../../../store/index.ts'
import { busy } from '../../foundation/replication/proposal-outcomes.ts'
import type { Queue } from '../../foundation/replication/queue-copier.ts'
import { PAGE_BYTES, QUEUE_UNITS } from './rewriter.ts'
import type { Survivors } from './survivors.ts'
import type { Page } from './page-table.ts'
import type { CompactionBase } from './table.ts'

export interface CompactedContentsDeps extends CompactionBase {
  readonly survivors: Survivors
}

/** The queue offsets `[min, max)` of a queue. */
interface Span {
  readonly queueId: number
  readonly min: number
  readonly max: number
}

interface Cursor extends Span {
  /** `next` is where the next read starts, and `end` is the exclusive end of the messages that were chosen so far. */
  next: number
  end: number
  /**
   * The latest store time read so far. A message with an earlier time counts as having this one, because only a prefix
   * of a queue can be removed.
   */
  latestMs: number
  readonly buffered: { readonly queueOffset: number; readonly bytes: number; readonly timeMs: number }[]
}

const READ_COUNT = 256

export class CompactedContents {
  readonly #deps: CompactedContentsDeps
  /** The visible size of each page that a floor hides in part. */
  readonly #visible = new WeakMap<Page, { readonly from: number; readonly bytes: number }>()

  constructor(deps: CompactedContentsDeps) {
    this.#deps = deps
  }

  isCompacted(topic: string): boolean {
    return this.#deps.compactionTable.isCompacted(topic)
  }

  /** Changes whenever compaction may have removed messages of the queue. */
  versionOf(queue: Queue): string {
    return this.#deps.compactionTable.queue(queue)?.version ?? ''
  }

  /**
   * The size of the survivors from `range.from` on. It is an estimate only if the queue's version changes meanwhile.
   */
  async bytesOf(range: QueueRange): Promise<number> {
    const { compactionTable, survivors } = this.#deps
    const { from } = range
    const page = compactionTable.pageFrom(range, from)
    const estimate = survivors.bytes(range)
    if (page === undefined || page.first >= from) return estimate
    const later = survivors.bytes({ ...range, from: page.last + 1 })
    const known = this.#visible.get(page)
    if (known?.from === from) return known.bytes + later
    const records = await survivors.recordsOf(range, page)
    if (records === undefined) return estimate
    let bytes = 0
    for (const record of splitRecords(records)) if (recordQueueOffset(record, 0) >= from) bytes += record.length
    this.#visible.set(page, { from, bytes })
    return bytes + later
  }

  /**
   * Chooses the oldest messages of `spans`, by store time across all queues, until their sizes add up to `bytes`.
   * Returns the chosen span of each queue.
   */
  async oldest(topic: string, spans: readonly Span[], bytes: number): Promise<Span[]> {
    const spend = workMeter(this.#deps.clock)
    const all = spans.map(
      ({ queueId, min, max }): Cursor => ({ queueId, min, max, next: min, end: min, latestMs: 0, buffered: [] }),
    )
    let missing = bytes
    for (let open = all; missing > 0 && open.length > 0;) {
      // No message that has yet to be read is older than this.
      let horizonMs = Infinity
      for (const cursor of open) {
        while (cursor.buffered.length === 0 && cursor.next < cursor.max) {
          await this.#read(topic, cursor, missing)
          await spend(QUEUE_UNITS + cursor.buffered.length)
        }
        if (cursor.next < cursor.max) horizonMs = Math.min(horizonMs, cursor.latestMs)
      }
      const due = open.flatMap((cursor) => {
        const count = partitionPoint(cursor.buffered, ({ timeMs }) => timeMs <= horizonMs)
        return cursor.buffered.splice(0, count).map((message) => ({ cursor, ...message }))
      })
      for (const { cursor, queueOffset, bytes: size } of due.sort((a, b) => a.timeMs - b.timeMs)) {
        if (missing <= 0) break
        missing -= size
        cursor.end = queueOffset + 1
      }
      open = open.filter(({ buffered, next, max }) => buffered.length > 0 || next < max)
      await spend(open.length + due.length)
    }
    return all.map(({ queueId, min, end }) => ({ queueId, min, max: end }))
  }

  async #read(topic: string, cursor: Cursor, wantedBytes: number): Promise<void> {
    const { queueId, next, max } = cursor
    const limits = { maxCount: READ_COUNT, maxBytes: Math.min(wantedBytes, PAGE_BYTES) }
    const read = await this.#deps.corruptMessages.pull({ topic, queueId, queueOffset: next, ...limits })
    if (read.nextQueueOffset <= next) throw busy(`message ${next} of queue ${queueId} of ${topic} cannot be read`)
    cursor.next = read.nextQueueOffset
    for (const record of read.slices.flatMap(splitRecords)) {
      const queueOffset = recordQueueOffset(record, 0)
      if (queueOffset >= max) break
      cursor.latestMs = Math.max(cursor.latestMs, recordStoreTimestampMs(record, 0))
      cursor.buffered.push({ queueOffset, bytes: record.length, timeMs: cursor.latestMs })
    }
  }
}
