/** Encodes stored messages in the layout described in `record.ts`. */
// The global `Buffer` is a getter that would run on every use.
import { Buffer } from 'node:buffer'
import { assert } from '../lib/assert.ts'
import { rememberLast } from '../lib/remember-last.ts'
import { writeInt32, writeInt64 } from './int64.ts'
import {
  bodyCrc,
  type Host,
  PROPERTIES_BYTES_MAX,
  RECORD_MAGIC_V1,
  RECORD_MAGIC_V2,
  recordBodyLength,
  recordBodyStart,
  type RecordDraft,
  type RecordHead,
  recordPropertiesStart,
  type RecordStamp,
  recordSysFlag,
  storeHostLength,
  storeTimestampAt,
} from './record.ts'
import { SysFlag } from './sys-flag.ts'

/** Maximum topic length of a V1 record: Java reads the length as a signed byte. */
const V1_TOPIC_BYTES_MAX = 127

/** Admission, the statistics and the log each ask for the length of a record. */
const topicLength = rememberLast((topic: string) => Buffer.byteLength(topic))

/** The fields that differ between the records of a batch. */
export interface RecordContent extends Pick<RecordDraft, 'summed'> {
  readonly flag: number
  readonly body: Uint8Array
  readonly properties: Uint8Array
}

type RecordPosition = Pick<RecordStamp, 'queueOffset' | 'offset'>

/** The encoded size of `draft` in bytes. */
export function recordLength(draft: RecordDraft): number {
  return emptyRecordLength(draft) + draft.body.length + draft.properties.length
}

/** The encoded size of a record excluding its body and properties. */
export function emptyRecordLength(head: RecordHead): number {
  const topicBytes = topicLength(head.topic)
  return recordHeadLength(head) + (topicBytes > V1_TOPIC_BYTES_MAX ? 4 : 3) + topicBytes
}

/** The position of the body in a record. */
export function recordHeadLength({ bornHost, storeHost }: RecordHead): number {
  return 72 + hostLength(bornHost) + hostLength(storeHost)
}

/**
 * Writes the record into `target[at, at + recordLength(draft))` and returns its length. The caller must have validated
 * the topic and properties lengths.
 */
export function writeRecord(draft: RecordDraft, target: Buffer, at: number, stamp: RecordStamp): number {
  const length = writeRecordOf(draft, draft, target, at, stamp)
  if (draft.survivorQueueOffset !== undefined) markAsSurvivor(target, at)
  return length
}

export function markAsSurvivor(target: Buffer, at: number): void {
  writeInt32(target, at + 36, recordSysFlag(target, at) | SysFlag.survivor)
}

/** Like `writeRecord`, with the head and content passed separately. */
export function writeRecordOf(
  head: RecordHead,
  content: RecordContent,
  target: Buffer,
  at: number,
  stamp: RecordStamp,
): number {
  const { bornHost, storeHost, topic } = head
  const topicBytes = topicLength(topic)
  const isV2 = topicBytes > V1_TOPIC_BYTES_MAX
  assert(topicBytes <= 32_767, 'record topic exceeds 32,767 bytes')
  // The survivor bit is cleared, so that it comes neither from a client nor from a survivor that is copied, as for a
  // retry. Only `markAsSurvivor` sets it.
  let sysFlag = head.sysFlag & ~(SysFlag.bornHostV6 | SysFlag.storeHostV6 | SysFlag.survivor)
  if (bornHost.ip.length === 16) sysFlag |= SysFlag.bornHostV6
  if (storeHost.ip.length === 16) sysFlag |= SysFlag.storeHostV6

  writeInt32(target, at + 4, isV2 ? RECORD_MAGIC_V2 : RECORD_MAGIC_V1)
  writeInt32(target, at + 12, head.queueId)
  writeInt32(target, at + 36, sysFlag)
  writeInt64(target, at + 40, head.bornTimestampMs)
  let end = writeHost(target, at + 48, bornHost)
  writeInt64(target, end, stamp.storeTimestampMs)
  end = writeHost(target, end + 8, storeHost)
  writeInt32(target, end, head.reconsumeTimes)
  writeInt64(target, end + 4, head.preparedTransactionOffset)
  end += 16 + content.body.length
  if (isV2) target[end++] = topicBytes >>> 8
  target[end++] = topicBytes
  end += target.write(topic, end)
  return writeContent(content, target, at, end, stamp)
}

/** Like `writeRecord`, but copies the head and store time from the record at `templateAt` in the same `target`. */
export function writeRecordFromTemplate(
  templateAt: number,
  content: RecordContent,
  target: Buffer,
  at: number,
  stamp: RecordPosition,
): number {
  const bodyStart = recordBodyStart(target, templateAt)
  const topicFrom = bodyStart + recordBodyLength(target, templateAt)
  const topicTo = recordPropertiesStart(target, templateAt) - 2
  const topicAt = at + bodyStart - templateAt + content.body.length
  target.copyWithin(at, templateAt, bodyStart)
  target.copyWithin(topicAt, topicFrom, topicTo)
  return writeContent(content, target, at, topicAt + topicTo - topicFrom, stamp)
}

/** Writes everything except the head and the topic, which ends at `topicEnd`. Returns the record length. */
function writeContent(
  content: RecordContent,
  target: Buffer,
  at: number,
  topicEnd: number,
  stamp: RecordPosition,
): number {
  const { flag, body, properties, summed } = content
  const bodyStart = recordBodyStart(target, at)
  const end = topicEnd + 2 + properties.length
  assert(properties.length <= PROPERTIES_BYTES_MAX, 'record properties exceed 32,767 bytes')
  assert(end <= target.length, 'a record was written beyond its buffer')
  writeInt32(target, at, end - at)
  writeInt32(target, at + 8, summed?.body === body ? summed.crc : bodyCrc(body))
  writeInt32(target, at + 16, flag)
  writeInt64(target, at + 20, stamp.queueOffset)
  writeInt64(target, at + 28, stamp.offset)
  writeInt32(target, bodyStart - 4, body.length)
  target.set(body, bodyStart)
  target[topicEnd] = properties.length >>> 8
  target[topicEnd + 1] = properties.length
  target.set(properties, topicEnd + 2)
  return end - at
}

/** Returns a copy of `record` with its store host replaced, or `record` itself if the address lengths differ. */
export function withStoreHost(record: Buffer, host: Host): Buffer {
  if (storeHostLength(record, 0) !== hostLength(host)) return record
  const copy = Buffer.from(record)
  writeHost(copy, storeTimestampAt(copy, 0) + 8, host)
  return copy
}

/** A copy of a record with another queue offset. */
export function withQueueOffset(record: Buffer, queueOffset: number): Buffer {
  const copy = Buffer.from(record)
  writeInt64(copy, 20, queueOffset)
  return copy
}

function hostLength(host: Host): number {
  return host.ip.length + 4
}

function writeHost(target: Buffer, at: number, host: Host): number {
  const { ip } = host
  assert(ip.length === 4 || ip.length === 16, 'invalid IP address length %', ip.length)
  for (let i = 0; i < ip.length; i++) target[at + i] = ip[i] ?? 0
  writeInt32(target, at + ip.length, host.port)
  return at + ip.length + 4
}
