/**
 * The messages of a batch on their way into the log. They stay in the bytes in which they came until their records are written:
 * a draft and two views for each of them would be most of what a leader's collector has to move while sends wait.
 */
import { present } from '../lib/assert.ts'
import { batchContentLength, type BatchPlace, contentInBatch, countBatch, nextInBatch } from './batch.ts'
import type { RecordDraft, RecordHead, RecordStamp } from './record.ts'
import { emptyRecordLength, recordLength, writeRecord, writeRecordLike, writeRecordOf } from './record-writer.ts'

export interface BatchDraft {
  readonly topic: string
  readonly queueId: number
  readonly head: RecordHead
  readonly batch: Buffer
  readonly place: BatchPlace
  readonly messages: number
  /** Of all its records. */
  readonly bytes: number
}

/** One record or more, which follow each other in one queue. */
export type MessagesDraft = RecordDraft | BatchDraft

/** Where the records of a draft go, and what the log adds to them. */
export interface RecordsTarget {
  readonly target: Buffer
  /** The offset in the CommitLog of the first byte of `target`. */
  readonly offset: number
  readonly storeTimestampMs: number
  /** Of all records that are written to `target`, in their order. */
  readonly queueOffsets: readonly number[]
  /** Of those written so far; each adds its own. */
  readonly offsets: number[]
}

/** `batch` is not copied, and must stay as it is until the draft is written. Throws `MESSAGE_BAD_BATCH`. */
export function batchDraft(head: RecordHead, batch: Buffer, place: BatchPlace): BatchDraft {
  const messages = countBatch(batch, place)
  const bytes = messages * emptyRecordLength(head) + batchContentLength(place, messages)
  return { topic: head.topic, queueId: head.queueId, head, batch, place, messages, bytes }
}

export function draftMessages(draft: MessagesDraft): number {
  return 'batch' in draft ? draft.messages : 1
}

/** Bytes that `writeDraft` takes. */
export function draftLength(draft: MessagesDraft): number {
  return 'batch' in draft ? draft.bytes : recordLength(draft)
}

/** Writes its records back to back from `at` on, and returns where they end. */
export function writeDraft(draft: MessagesDraft, into: RecordsTarget, at: number): number {
  const { target } = into
  if (!('batch' in draft)) return at + writeRecord(draft, target, at, stampOfNext(into, at))
  const { head, batch, place } = draft
  const memory = batch.buffer
  let end = at + writeRecordOf(head, contentInBatch(batch, place.start, memory), target, at, stampOfNext(into, at))
  for (let from = nextInBatch(batch, place.start); from < place.end; from = nextInBatch(batch, from)) {
    end += writeRecordLike(at, contentInBatch(batch, from, memory), target, end, stampOfNext(into, end))
  }
  return end
}

function stampOfNext({ offset, storeTimestampMs, queueOffsets, offsets }: RecordsTarget, at: number): RecordStamp {
  const queueOffset = present(queueOffsets[offsets.length], 'queueOffset of a record')
  offsets.push(offset + at)
  return { queueOffset, offset: offset + at, storeTimestampMs }
}
