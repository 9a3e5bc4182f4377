/**
 * Writes the pages of compacted queues, on the leader. Each page is one entry that atomically replaces the messages
 * that it was built from, so a crash or an election at any point leaves a complete queue.
 */
import { workMeter } from '../../../lib/pacing.ts'
import {
  decodeRecord,
  type RecordDraft,
  recordOffset,
  recordQueueOffset,
  splitRecords,
} from '../../../message/record.ts'
import { sumOf } from '../../foundation/common/budgets.ts'
import { type Command, RETENTION_OWNER } from '../../foundation/common/ports.ts'
import { busy } from '../../foundation/replication/proposal-outcomes.ts'
import type { Queue } from '../../foundation/replication/queue-copier.ts'
import type { Page } from './page-table.ts'
import type { Survivors } from './survivors.ts'
import { type CompactedQueue, type CompactionBase, compactionCommands, survivorDraft } from './table.ts'

export interface RewriterDeps extends CompactionBase {
  readonly survivors: Survivors
  /** Since this node started. */
  readonly totals: { passCount: number; failureCount: number; writtenBytes: number; removedCount: number }
}

export interface Rewrite {
  /**
   * The queue offset at which the rewrite continues. It advances with each page, so a failed rewrite can be resumed.
   */
  from: number
  readonly to: number
  /** Whether a record survives. By default, all do. */
  readonly keeps?: (record: Buffer) => boolean
  /**
   * Frees the log before this CommitLog offset: pages that lie before it are written again even if they do not change,
   * and messages that lie after it and are not in a page yet stay where they are.
   */
  readonly before?: number
  /** Called after each page that was written. It may throw to end the rewrite. */
  readonly onWritten?: (bytes: number) => void
}

/** Consecutive messages: a whole page, or some that are not in a page yet. */
interface Chunk {
  readonly from: number
  readonly next: number
  readonly records: readonly Buffer[]
  readonly page?: Page
}

/**
 * The size of a page, unless a single message is larger. It bounds how long a page delays sends. A pass merges adjacent
 * pages that fit.
 */
export const PAGE_BYTES = 256 * 1024
/**
 * The log's capacity is divided fairly among owners. Pages are written as a separate owner, so they cannot crowd out
 * clients.
 */
const OWNER = 'compaction'
/** The work of reading a record and of looking at a queue, in the units of `workMeter`. */
const RECORD_UNITS = 5
export const QUEUE_UNITS = 10

export class Rewriter {
  readonly #deps: RewriterDeps

  constructor(deps: RewriterDeps) {
    this.#deps = deps
  }

  /** The compacted queues that have ever had messages. */
  queues(): Queue[] {
    const { store, compactionTable } = this.#deps
    const topics = [...store.topics()].filter((topic) => compactionTable.isCompacted(topic))
    return topics.flatMap((topic) => store.queueIds(topic).map((queueId) => ({ topic, queueId })))
  }

  /** The row of a queue, which is added if necessary. Messages that are read afterwards belong to its epoch. */
  async open(queue: Queue, owner = OWNER): Promise<CompactedQueue> {
    if (this.#deps.compactionTable.queue(queue) === undefined) {
      await this.propose(compactionCommands.open(queue), [], owner)
    }
    return this.rowOf(queue)
  }

  /** Throws unless this node leads and the queue still has that epoch. */
  rowOf(queue: Queue, epoch?: number): CompactedQueue {
    this.#deps.terms.require()
    const row = this.#deps.compactionTable.queue(queue)
    if (row === undefined || row.epoch !== (epoch ?? row.epoch)) throw changed(queue)
    return row
  }

