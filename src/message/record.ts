/**
 * The stored message format, identical in the CommitLog and in pull responses (RocketMQ MessageExtEncoder,
 * MessageDecoder). Big-endian. `b` and `s` are 8 for an IPv4 host and 20 for an IPv6 host.
 *
 *     at            bytes  field
 *     0             4      total record size
 *     4             4      magic: V1 0xdaa320a7, V2 0xdaa320ab (topic over 127 bytes)
 *     8             4      CRC-32 of the body, top bit cleared
 *     12            4      queueId
 *     16            4      user-defined flag
 *     20            8      queueOffset
 *     28            8      CommitLog offset of this record
 *     36            4      sysFlag
 *     40            8      born timestamp
 *     48            b      born host: IP, port (4)
 *     48+b          8      store timestamp
 *     56+b          s      store host
 *     56+b+s        4      reconsume times
 *     60+b+s        8      offset of the transaction's half message
 *     68+b+s        4+n    body
 *     …             1+n    topic (V2: 2+n)
 *     …             2+n    properties
 */
import { crc32 } from 'node:zlib'
import { messageErrors } from './errors.ts'
import { isSafeInt64, readInt32, readInt64, readUInt16, readUInt32 } from './int64.ts'
import { SysFlag } from './sys-flag.ts'

export const RECORD_MAGIC_V1 = 0xdaa320a7
export const RECORD_MAGIC_V2 = 0xdaa320ab
/** Set in the magic code of a batch record (`batch-record.ts`). */
export const BATCH_MAGIC_BIT = 0x01000000
/** Java reads the properties length as a signed short. */
export const PROPERTIES_BYTES_MAX = 32_767
/** The limit for a new message. The rest is for what a retry or dead letter adds, such as its origin and its group. */
export const SENT_PROPERTIES_BYTES_MAX = 31 * 1024
/**
 * The latest time that gateways deliver. Protocol Buffers, .NET and Python end with the year 9999, in any time zone.
 */
export const READABLE_TIME_MS_MAX = Date.UTC(9999, 11, 30)
/** Size of a record with two IPv4 hosts and an empty body, topic and properties. */
export const RECORD_BYTES_MIN = 91

/** A socket address in its stored form. */
export interface Host {
  /** 4 or 16 bytes. */
  readonly ip: Uint8Array
  readonly port: number
}

/** The fields shared by all records of a batch. */
export interface RecordHead {
  readonly topic: string
  readonly queueId: number
  /** See `SysFlag`; the two IPv6 bits are set from the hosts by the encoder. */
  readonly sysFlag: number
  readonly bornTimestampMs: number
  readonly bornHost: Host
  readonly storeHost: Host
  readonly reconsumeTimes: number
  readonly preparedTransactionOffset: number
}

/** A message before it is appended: every field except those in `RecordStamp`. */
/** A body whose `bodyCrc` an I/O thread has computed. */
export interface SummedBody {
  readonly body: Buffer
  readonly crc: number
}

export interface RecordDraft extends RecordHead {
  /** User-defined int32. */
  readonly flag: number
  readonly body: Buffer
  /** Ignored unless it has this very `body`, so a draft that is copied with another cannot get a wrong checksum. */
  summed?: SummedBody | undefined
  /** Encoded properties (`properties.ts`), at most 32,767 bytes. */
  readonly properties: Buffer
  /**
   * Set on the copy of a message from another log, which keeps that store time instead of getting the time of its
   * entry.
   */
  readonly originalStoreTimestampMs?: number
  /**
   * Set on a message of a compacted queue that is written again. It keeps this queue offset, and gets
   * `SysFlag.survivor`.
   */
  readonly survivorQueueOffset?: number
  /** Set on the copy of the first message after a gap: its queue offset, which must be a multiple of `GAP_STEP`. */
  readonly minQueueOffset?: number
}

/** The fields that the log assigns on append. */
export interface RecordStamp {
  readonly queueOffset: number
  readonly offset: number
  readonly storeTimestampMs: number
}

/** A decoded record. `body` and `properties` are views of the bytes it was decoded from. */
export interface StoredMessage extends RecordDraft, RecordStamp {
  readonly size: number
  readonly bodyCrc: number
}

/**
 * Validates the lengths and magic code of the record at the start of `buffer[at, end)`, and the body checksum if
 * `checkCrc` is set. Returns the reason if it is invalid, otherwise undefined; the field readers below are then safe to
 * use. `magicBit` must be set in the magic code.
 */
