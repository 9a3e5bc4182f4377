/** Serves the part of a queue that is in pages, on every node. */
import { BufferLoan } from '../../../lib/buffer-pool.ts'
import { frameRecordsStart } from '../../../message/entry-frame.ts'
import { findProperty, PropertyName } from '../../../message/properties.ts'
import { recordProperties, recordQueueOffset, recordSize, recordStoreTimestampMs } from '../../../message/record.ts'
import { tagsCode } from '../../../message/tags-code.ts'
import type { OlderMessages, OlderRead, PullRequest, QueueRange } from '../../../store/index.ts'
import { busy } from '../../foundation/replication/proposal-outcomes.ts'
import type { Queue } from '../../foundation/replication/queue-copier.ts'
import type { Scope } from '../../foundation/common/scopes.ts'
import type { DeliveryServices } from '../../messaging/delivery/services.ts'
import type { Page } from './page-table.ts'
import type { CompactionBase, CompactionTable } from './table.ts'

interface Pages {
  pages(queue: Queue): readonly Page[]
  pageFrom(queue: Queue, queueOffset: number): Page | undefined
}

/**
 * Reads a range of a queue from pages. A page may extend beyond the end of the range. That part is not returned,
 * because the log has those messages too.
 */
export abstract class PageReader implements Omit<OlderMessages, 'keeps' | 'minQueueOffset' | 'recordAt'> {
  readonly #deps: DeliveryServices
  readonly #table: Pages
  readonly #reportedLost = new WeakSet<Page>()

  constructor(deps: DeliveryServices, table: Pages) {
    this.#deps = deps
    this.#table = table
  }

  /**
   * Whether this node knows all pages of `range`. A follower with a full disk deletes segments before it has applied
   * the pages that replace them, and its readers must not skip those messages.
   */
  protected abstract isComplete(range: QueueRange): boolean

  /** The entry of a page as readers see it. It must not modify `frame`. */
  protected restored(frame: Buffer): Buffer {
    return frame
  }

  /** A restored entry with one ordinary record for each message. */
  protected unpacked(frame: Buffer, _page: Page): Buffer {
    return frame
  }