  /** The messages from `from` on, in chunks, until one reaches `to`. The first and last chunk may exceed the range. */
  async *chunks(queue: Queue, epoch: number, from: number, to: number): AsyncGenerator<Chunk> {
    const spend = workMeter(this.#deps.clock)
    for (let position = from; position < to;) {
      const chunk = await this.#chunkAt(queue, this.rowOf(queue, epoch), position, to)
      yield chunk
      position = chunk.next
      await spend(RECORD_UNITS * (chunk.records.length + 1))
    }
  }

  /** Rejects like `Proposals.command`, and with `BROKER_BUSY` if another rewrite of the queue came in between. */
  async rewrite(queue: Queue, epoch: number, rewrite: Rewrite): Promise<void> {
    const { store, uniqueId } = this.#deps
    const { keeps, before } = rewrite
    let { version } = this.rowOf(queue, epoch)
    let page = emptyPage(rewrite.from)

    const write = async (): Promise<void> => {
      if (page.isNew) {
        const expected = version
        const drafts = page.records.map((record) => survivorDraft(decodeRecord(record, 0)))
        if (this.rowOf(queue, epoch).version !== expected) throw changed(queue)
        version = uniqueId()
        await this.propose(
          compactionCommands.replace(queue, expected, version, page),
          drafts,
          before === undefined ? OWNER : RETENTION_OWNER,
        )
        this.#deps.totals.writtenBytes += page.bytes
        this.#deps.totals.removedCount += page.removed
        rewrite.onWritten?.(page.bytes)
      }
      if (this.rowOf(queue, epoch).version !== version) throw changed(queue)
      rewrite.from = page.next
      page = emptyPage(page.next)
    }

    for await (const chunk of this.chunks(queue, epoch, rewrite.from, rewrite.to)) {
      const cut = chunk.page
        ? undefined
        : chunk.records.find((record) => recordOffset(record, 0) >= (before ?? Infinity))
      const next = cut === undefined ? chunk.next : recordQueueOffset(cut, 0)
      const min = store.queue(queue.topic, queue.queueId).min
      const records = chunk.records.filter((record) => recordQueueOffset(record, 0) < next)
      const kept = records.filter((record) => recordQueueOffset(record, 0) >= min && keeps?.(record) !== false)
      const bytes = sumOf(kept, ({ length }) => length)
      if (page.bytes > 0 && page.bytes + bytes > PAGE_BYTES) await write()
      const isUnchanged = kept.length === chunk.page?.count && chunk.page.offset >= (before ?? 0) && page.bytes === 0
      page.isNew ||= chunk.page === undefined ? next > this.rowOf(queue, epoch).end : !isUnchanged
      page.from = Math.min(page.from, chunk.from)
      page.next = next
      page.records.push(...kept)
      page.bytes += bytes
      page.removed += records.length - kept.length
      if (cut !== undefined) break
    }
    await write()
  }

  async propose(command: Command, drafts: readonly RecordDraft[] = [], owner = OWNER): Promise<void> {
    await this.#deps.proposals.commandWithRecords(command, drafts, undefined, owner)
  }

  async #chunkAt(queue: Queue, { end }: CompactedQueue, from: number, to: number): Promise<Chunk> {
    const { compactionTable, survivors, store, corruptMessages } = this.#deps
    const { topic, queueId } = queue
    if (from < end) {
      const page = compactionTable.pageFrom(queue, from)
      if (page === undefined) return { from, next: end, records: [] }
      const isHidden = page.last < store.queue(topic, queueId).min
      const records = isHidden ? Buffer.alloc(0) : await survivors.recordsOf(queue, page)
      if (records === undefined) throw changed(queue)
      return { from: Math.min(from, page.first), next: page.last + 1, records: splitRecords(records), page }
    }
    const first = store.queue(topic, queueId).afterGap(from)
    if (first >= to) return { from, next: to, records: [] }
    const limits = { maxCount: Math.min(to - first, 1_024), maxBytes: PAGE_BYTES / 4 }
    const { slices, nextQueueOffset: next } = await corruptMessages.pull({
      topic,
      queueId,
      queueOffset: from,
      ...limits,
    })
    if (next <= from) throw busy(`message ${from} of queue ${queueId} of ${topic} cannot be read`)
    return { from, next, records: slices.flatMap(splitRecords) }
  }
}

const emptyPage = (from: number) => ({ from, next: from, records: [] as Buffer[], bytes: 0, removed: 0, isNew: false })

const changed = ({ topic, queueId }: Queue): Error =>
  busy(`queue ${queueId} of ${topic} changed while it was compacted`)