export function recordError(
  buffer: Buffer,
  at: number,
  end: number,
  checkCrc = false,
  magicBit = 0,
): string | undefined {
  if (end - at < RECORD_BYTES_MIN) return `${end - at} bytes are too short for a record`
  const size = readInt32(buffer, at)
  if (size < RECORD_BYTES_MIN || size > end - at) return `invalid record size ${size} with ${end - at} bytes available`
  const magic = readUInt32(buffer, at + 4)
  if (magic !== RECORD_MAGIC_V1 + magicBit && magic !== RECORD_MAGIC_V2 + magicBit) {
    return `magic code ${magic.toString(16)}`
  }
  const bodyStart = recordBodyStart(buffer, at)
  const recordEnd = at + size
  if (bodyStart > recordEnd) return 'record ends before its body'
  const bodyLength = readInt32(buffer, bodyStart - 4)
  const topicLengthAt = bodyStart + bodyLength
  if (bodyLength < 0 || topicLengthAt + 2 > recordEnd) return `body length ${bodyLength}`
  const topicStart = topicLengthAt + (isV2(buffer, at) ? 2 : 1)
  const topicEnd = topicStart + topicLengthBefore(buffer, at, topicStart)
  if (topicEnd + 2 > recordEnd) return 'topic extends beyond the record'
  const propertiesLength = readUInt16(buffer, topicEnd)
  if (propertiesLength > PROPERTIES_BYTES_MAX || topicEnd + 2 + propertiesLength !== recordEnd) {
    return `properties length ${propertiesLength} does not match the record size`
  }
  if (checkCrc && bodyCrc(buffer.subarray(bodyStart, topicLengthAt)) !== recordBodyCrc(buffer, at)) {
    return 'body checksum'
  }
  if (!isSafeInt64(buffer, at + 20)) return 'queueOffset is not a safe integer'
  if (!isSafeInt64(buffer, at + 28)) return 'offset is not a safe integer'
  return undefined
}

/** Decodes the record at `at` and, by default, verifies its body checksum. Throws `MESSAGE_BAD_RECORD`. */
export function decodeRecord(buffer: Buffer, at: number, checkCrc = true): StoredMessage {
  const problem = recordError(buffer, at, buffer.length, checkCrc)
  if (problem !== undefined) throw badRecord(at, problem)
  const storeHostAt = storeTimestampAt(buffer, at) + 8
  const storeHostEnd = storeHostAt + storeHostLength(buffer, at)
  const message = {
    size: recordSize(buffer, at),
    bodyCrc: recordBodyCrc(buffer, at),
    queueId: recordQueueId(buffer, at),
    flag: recordFlag(buffer, at),
    queueOffset: recordQueueOffset(buffer, at),
    offset: recordOffset(buffer, at),
    sysFlag: recordSysFlag(buffer, at),
    bornTimestampMs: recordBornTimestampMs(buffer, at),
    bornHost: readHost(buffer, at + 48, storeHostAt - 8),
    storeTimestampMs: recordStoreTimestampMs(buffer, at),
    storeHost: recordStoreHost(buffer, at),
    reconsumeTimes: readInt32(buffer, storeHostEnd),
    preparedTransactionOffset: readInt64(buffer, storeHostEnd + 4),
    body: recordBody(buffer, at),
    topic: recordTopic(buffer, at),
    properties: recordProperties(buffer, at),
  }
  if (Number.isNaN(message.bornTimestampMs)) throw badRecord(at, 'born timestamp is not a safe integer')
  if (Number.isNaN(message.storeTimestampMs)) throw badRecord(at, 'store timestamp is not a safe integer')
  if (Number.isNaN(message.preparedTransactionOffset)) throw badRecord(at, 'prepared offset is not a safe integer')
  return message
}

/** Decodes concatenated records, such as the body of a pull response. Throws `MESSAGE_BAD_RECORD`. */
export function decodeRecords(buffer: Buffer): StoredMessage[] {
  const messages: StoredMessage[] = []
  let at = 0
  while (at < buffer.length) {
    const message = decodeRecord(buffer, at)
    messages.push(message)
    at += message.size
  }
  return messages
}

/** Views of the concatenated records in `bytes`, which must be valid. */
export function splitRecords(bytes: Buffer): Buffer[] {
  const records: Buffer[] = []
  for (let at = 0; at < bytes.length; at += recordSize(bytes, at)) {
    records.push(bytes.subarray(at, at + recordSize(bytes, at)))
  }
  return records
}

/* In-place field readers for a record validated by `recordError`. Unsafe 64-bit values are read as NaN. */

