/**
 * A batch stored as one record. It has the layout of `record.ts` with `BATCH_MAGIC_BIT` set in the magic code, because
 * clients control `sysFlag`. Its queueOffset is that of the first message, and its only property is the batch's
 * `UNIQ_KEY`, if any. Its body is:
 *
 *     4  number of messages
 *     4  length of the index section
 *     4  length of the batch as stored
 *     4  length of the batch when uncompressed
 *     4  compression of the batch, as bits of `sysFlag`; 0 for none
 *     …  index section (`batch-index.ts`)
 *     …  the batch (`batch.ts`)
 *     …  zeros, if the body would otherwise be less than 1/32 of the uncompressed batch
 *
 * The messages divide the record's range of the log into equal parts, and the last one also gets the remainder. Like
 * ordinary records, they therefore have distinct offsets and account for every byte of their entry. The bytes at such
 * an offset are arbitrary, and may be a record that a producer has forged, so a reader must know that it is looking for
 * a message of a batch.
 *
 * Batch records exist only in the log (also as survivors), in tiered storage and in pull responses
 * to our own client. For every other reader, the store unpacks their messages into ordinary records.
 */
import { Buffer } from 'node:buffer'
import { INDEX_HASH_BYTES, INDEX_ROW_BYTES } from './batch-index.ts'
import { BATCH_FIXED_BYTES, badBatch, bodyLengthInBatch, checkedEndInBatch, contentInBatch } from './batch.ts'
import { decompressBody } from './compression.ts'
import { readInt32, readUInt16, writeInt32 } from './int64.ts'
import { EditedProperties, PropertyName } from './properties.ts'
import {
  BATCH_MAGIC_BIT,
  decodeRecord,
  recordBodyLength,
  recordBodyStart,
  recordError,
  type RecordHead,
  recordOffset,
  recordPropertiesStart,
  recordQueueOffset,
  recordSize,
  type RecordStamp,
  recordSysFlag,
  type StoredMessage,
} from './record.ts'
import { recordHeadLength, recordLength, writeRecord, writeRecordFromTemplate, writeRecordOf } from './record-writer.ts'
import { SysFlag, transactionType } from './sys-flag.ts'

const MAGIC_AT = 4
const HEADER_BYTES = 20
/**
 * A record is padded to at least 1/32 of its uncompressed batch. That bounds a reader's work for each byte that the
 * producer was charged for, and how much a queue grows when it is copied as ordinary records.
 */
const COMPRESSION_RATIO_MAX = 32
/** Reading one message costs the decompression of its whole batch, so larger batches are stored uncompressed. */
export const COMPRESSED_BATCH_BYTES_MAX = 4 * 1024 * 1024
/**
 * Higher than any `maxMessageSize`. For LZ4 the limit is compared with an estimate of the size, so a reader with a
 * lower limit than the leader's could reject a batch that was stored.
 */
const DECOMPRESSED_BYTES_MAX = 16 * 1024 * 1024

/** The decompression that counts as one unit of work (`pacing.ts`). */
export const DECOMPRESSED_BYTES_PER_UNIT = 512

/** The body and properties of a batch record. */
export interface PackedBatch {
  readonly messages: number
  readonly index: Buffer
  /** The batch, compressed unless `compression` is 0. */
  readonly stored: Buffer
  readonly plainBytes: number
  readonly compression: number
  readonly properties: Buffer
}

/** Returns the uncompressed batch of a record, for example from a cache. Throws like `BatchRecord.open`. */
export interface BatchOpener {
  open(record: BatchRecord): Buffer
}

export const uncachedBatches: BatchOpener = { open: (record) => record.open() }

export function isBatchRecord(bytes: Buffer, at: number): boolean {
  return ((bytes[at + MAGIC_AT] ?? 0) & (BATCH_MAGIC_BIT >>> 24)) !== 0
}

function toggleBatchMagic(bytes: Buffer, at: number): void {
  writeInt32(bytes, at + MAGIC_AT, readInt32(bytes, at + MAGIC_AT) ^ BATCH_MAGIC_BIT)
}