  /** Reads from one page. */
  read(request: PullRequest, end: number): Promise<OlderRead> {
    const { topic, queueId, queueOffset: from, maxCount, maxBytes } = request
    return this.#withPage({ topic, queueId, from, end }, (frame, start, after) => {
      const records: Buffer[] = []
      let bytes = 0
      let nextQueueOffset = after
      for (let at = start; at < frame.length; at += recordSize(frame, at)) {
        const record = frame.subarray(at, at + recordSize(frame, at))
        const isFull = records.length > 0 && (records.length >= maxCount || bytes + record.length > maxBytes)
        if (isFull || request.mayExamine?.(record) === false) {
          nextQueueOffset = recordQueueOffset(record, 0)
          break
        }
        if (!matches(record, request)) continue
        records.push(record)
        bytes += record.length
      }
      return { slices: bytes > 0 ? [Buffer.concat(records)] : [], count: records.length, bytes, nextQueueOffset }
    })
  }

  firstTime(range: QueueRange): Promise<number | undefined> {
    return this.#withPage(range, (frame, at) => (at < frame.length ? recordStoreTimestampMs(frame, at) : undefined))
  }

  async firstAtTime(range: QueueRange, timestampMs: number): Promise<number | undefined> {
    for (let { from } = range; ;) {
      const pages = this.#table.pages(range)
      const page = pages.find(({ last, latestMs }) => last >= from && latestMs >= timestampMs)
      if (page === undefined || page.first >= range.end) return void this.#requireComplete(range)
      const found = await this.#withPage({ ...range, from: Math.max(from, page.first) }, (frame, start) => {
        for (let at = start; at < frame.length; at += recordSize(frame, at)) {
          if (recordStoreTimestampMs(frame, at) >= timestampMs) return recordQueueOffset(frame, at)
        }
        return undefined
      })
      if (found !== undefined) return found
      from = page.last + 1
    }
  }

  /** Exact for whole pages, and interpolated within one. */
  bytes({ from, end, ...queue }: QueueRange): number {
    let total = 0
    for (const { first, last, bytes } of this.#table.pages(queue)) {
      const covered = Math.min(last + 1, end) - Math.max(first, from)
      if (covered > 0) total += Math.round((bytes * covered) / (last + 1 - first))
    }
    return total
  }

  /** A page that `range` covers in part may be counted in full. */
  count({ from, end, ...queue }: QueueRange): number {
    let total = 0
    for (const { first, last, count } of this.#table.pages(queue)) {
      total += Math.max(0, Math.min(count, Math.min(last + 1, end) - Math.max(first, from)))
    }
    return total
  }

  /** Survivors are in the log, so its key index finds them. */
  byKey = (): Promise<readonly Buffer[]> => Promise.resolve([])

  /** A copy of the records of `page`, which may include batch records; undefined if the table no longer has it. */
  async recordsOf(queue: Queue, page: Page): Promise<Buffer | undefined> {
    const loan = new BufferLoan()
    const frame = await this.#frameOf(queue, page, loan)
    const records = frame && Buffer.from(frame.subarray(recordsStart(frame)))
    loan.end()
    return records
  }

  /**
   * Calls `use` with the entry that has the first survivor of `range`, the position of that record, and the queue
   * offset after the page. The entry is empty if there is no such survivor, or if it is lost.
   */
  async #withPage<T>(range: QueueRange, use: (frame: Buffer, at: number, after: number) => T): Promise<T> {
    for (;;) {
      const page = this.#table.pageFrom(range, range.from)
      if (page === undefined || page.first >= range.end) return use(NO_FRAME, 0, this.#requireComplete(range))
      const loan = new BufferLoan()
      const stored = await this.#frameOf(range, page, loan)
      if (stored === undefined) continue
      const frame = stored === NO_FRAME ? stored : this.unpacked(stored, page)
      let at = recordsStart(frame)
      while (at < frame.length && recordQueueOffset(frame, at) < range.from) at += recordSize(frame, at)
      let end = page.last < range.end ? frame.length : at
      while (end < frame.length && recordQueueOffset(frame, end) < range.end) end += recordSize(frame, end)
      const result = use(frame.subarray(0, end), at, Math.min(range.end, page.last + 1))
      loan.end()
      return result
    }
  }

  /** Undefined if the page was replaced during the read, and empty if no replica has a valid copy. */
  async #frameOf(queue: Queue, page: Page, loan: BufferLoan): Promise<Buffer | undefined> {
    const { store, corruptMessages, leadership } = this.#deps
    const frame = await store.frameAt(page.offset, loan).catch((error: unknown) => {
      if (corruptMessages.isUnrecoverable(error)) return NO_FRAME
      throw error
    })
    if (frame !== undefined && frame !== NO_FRAME) return this.restored(frame)
    if (this.#table.pageFrom(queue, page.first) !== page) return undefined
    if (frame === undefined && !leadership.isReady) throw catchingUp(queue)
    if (!this.#reportedLost.has(page)) {
      corruptMessages.recordSkipped(queue.topic, { queueId: queue.queueId, queueOffset: page.first }, page.count)
    }
    this.#reportedLost.add(page)
    return NO_FRAME
  }

  /**
   * Called when no further page of `range` is known. Returns the end of the range, or throws `BROKER_BUSY` on a
   * follower that may be missing pages.
   */
  #requireComplete(range: QueueRange): number {
    if (!this.isComplete(range) && !this.#deps.leadership.isReady) throw catchingUp(range)
    return range.end
  }
}

/**
 * Reads compacted queues. All messages before a queue's `end` are served from its pages, even if the log still has the
 * originals.
 */
export class Survivors extends PageReader implements OlderMessages {
  readonly keeps: Scope
  readonly #table: CompactionTable
  readonly #store: CompactionBase['store']

  constructor(deps: CompactionBase) {
    super(deps, deps.compactionTable)
    this.#table = deps.compactionTable
    this.#store = deps.store
    this.keeps = deps.compactionTable.isCompacted
  }

  minQueueOffset(topic: string, queueId: number): number {
    return this.#table.queue({ topic, queueId })?.start ?? 0
  }

  endQueueOffset(topic: string, queueId: number): number {
    return this.#table.queue({ topic, queueId })?.end ?? 0
  }

  /**
   * Finds nothing: compaction gives a survivor a new CommitLog offset, at which `MessageStore.recordAt` finds it in the
   * log.
   */
  recordAt = (): Promise<undefined> => Promise.resolve(undefined)

  protected isComplete({ topic, queueId, end }: QueueRange): boolean {
    return end <= this.#store.queue(topic, queueId).afterGap(this.endQueueOffset(topic, queueId))
  }
}

const NO_FRAME = Buffer.alloc(0)

const recordsStart = (frame: Buffer): number => (frame === NO_FRAME ? 0 : frameRecordsStart(frame, 0))

const catchingUp = ({ topic, queueId }: Queue): Error =>
  busy(`this node does not have all older messages of queue ${queueId} of ${topic} yet`)

function matches(record: Buffer, { tagsCodes, accept }: PullRequest): boolean {
  const hasTag = tagsCodes?.has(tagsCode(findProperty(recordProperties(record, 0), PropertyName.TAGS)))
  return hasTag !== false && accept?.(record) !== false
}
