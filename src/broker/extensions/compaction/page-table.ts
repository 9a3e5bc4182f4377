/**
 * The base of the tables that index *survivors*: messages that were written to the log again with their queue offsets.
 * A *page* is one entry that holds survivors of one queue, in queue order. There is a row for each queue and each page.
 */
import { isCount, isNumber } from '../../../lib/guards.ts'
import { partitionPoint } from '../../../lib/partition-point.ts'
import { messagesInRecord } from '../../../message/batch-record.ts'
import { frameOffset, frameRecordsStart } from '../../../message/entry-frame.ts'
import { recordQueueOffset, recordSize, recordStoreTimestampMs } from '../../../message/record.ts'
import { keyPart, RowTable } from '../../foundation/metadata/table-rows.ts'
import type { Queue, QueueSpan } from '../../foundation/replication/queue-copier.ts'

export interface Page {
  /** The queue offsets of its first and last message. */
  readonly first: number
  readonly last: number
  /** The CommitLog offset of its entry. */
  readonly offset: number
  readonly count: number
  readonly bytes: number
  /** The latest store time of its records. */
  readonly latestMs: number
}

export const pageFields = {
  first: isCount,
  last: isCount,
  offset: isCount,
  count: isCount,
  bytes: isCount,
  latestMs: isNumber,
}

const NO_PAGES: readonly never[] = []

export const keyOf = ({ topic, queueId }: Queue): string => `${topic}@${queueId}`

export abstract class PageTable<QueueRow extends object, PageRow extends Page> extends RowTable<QueueRow | PageRow> {
  protected readonly byTopic = this.stored.indexBy(keyPart(0))
  /** By queue, in queue order. */
  readonly #pages = new Map<string, PageRow[]>()

  queue(queue: Queue): QueueRow | undefined {
    const row = this.stored.get(keyOf(queue))
    return row === undefined || this.#isPage(row) ? undefined : row
  }

  /** The queues that have pages. */
  *queues(): Generator<Queue> {
    for (const key of this.#pages.keys()) yield queueOfKey(key)
  }

  /** The pages of a queue, in queue order. The array is not a copy, so it changes when pages are replaced. */
  pages(queue: Queue): readonly PageRow[] {
    return this.#pages.get(keyOf(queue)) ?? NO_PAGES
  }

  /** The page with the first survivor at or after `queueOffset`. */
  pageFrom(queue: Queue, queueOffset: number): PageRow | undefined {
    const pages = this.pages(queue)
    return pages[partitionPoint(pages, ({ last }) => last < queueOffset)]
  }

  forgetTopic(topic: string): void {
    for (const key of this.byTopic.get(topic)) {
      this.stored.delete(key)
      this.#pages.delete(key)
    }
  }

  override load(rows: Iterable<readonly [key: string, value: unknown]>): void {
    super.load(rows)
    this.#pages.clear()
    for (const [key, row] of this.stored.entries()) {
      if (this.#isPage(row)) this.#pagesOf(key.slice(0, key.lastIndexOf('@'))).push(row)
    }
    for (const pages of this.#pages.values()) pages.sort((a, b) => a.first - b.first)
  }

  /** Replaces the pages that start in a span with `page`, and returns them. */
  protected setPages(queue: Queue, { from, next }: QueueSpan, page: PageRow | undefined): PageRow[] {
    const key = keyOf(queue)
    const pages = this.#pagesOf(key)
    const at = partitionPoint(pages, ({ first }) => first < from)
    const count = partitionPoint(pages, ({ first }) => first < next) - at
    const replaced = pages.splice(at, count, ...(page ? [page] : []))
    for (const { first } of replaced) this.stored.delete(`${key}@${first}`)
    if (page !== undefined) this.stored.set(`${key}@${page.first}`, page)
    if (pages.length === 0) this.#pages.delete(key)
    return replaced
  }

  #isPage(row: QueueRow | PageRow): row is PageRow {
    return 'first' in row
  }

  #pagesOf(key: string): PageRow[] {
    return this.#pages.getOrInsertComputed(key, () => [])
  }
}

/** The queue of a row. */
export function queueOfKey(key: string): Queue {
  const [topic = '', queueId] = key.split('@')
  return { topic, queueId: Number(queueId) }
}

export function pageIn(frame: Buffer): Page | undefined {
  const start = frameRecordsStart(frame, 0)
  if (start >= frame.length) return undefined
  let count = 0
  let last = 0
  let latestMs = -Infinity
  for (let at = start; at < frame.length; at += recordSize(frame, at)) {
    const messages = messagesInRecord(frame, at)
    last = recordQueueOffset(frame, at) + messages - 1
    latestMs = Math.max(latestMs, recordStoreTimestampMs(frame, at))
    count += messages
  }
  const first = recordQueueOffset(frame, start)
  return { first, last, offset: frameOffset(frame, 0), count, bytes: frame.length - start, latestMs }
}