export function packedBodyLength({ index, stored, plainBytes }: PackedBatch): number {
  return Math.max(HEADER_BYTES + index.length + stored.length, Math.ceil(plainBytes / COMPRESSION_RATIO_MAX))
}

/** Decompresses a stored batch if necessary. Throws like `BatchRecord.open`. */
export function openBatch(stored: Buffer, compression: number, plainBytes: number): Buffer {
  const batch = decompressBody(stored, compression, DECOMPRESSED_BYTES_MAX)
  if (batch.length !== plainBytes) throw badBatch(`it has ${batch.length} bytes instead of ${plainBytes}`)
  return batch
}

/** Writes a batch record at `at` and returns its length. */
export function writeBatchRecord(
  head: RecordHead,
  packed: PackedBatch,
  target: Buffer,
  at: number,
  stamp: RecordStamp,
): number {
  const { index, stored, properties } = packed
  const start = at + recordHeadLength(head)
  // The body is assembled in place, so that it is copied only once.
  const body = target.subarray(start, start + packedBodyLength(packed))
  writeInt32(body, 0, packed.messages)
  writeInt32(body, 4, index.length)
  writeInt32(body, 8, stored.length)
  writeInt32(body, 12, packed.plainBytes)
  writeInt32(body, 16, packed.compression)
  body.set(index, HEADER_BYTES)
  body.set(stored, HEADER_BYTES + index.length)
  const end = HEADER_BYTES + index.length + stored.length
  if (end < body.length) body.fill(0, end)
  const size = writeRecordOf(head, { flag: 0, body, properties }, target, at, stamp)
  toggleBatchMagic(target, at)
  return size
}

/**
 * Like `recordError`, for a record in the log, which may be a batch record. That takes constant time: any content of
 * the index section is safe to dispatch, and a message is validated when it is read.
 */
export function logRecordError(bytes: Buffer, at: number, end: number, checkCrc = false): string | undefined {
  if (!isBatchRecord(bytes, at)) return recordError(bytes, at, end, checkCrc)
  const problem = recordError(bytes, at, end, checkCrc, BATCH_MAGIC_BIT)
  if (problem !== undefined) return problem
  const sysFlag = recordSysFlag(bytes, at)
  if (transactionType(sysFlag) !== 0 || (sysFlag & SysFlag.listed) !== 0) {
    return `a batch record has the sysFlag ${sysFlag}`
  }
  const body = recordBodyStart(bytes, at)
  const bodyBytes = recordBodyLength(bytes, at)
  const messages = readInt32(bytes, body)
  const indexBytes = readInt32(bytes, body + 4)
  const storedBytes = readInt32(bytes, body + 8)
  const plainBytes = readInt32(bytes, body + 12)
  const fits = storedBytes > 0 && HEADER_BYTES + indexBytes + storedBytes <= bodyBytes
  if (messages < 1 || indexBytes < messages * INDEX_ROW_BYTES || !fits) {
    return `a batch record of ${bodyBytes} bytes has ${messages} messages and sections of ${indexBytes} and ${storedBytes} bytes`
  }
  const isPlausible =
    readInt32(bytes, body + 16) === 0
      ? plainBytes === storedBytes
      : plainBytes <= Math.min(COMPRESSED_BATCH_BYTES_MAX, bodyBytes * COMPRESSION_RATIO_MAX)
  if (isPlausible && plainBytes >= messages * BATCH_FIXED_BYTES) return undefined
  return `a batch record of ${bodyBytes} bytes has the uncompressed length ${plainBytes}`
}

/** A view of a batch record that `logRecordError` accepts. Its messages are numbered from 0. */
export class BatchRecord {
  readonly bytes: Buffer
  /** The position of the record in `bytes`. */
  readonly at: number
  readonly size: number
  readonly messages: number
  /** Of the first message. */
  readonly queueOffset: number
  readonly offset: number
  /** The distance between the offsets of consecutive messages. */
  readonly step: number
  /** The position of the body in `bytes`. */
  readonly #body: number
  /** The size of an unpacked record, minus its size in the batch. */
  readonly #growth: number

