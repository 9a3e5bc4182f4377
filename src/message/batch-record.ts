/**
 * A batch stored as one record (RocketMQ's inner batch, `queue.type=BatchCQ`). It has the layout of `record.ts` with
 * `BATCH_MAGIC_BIT` set in the magic code. Its body is an uncompressed batch (`batch.ts`), its queueOffset is that of the
 * first message, and its only property is the batch's `UNIQ_KEY`, if any.
 *
 *     |head|message 0|message 1|message 2|topic|properties|
 *     |------ 0 -----|--- 1 ---|------------ 2 -----------|     the range of the log that each message occupies
 *
 * Like ordinary records, the messages therefore have distinct offsets and account for every byte of their entry. Batch
 * records exist only in the log and in pull responses to our own client. For every other reader, the store unpacks their
 * messages into ordinary records.
 *
 * The magic code marks them, because clients control `sysFlag`.
 */
import { Buffer } from 'node:buffer'
import { errorMessage } from '../lib/errors.ts'
import {
  BATCH_FIXED_BYTES,
  type BatchRange,
  bodyLengthInBatch,
  contentInBatch,
  countBatch,
  nextInBatch,
} from './batch.ts'
import { readInt32, writeInt32 } from './int64.ts'
import { appendProperty, PropertyName } from './properties.ts'
import {
  BATCH_MAGIC_BIT,
  decodeRecord,
  recordBodyLength,
  recordBodyStart,
  recordError,
  recordOffset,
  recordPropertiesStart,
  recordQueueOffset,
  recordSize,
  recordSysFlag,
} from './record.ts'
import { recordLength, writeRecord, writeRecordFromTemplate } from './record-writer.ts'
import { SysFlag, transactionType } from './sys-flag.ts'

/** The position of the magic code, in a record and in a message of a batch. */
const MAGIC_AT = 4

export function isBatchRecord(bytes: Buffer, at: number): boolean {
  return ((bytes[at + MAGIC_AT] ?? 0) & (BATCH_MAGIC_BIT >>> 24)) !== 0
}

/** Turns the ordinary record at `at` into a batch record, or back. */
export function toggleBatchMagic(bytes: Buffer, at: number): void {
  writeInt32(bytes, at + MAGIC_AT, readInt32(bytes, at + MAGIC_AT) ^ BATCH_MAGIC_BIT)
}

/** Whether the messages' unused magic codes are 0, so that none of them can be mistaken for a record. */
export function hasZeroMagicCodes(batch: Buffer, { start, end }: BatchRange): boolean {
  for (let at = start; at < end; at = nextInBatch(batch, at)) if (readInt32(batch, at + MAGIC_AT) !== 0) return false
  return true
}

/** A copy of a valid batch for which `hasZeroMagicCodes` holds. */
export function withZeroMagicCodes(batch: Buffer, { start, end }: BatchRange): Buffer {
  const copy = Buffer.from(batch.subarray(start, end))
  for (let at = 0; at < copy.length; at = nextInBatch(copy, at)) writeInt32(copy, at + MAGIC_AT, 0)
  return copy
}

/** Like `recordError`, for a record in the log, which may be a batch record. */
export function logRecordError(bytes: Buffer, at: number, end: number, checkCrc = false): string | undefined {
  if (!isBatchRecord(bytes, at)) return recordError(bytes, at, end, checkCrc)
  const problem = recordError(bytes, at, end, checkCrc, BATCH_MAGIC_BIT)
  if (problem !== undefined) return problem
  if (transactionType(recordSysFlag(bytes, at)) !== 0) return 'a batch record is part of a transaction'
  try {
    countBatch(bytes, bodyRange(bytes, at))
  } catch (error) {
    return errorMessage(error)
  }
  return hasZeroMagicCodes(bytes, bodyRange(bytes, at)) ? undefined : 'a message of a batch record has a magic code'
}

function bodyRange(bytes: Buffer, at: number): BatchRange {
  const start = recordBodyStart(bytes, at)
  return { start, end: start + recordBodyLength(bytes, at) }
}

/** Iterates over the messages of a record whose body is a valid batch. Starts at the first message. */
export class BatchCursor {
  readonly bytes: Buffer
  /** The position of the record in `bytes`. */
  readonly recordAt: number
  readonly recordEnd: number
  queueOffset: number
  /** The position in `bytes` of the range that the message occupies. */
  start: number
  /** The position of the message itself, which differs from `start` for the first one. */
  #member: number
  readonly #bodyEnd: number
  /** The CommitLog offset of `bytes`. */
  readonly #base: number
  /** The size of an unpacked record, minus its size in the batch. */
  readonly #growth: number