export function recordSize(buffer: Buffer, at: number): number {
  return readInt32(buffer, at)
}
export function recordBodyCrc(buffer: Buffer, at: number): number {
  return readInt32(buffer, at + 8)
}
export function recordQueueId(buffer: Buffer, at: number): number {
  return readInt32(buffer, at + 12)
}
export function recordFlag(buffer: Buffer, at: number): number {
  return readInt32(buffer, at + 16)
}
export function recordQueueOffset(buffer: Buffer, at: number): number {
  return readInt64(buffer, at + 20)
}
export function recordOffset(buffer: Buffer, at: number): number {
  return readInt64(buffer, at + 28)
}
export function recordSysFlag(buffer: Buffer, at: number): number {
  return readInt32(buffer, at + 36)
}
export function recordBornTimestampMs(buffer: Buffer, at: number): number {
  return readInt64(buffer, at + 40)
}
export function recordStoreTimestampMs(buffer: Buffer, at: number): number {
  return readInt64(buffer, storeTimestampAt(buffer, at))
}
export function recordStoreHost(buffer: Buffer, at: number): Host {
  const start = storeTimestampAt(buffer, at) + 8
  return readHost(buffer, start, start + storeHostLength(buffer, at))
}
export function recordReconsumeTimes(buffer: Buffer, at: number): number {
  return readInt32(buffer, recordBodyStart(buffer, at) - 16)
}
export function recordPreparedTransactionOffset(buffer: Buffer, at: number): number {
  return readInt64(buffer, recordBodyStart(buffer, at) - 12)
}

export function recordBodyStart(buffer: Buffer, at: number): number {
  return storeTimestampAt(buffer, at) + 8 + storeHostLength(buffer, at) + 16
}
export function recordBodyLength(buffer: Buffer, at: number): number {
  return readInt32(buffer, recordBodyStart(buffer, at) - 4)
}
/** The body, as a view. */
export function recordBody(buffer: Buffer, at: number): Buffer {
  const start = recordBodyStart(buffer, at)
  return buffer.subarray(start, start + readInt32(buffer, start - 4))
}

export function recordTopicStart(buffer: Buffer, at: number): number {
  const bodyStart = recordBodyStart(buffer, at)
  return bodyStart + readInt32(buffer, bodyStart - 4) + (isV2(buffer, at) ? 2 : 1)
}
export function recordTopicLength(buffer: Buffer, at: number): number {
  return topicLengthBefore(buffer, at, recordTopicStart(buffer, at))
}
/** Like `recordTopicLength`, when the topic's start position is already known. */
export function topicLengthBefore(buffer: Buffer, at: number, topicStart: number): number {
  return isV2(buffer, at) ? readUInt16(buffer, topicStart - 2) : (buffer[topicStart - 1] ?? 0)
}
export function recordTopic(buffer: Buffer, at: number): string {
  const start = recordTopicStart(buffer, at)
  return buffer.toString('utf8', start, start + recordTopicLength(buffer, at))
}

/** The properties extend from this position to the end of the record. */
export function recordPropertiesStart(buffer: Buffer, at: number): number {
  const topicStart = recordTopicStart(buffer, at)
  return topicStart + topicLengthBefore(buffer, at, topicStart) + 2
}
/** The encoded properties, as a view. */
export function recordProperties(buffer: Buffer, at: number): Buffer {
  return buffer.subarray(recordPropertiesStart(buffer, at), at + recordSize(buffer, at))
}

/** The body checksum: zlib's CRC-32 with the top bit cleared (RocketMQ UtilAll.crc32). */
export function bodyCrc(body: Uint8Array): number {
  return crc32(body) & 0x7fffffff
}

function isV2(buffer: Buffer, at: number): boolean {
  return buffer[at + 7] === (RECORD_MAGIC_V2 & 0xff)
}

export function storeTimestampAt(buffer: Buffer, at: number): number {
  return at + (((buffer[at + 39] ?? 0) & SysFlag.bornHostV6) === 0 ? 56 : 68)
}

export function storeHostLength(buffer: Buffer, at: number): number {
  return ((buffer[at + 39] ?? 0) & SysFlag.storeHostV6) === 0 ? 8 : 20
}

function readHost(buffer: Buffer, start: number, end: number): Host {
  return { ip: buffer.subarray(start, end - 4), port: readInt32(buffer, end - 4) }
}

function badRecord(at: number, problem: string): Error {
  return messageErrors.create('MESSAGE_BAD_RECORD', `invalid record at byte ${at}: ${problem}`)
}