  constructor(bytes: Buffer, at: number) {
    this.bytes = bytes
    this.at = at
    this.#body = recordBodyStart(bytes, at)
    this.size = recordSize(bytes, at)
    this.messages = readInt32(bytes, this.#body)
    this.queueOffset = recordQueueOffset(bytes, at)
    this.offset = recordOffset(bytes, at)
    this.step = Math.floor(this.size / this.messages)
    this.#growth = recordPropertiesStart(bytes, at) - at - recordBodyLength(bytes, at) - BATCH_FIXED_BYTES
  }

  get isCompressed(): boolean {
    return readInt32(this.bytes, this.#body + 16) !== 0
  }
  /** The length of the uncompressed batch. */
  get plainBytes(): number {
    return readInt32(this.bytes, this.#body + 12)
  }
  /** The size of the record if it were not compressed, which is about the memory that a reader needs for it. */
  get plainSize(): number {
    return Math.max(this.size, this.plainBytes)
  }
  /** The position in `bytes` of the first hash of the index section. */
  get hashesStart(): number {
    return this.#row(this.messages)
  }
  /** The position in `bytes` of the last hash that fits into the index section. */
  get lastHashAt(): number {
    return this.#indexEnd - INDEX_HASH_BYTES
  }
  get #indexEnd(): number {
    return this.#body + HEADER_BYTES + readInt32(this.bytes, this.#body + 4)
  }
  get #stored(): Buffer {
    return this.bytes.subarray(this.#indexEnd, this.#indexEnd + readInt32(this.bytes, this.#body + 8))
  }

  offsetOf(n: number): number {
    return this.offset + n * this.step
  }
  /** The size of the range of the log that a message occupies. */
  sizeOf(n: number): number {
    return n === this.messages - 1 ? this.size - n * this.step : this.step
  }
  /** The number of the message with this CommitLog offset, or undefined. */
  numberAt(offset: number): number | undefined {
    const n = (offset - this.offset) / this.step
    return Number.isInteger(n) && n >= 0 && n < this.messages ? n : undefined
  }
  tagsCodeOf(n: number): number {
    return readInt32(this.bytes, this.#row(n) + 4)
  }
  hashCountOf(n: number): number {
    return readUInt16(this.bytes, this.#row(n) + 8)
  }
  /** The size of `count` messages as ordinary records. */
  unpackedSize(from: number, count = 1): number {
    return this.#startOf(from + count) - this.#startOf(from) + count * this.#growth
  }

  /**
   * The uncompressed batch. Throws `MESSAGE_COMPRESSION_UNSUPPORTED` without the codec, and `MESSAGE_BAD_COMPRESSION`
   * or `MESSAGE_BAD_BATCH` for a record that no leader has written.
   */
  open(): Buffer {
    return openBatch(this.#stored, readInt32(this.bytes, this.#body + 16), this.plainBytes)
  }

  /** The arguments with which `writeBatchRecord` writes this record again. Throws `MESSAGE_BAD_RECORD`. */
  parts(): { readonly head: StoredMessage; readonly packed: PackedBatch } {
    const { bytes, at, size, messages, plainBytes } = this
    const copy = Buffer.from(bytes.subarray(at, at + size))
    toggleBatchMagic(copy, 0)
    const head = decodeRecord(copy, 0)
    const index = bytes.subarray(this.#row(0), this.#indexEnd)
    const compression = readInt32(bytes, this.#body + 16)
    const properties = Buffer.from(head.properties)
    return { head, packed: { messages, index, stored: this.#stored, plainBytes, compression, properties } }
  }

  /** Validates a message of the opened `batch` and returns its position there. Throws `MESSAGE_BAD_BATCH`. */
  locate(batch: Buffer, n: number): number {
    const start = this.#startOf(n)
    if (start < 0 || checkedEndInBatch(batch, start, batch.length) !== this.#startOf(n + 1)) {
      throw badBatch(`message ${n} of the record at offset ${this.offset} does not match its index`)
    }
    return start
  }

  /** Returns `count` messages of the opened `batch` as ordinary records. Throws `MESSAGE_BAD_BATCH`. */
  unpack(batch: Buffer, from: number, count = 1): Buffer {
    for (let n = from; n < from + count; n++) this.locate(batch, n)
    const { bytes, at: recordAt } = this
    const target = Buffer.allocUnsafe(this.unpackedSize(from, count))
    // The first record is its own template, so its head and topic are copied here.
    const bodyLength = bodyLengthInBatch(batch, this.#startOf(from))
    const bodyAt = bytes.copy(target, 0, recordAt, this.#body)
    const topicAt = this.#body + recordBodyLength(bytes, recordAt)
    bytes.copy(target, bodyAt + bodyLength, topicAt, recordPropertiesStart(bytes, recordAt) - 2)
    writeInt32(target, bodyAt - 4, bodyLength)
    toggleBatchMagic(target, 0)
    const memory = batch.buffer
    for (let n = from, at = 0; n < from + count; n++) {
      const stamp = { queueOffset: this.queueOffset + n, offset: this.offsetOf(n) }
      at += writeRecordFromTemplate(0, contentInBatch(batch, this.#startOf(n), memory), target, at, stamp)
    }
    return target
  }

  #row(n: number): number {
    return this.#body + HEADER_BYTES + n * INDEX_ROW_BYTES
  }

  #startOf(n: number): number {
    return n === 0 ? 0 : readInt32(this.bytes, this.#row(n - 1))
  }
}

/** The message at position `start` of the log record at `at`, as an ordinary record. Undefined if none begins there. */
export function messageInRecord(bytes: Buffer, at: number, start: number, batches: BatchOpener): Buffer | undefined {
  if (!isBatchRecord(bytes, at)) return start === at ? bytes.subarray(at, at + recordSize(bytes, at)) : undefined
  const record = new BatchRecord(bytes, at)
  const n = record.numberAt(record.offset + start - at)
  return n === undefined ? undefined : record.unpack(batches.open(record), n)
}

/** The messages of the valid log records in `bytes` from `queueOffset` on, each as an ordinary record. */
export function* unpackedRecords(bytes: Buffer, batches = uncachedBatches, queueOffset = -Infinity): Generator<Buffer> {
  for (let at = 0; at < bytes.length; at += recordSize(bytes, at)) {
    const first = Math.max(0, queueOffset - recordQueueOffset(bytes, at))
    if (first >= messagesInRecord(bytes, at)) continue
    if (isBatchRecord(bytes, at)) {
      const record = new BatchRecord(bytes, at)
      const batch = batches.open(record)
      for (let n = first; n < record.messages; n++) yield record.unpack(batch, n)
    } else yield bytes.subarray(at, at + recordSize(bytes, at))
  }
}

/** The number of messages in the valid log record at `at`. */
export function messagesInRecord(bytes: Buffer, at: number): number {
  return isBatchRecord(bytes, at) ? readInt32(bytes, recordBodyStart(bytes, at)) : 1
}

/** The size of the valid log record at `at` if it were not compressed. */
export function plainRecordSize(bytes: Buffer, at: number): number {
  return isBatchRecord(bytes, at) ? new BatchRecord(bytes, at).plainSize : recordSize(bytes, at)
}

/** The size of the messages of a valid log record as ordinary records. */
export function unpackedSize(record: Buffer): number {
  if (!isBatchRecord(record, 0)) return record.length
  const batch = new BatchRecord(record, 0)
  return batch.unpackedSize(0, batch.messages)
}

/** A batch record in RocketMQ's own format (an inner batch), which a query by the batch's id returns. */
export function asInnerBatch(bytes: Buffer, batches: BatchOpener): Buffer {
  const record = new BatchRecord(bytes, 0)
  const { head: stored } = record.parts()
  const draft = {
    ...stored,
    sysFlag: stored.sysFlag | SysFlag.innerBatch | SysFlag.needUnwrap,
    body: batches.open(record),
    properties: EditedProperties.of(stored.properties).with(PropertyName.INNER_NUM, String(record.messages)).toBuffer(),
  }
  const target = Buffer.allocUnsafe(recordLength(draft))
  writeRecord(draft, target, 0, stored)
  return target
}
