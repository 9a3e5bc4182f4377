/**
 * The replicated index of survivors: the messages of compacted queues that were written to the log again
 * (docs/internals/extensions.md). A page is one entry that holds survivors of one queue, in queue order.
 * The pages of a queue replace all its messages before `end`.
 */
import { assert, present } from '../../../lib/assert.ts'
import { isCount, isNumber, isObject, isString, struct, tupleOf } from '../../../lib/guards.ts'
import { draftFrom } from '../../../message/real-destination.ts'
import type { RecordDraft } from '../../../message/record.ts'
import type { TableDeps } from '../../foundation/api/feature.ts'
import { advanceQueue, type QueueStart, startOf } from '../../foundation/common/queue-commands.ts'
import { command, commandHandlers, defineCommands, isAnyNumber } from '../../foundation/common/commands.ts'
import type { Command, ReplicatedTable } from '../../foundation/common/ports.ts'
import { isCompacted, type Topics } from '../../foundation/metadata/topics.ts'
import type { Queue, QueueSpan } from '../../foundation/replication/queue-copier.ts'
import { indexedUnder, type Scope } from '../../foundation/common/scopes.ts'
import type { Messaging } from '../../messaging/messaging.ts'
import { keyOf, type Page, pageFields, pageIn, PageTable } from './page-table.ts'

/** What the services of compaction have in common. */
export interface CompactionBase extends Messaging {
  readonly compactionTable: CompactionTable
}

export interface Progress {
  /** No two messages before this queue offset have the same key. */
  readonly cleaned: number
  readonly cleanedMs: number
  /** The grace period of the deletion markers before this queue offset began at `graceFromMs`. 0 if none is running. */
  readonly graceEnd: number
  readonly graceFromMs: number
  /** Deletion markers before this queue offset may have been removed. */
  readonly markersFrom: number
}

export interface CompactedQueue extends Progress {
  /** The index of the entry that added the row. It differs after the queue was restarted or its topic recreated. */
  readonly epoch: number
  /** Changes with every `replace`, so that a page that was built from replaced messages is ignored. */
  readonly version: string
  /** The queue's minimum, which compaction does not raise. */
  readonly start: number
  readonly end: number
}

/** A message with its position in its queue. */
export type Survivor = RecordDraft & { readonly queueOffset: number; readonly storeTimestampMs: number }

export interface CompactionTableDeps extends TableDeps {
  readonly topics: Topics
}

const TABLE = 'compaction'
const EXEMPTION = { exempt: 'the topics budget covers the rows of each queue, and compactedMessages the further pages' }

const progressFields = {
  cleaned: isCount,
  cleanedMs: isNumber,
  graceEnd: isCount,
  graceFromMs: isNumber,
  markersFrom: isCount,
}
const isQueueRow = struct<CompactedQueue>({
  ...progressFields,
  epoch: isCount,
  version: isString,
  start: isCount,
  end: isCount,
})
const isPage = struct<Page>(pageFields)
const isQueue = tupleOf<[topic: string, queueId: number]>(isString, isCount)

export const compactionCommands = defineCommands(TABLE, {
  /** Adds the queue's row. */
  open: command({ queue: isQueue }).from(({ topic, queueId }: Queue) => ({ queue: [topic, queueId] })),
  /** If the queue has the expected version, the entry's records replace the messages in `[from, next)`. */
  replace: command({ queue: isQueue, expected: isString, version: isString, from: isCount, next: isCount }).from(
    ({ topic, queueId }: Queue, expected: string, version: string, { from, next }: QueueSpan) => ({
      queue: [topic, queueId],
      expected,
      version,
      from,
      next,
    }),
  ),
  /** Records a step of a pass. */
  progress: command({ queue: isQueue, epoch: isCount, progress: struct<Progress>(progressFields) }).from(
    ({ topic, queueId }: Queue, { epoch, cleaned, cleanedMs, graceEnd, graceFromMs, markersFrom }: CompactedQueue) => ({
      queue: [topic, queueId],
      epoch,
      progress: { cleaned, cleanedMs, graceEnd, graceFromMs, markersFrom },
    }),
  ),
  /** The entry's records are a copy of the messages between `from` and the queue's new end. */
  advance: advanceQueue({ from: isAnyNumber }),
})