  constructor(bytes: Buffer, recordAt: number) {
    const body = bodyRange(bytes, recordAt)
    this.bytes = bytes
    this.recordAt = recordAt
    this.recordEnd = recordAt + recordSize(bytes, recordAt)
    this.queueOffset = recordQueueOffset(bytes, recordAt)
    this.start = recordAt
    this.#member = body.start
    this.#bodyEnd = body.end
    this.#base = recordOffset(bytes, recordAt) - recordAt
    this.#growth = recordPropertiesStart(bytes, recordAt) - recordAt - (body.end - body.start) - BATCH_FIXED_BYTES
  }

  /** The position in `bytes` of the message in batch format (`batch.ts`). */
  get member(): number {
    return this.#member
  }
  /** The CommitLog offset of the message. */
  get offset(): number {
    return this.#base + this.start
  }
  /** The size of the range that the message occupies. */
  get size(): number {
    const end = this.propertiesEnd
    return (end === this.#bodyEnd ? this.recordEnd : end) - this.start
  }
  /** The size of the message as an ordinary record. */
  get unpackedSize(): number {
    return readInt32(this.bytes, this.#member) + this.#growth
  }
  get propertiesStart(): number {
    return this.#member + BATCH_FIXED_BYTES + bodyLengthInBatch(this.bytes, this.#member)
  }
  get propertiesEnd(): number {
    return nextInBatch(this.bytes, this.#member)
  }

  /** Moves to the next message. Returns false, without moving, at the last one. */
  next(): boolean {
    const next = nextInBatch(this.bytes, this.#member)
    if (next === this.#bodyEnd) return false
    this.start = this.#member = next
    this.queueOffset++
    return true
  }

  /** Moves forward to the message whose range begins at `start`, and returns whether there is one. */
  seek(start: number): boolean {
    while (this.start < start) if (!this.next()) return false
    return this.start === start
  }

  clone(): BatchCursor {
    const copy = new BatchCursor(this.bytes, this.recordAt)
    copy.queueOffset = this.queueOffset
    copy.start = this.start
    copy.#member = this.#member
    return copy
  }

  /**
   * Returns consecutive messages, from the current one on, as ordinary records, and moves to the last of them. `length`
   * is the sum of their `unpackedSize`.
   */
  unpack(length = this.unpackedSize): Buffer {
    const { bytes, recordAt } = this
    const target = Buffer.allocUnsafe(length)
    // The first record is its own template, so its head and topic are copied here.
    const bodyLength = bodyLengthInBatch(bytes, this.#member)
    const bodyAt = bytes.copy(target, 0, recordAt, recordBodyStart(bytes, recordAt))
    bytes.copy(target, bodyAt + bodyLength, this.#bodyEnd, recordPropertiesStart(bytes, recordAt) - 2)
    writeInt32(target, bodyAt - 4, bodyLength)
    if (isBatchRecord(target, 0)) toggleBatchMagic(target, 0)
    const memory = bytes.buffer
    let at = 0
    do {
      const stamp = { queueOffset: this.queueOffset, offset: this.offset }
      at += writeRecordFromTemplate(0, contentInBatch(bytes, this.#member, memory), target, at, stamp)
    } while (at < length && this.next())
    return target
  }
}

/** The message at position `start` of the log record at `at`, as an ordinary record. Undefined if none begins there. */
export function messageInRecord(bytes: Buffer, at: number, start: number): Buffer | undefined {
  if (!isBatchRecord(bytes, at)) return start === at ? bytes.subarray(at, at + recordSize(bytes, at)) : undefined
  const batch = new BatchCursor(bytes, at)
  return batch.seek(start) ? batch.unpack() : undefined
}

/** The messages of the valid log records in `bytes`, each as an ordinary record. */
export function* unpackedRecords(bytes: Buffer): Generator<Buffer> {
  for (let at = 0; at < bytes.length; at += recordSize(bytes, at)) {
    if (isBatchRecord(bytes, at)) {
      const batch = new BatchCursor(bytes, at)
      do yield batch.unpack()
      while (batch.next())
    } else yield bytes.subarray(at, at + recordSize(bytes, at))
  }
}

/** The number of messages in the valid log record at `at`. */
export function messagesInRecord(bytes: Buffer, at: number): number {
  return isBatchRecord(bytes, at) ? countBatch(bytes, bodyRange(bytes, at)) : 1
}

/** A batch record in RocketMQ's own format, which a query by the batch's id returns. */
export function asInnerBatch(record: Buffer): Buffer {
  const copy = Buffer.from(record)
  toggleBatchMagic(copy, 0)
  const stored = decodeRecord(copy, 0)
  const properties = appendProperty(stored.properties, PropertyName.INNER_NUM, String(messagesInRecord(record, 0)))
  const draft = { ...stored, sysFlag: stored.sysFlag | SysFlag.innerBatch | SysFlag.needUnwrap, properties }
  const target = Buffer.allocUnsafe(recordLength(draft))
  writeRecord(draft, target, 0, stored)
  return target
}
