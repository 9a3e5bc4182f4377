/**
 * A batch waiting to be appended. Its messages stay in the request buffer until their records are written; a draft and
 * two views per message would dominate the leader's garbage collection.
 */
import { present } from '../lib/assert.ts'
import { batchContentLength, type BatchRange, contentInBatch, countBatch, nextInBatch } from './batch.ts'
import type { RecordDraft, RecordHead, RecordStamp } from './record.ts'
import {
  emptyRecordLength,
  recordLength,
  writeRecord,
  writeRecordFromTemplate,
  writeRecordOf,
} from './record-writer.ts'

export interface BatchDraft {
  readonly topic: string
  readonly queueId: number
  readonly head: RecordHead
  readonly batch: Buffer
  readonly range: BatchRange
  readonly messages: number
  /** Total size of its records. */
  readonly bytes: number
}

/** One or more consecutive records of one queue. */
export type MessagesDraft = RecordDraft | BatchDraft

/** The destination of a draft's records, and the values that the log assigns to them. */
export interface RecordsTarget {
  readonly target: Buffer
  /** CommitLog offset of the first byte of `target`. */
  readonly offset: number
  readonly storeTimestampMs: number
  /** Queue offsets of all records written to `target`, in order. */
  readonly queueOffsets: readonly number[]
  /** Output: the CommitLog offset of each record written so far. */
  readonly offsets: number[]
}

/** `batch` is not copied and must not change until the draft is written. Throws `MESSAGE_BAD_BATCH`. */
export function batchDraft(head: RecordHead, batch: Buffer, range: BatchRange): BatchDraft {
  const messages = countBatch(batch, range)
  const bytes = messages * emptyRecordLength(head) + batchContentLength(range, messages)
  return { topic: head.topic, queueId: head.queueId, head, batch, range, messages, bytes }
}

export function draftMessages(draft: MessagesDraft): number {
  return 'batch' in draft ? draft.messages : 1
}

/** The number of bytes that `writeDraft` writes. */
export function draftLength(draft: MessagesDraft): number {
  return 'batch' in draft ? draft.bytes : recordLength(draft)
}

/** Writes the draft's records contiguously at `at` and returns the end position. */
export function writeDraft(draft: MessagesDraft, destination: RecordsTarget, at: number): number {
  const { target } = destination
  if (!('batch' in draft)) return at + writeRecord(draft, target, at, nextStamp(destination, at))
  const { head, batch, range } = draft
  const memory = batch.buffer
  let end = at + writeRecordOf(head, contentInBatch(batch, range.start, memory), target, at, nextStamp(destination, at))
  for (let from = nextInBatch(batch, range.start); from < range.end; from = nextInBatch(batch, from)) {
    end += writeRecordFromTemplate(at, contentInBatch(batch, from, memory), target, end, nextStamp(destination, end))
  }
  return end
}

function nextStamp({ offset, storeTimestampMs, queueOffsets, offsets }: RecordsTarget, at: number): RecordStamp {
  const queueOffset = present(queueOffsets[offsets.length], 'queueOffset of a record')
  offsets.push(offset + at)
  return { queueOffset, offset: offset + at, storeTimestampMs }
}