export class CompactionTable extends PageTable<CompactedQueue, Page> implements ReplicatedTable {
  readonly name = TABLE
  readonly budget = EXEMPTION
  readonly isCompacted: Scope
  readonly #deps: CompactionTableDeps

  constructor(deps: CompactionTableDeps) {
    super(EXEMPTION, { decode })
    this.#deps = deps
    const byPolicy = deps.topics.indexBy((topic) => (isCompacted(topic) ? 'compacted' : undefined))
    this.isCompacted = indexedUnder(byPolicy, 'compacted')
  }

  readonly apply = commandHandlers(compactionCommands, {
    open: ({ queue: [topic, queueId] }) => {
      if (this.queue({ topic, queueId }) === undefined) this.queueRestarted({ topic, queueId, queueOffset: 0 })
    },
    replace: ({ queue: [topic, queueId], expected, version, from, next }, { frame }) => {
      const row = this.queue({ topic, queueId })
      if (row?.version === expected) this.#replace({ topic, queueId }, { ...row, version }, { from, next }, frame)
    },
    progress: ({ queue: [topic, queueId], epoch, progress }) => {
      const row = this.queue({ topic, queueId })
      if (row?.epoch !== epoch) return
      const markersFrom = Math.max(row.markersFrom, progress.markersFrom)
      this.stored.set(keyOf({ topic, queueId }), { ...row, ...progress, markersFrom })
    },
    advance: ({ start, from }, { frame }) => this.#advance(startOf(start), from, frame),
  })

  queueRestarted({ queueOffset: start, ...queue }: QueueStart): void {
    if (!this.isCompacted(queue.topic)) return
    const { index: epoch } = this.#deps.applying()
    const progress = { cleaned: start, cleanedMs: 0, graceEnd: 0, graceFromMs: 0, markersFrom: 0 }
    this.setPages(queue, { from: 0, next: Infinity }, undefined)
    this.stored.set(keyOf(queue), { ...progress, epoch, version: String(epoch), start, end: start })
  }

  /**
   * Appends a page to the queue. The version stays the same, so that a `replace` in flight remains valid: the new
   * messages come after all those that it has read.
   */
  #advance({ queueOffset: next, ...queue }: QueueStart, from: number, frame: Buffer | undefined): void {
    if (this.queue(queue) === undefined) this.queueRestarted({ ...queue, queueOffset: from })
    const row = this.queue(queue)
    if (row !== undefined) this.#replace(queue, row, { from, next }, frame)
  }

  #replace(queue: Queue, row: CompactedQueue, span: QueueSpan, frame: Buffer | undefined): void {
    this.setPages(queue, span, pageIn(present(frame, 'the frame of a page')))
    this.stored.set(keyOf(queue), { ...row, end: Math.max(row.end, span.next) })
  }
}

export const survivorDraft = (message: Survivor): RecordDraft =>
  draftFrom(message, { originalStoreTimestampMs: message.storeTimestampMs, survivorQueueOffset: message.queueOffset })

/**
 * The entry that extends a compacted queue from its end, `from`, to `next`. `messages` are those that exist in between,
 * in queue order. All earlier messages of the queue must be in pages.
 */
export function survivorsEntry(
  { topic, queueId }: Queue,
  { from, next }: QueueSpan,
  messages: readonly Survivor[],
): { readonly command: Command; readonly drafts: RecordDraft[] } {
  return {
    command: compactionCommands.advance({ topic, queueId, queueOffset: next, from }),
    drafts: messages.map(survivorDraft),
  }
}

function decode(value: unknown, key: string): CompactedQueue | Page {
  assert(isObject(value) && (isPage(value) || isQueueRow(value)), 'invalid compaction row %', key)
  return value
}
