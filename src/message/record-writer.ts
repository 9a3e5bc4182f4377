/** Writes stored messages, as `record.ts` lays them out. */
// The global of this name is a getter, which is called for each use.
import { Buffer } from 'node:buffer'
import { assert } from '../lib/assert.ts'
import { bodyCrc } from './body-crc.ts'
import { writeInt32, writeInt64 } from './int64.ts'
import { PROPERTIES_BYTES_MAX, RECORD_MAGIC_V1, RECORD_MAGIC_V2, recordBodyLength } from './record.ts'
import { recordBodyStart, recordPropertiesStart, storeHostLength, storeTimestampAt } from './record.ts'
import type { Host, RecordDraft, RecordHead, RecordStamp } from './record.ts'
import { SysFlag } from './sys-flag.ts'

/** Longest topic of a V1 record: Java reads its length as a signed byte. */
const V1_TOPIC_BYTES_MAX = 127

/** What a record has of its own, among those of one batch. */
export interface RecordContent {
  readonly flag: number
  readonly body: Uint8Array
  readonly properties: Uint8Array
}

/** Bytes that `writeRecord` takes for `draft`. */
export function recordLength(draft: RecordDraft): number {
  return emptyRecordLength(draft) + draft.body.length + draft.properties.length
}

/** Bytes of a record without body and properties. */
export function emptyRecordLength({ topic, bornHost, storeHost }: RecordHead): number {
  const topicBytes = Buffer.byteLength(topic)
  const lengths = topicBytes > V1_TOPIC_BYTES_MAX ? 8 : 7
  return 68 + hostLength(bornHost) + hostLength(storeHost) + lengths + topicBytes
}

/**
 * Writes the record into `target[at, at + recordLength(draft))` and returns its length. The caller has validated the
 * draft (limits of topic and properties): a breach here is our bug.
 */
export function writeRecord(draft: RecordDraft, target: Buffer, at: number, stamp: RecordStamp): number {
  return writeRecordOf(draft, draft, target, at, stamp)
}

/** As `writeRecord`, of a draft in two pieces. */
export function writeRecordOf(
  head: RecordHead,
  content: RecordContent,
  target: Buffer,
  at: number,
  stamp: RecordStamp,
): number {
  const { bornHost, storeHost, topic } = head
  const topicBytes = Buffer.byteLength(topic)
  const isV2 = topicBytes > V1_TOPIC_BYTES_MAX
  assert(topicBytes <= 32_767, 'topic of a record is over 32,767 bytes')
  let sysFlag = head.sysFlag & ~(SysFlag.bornHostV6 | SysFlag.storeHostV6)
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
  return fillIn(content, target, at, end, stamp)
}

/** As `writeRecord`, with the head and the store time of the record at `modelAt` of the same `target`: those are copied. */
export function writeRecordLike(
  modelAt: number,
  content: RecordContent,
  target: Buffer,
  at: number,
  stamp: RecordStamp,
): number {
  const bodyStart = recordBodyStart(target, modelAt)
  const topicFrom = bodyStart + recordBodyLength(target, modelAt)
  const topicTo = recordPropertiesStart(target, modelAt) - 2
  const topicAt = at + bodyStart - modelAt + content.body.length
  target.copyWithin(at, modelAt, bodyStart)
  target.copyWithin(topicAt, topicFrom, topicTo)
  return fillIn(content, target, at, topicAt + topicTo - topicFrom, stamp)
}

/** Writes all but head and topic, which ends at `topicEnd`. Returns the length of the record. */
function fillIn(content: RecordContent, target: Buffer, at: number, topicEnd: number, stamp: RecordStamp): number {
  const { flag, body, properties } = content
  const bodyStart = recordBodyStart(target, at)
  const end = topicEnd + 2 + properties.length
  assert(properties.length <= PROPERTIES_BYTES_MAX, 'properties of a record are over 32,767 bytes')
  assert(end <= target.length, 'a record was written beyond its buffer')
  writeInt32(target, at, end - at)
  writeInt32(target, at + 8, bodyCrc(body))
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

/** `record` as if `host` had stored it, in a copy; as it is where the address of that has another length. */
export function withStoreHost(record: Buffer, host: Host): Buffer {
  if (storeHostLength(record, 0) !== hostLength(host)) return record
  const copy = Buffer.from(record)
  writeHost(copy, storeTimestampAt(copy, 0) + 8, host)
  return copy
}

function hostLength(host: Host): number {
  return host.ip.length + 4
}

function writeHost(target: Buffer, at: number, host: Host): number {
  const { ip } = host
  assert(ip.length === 4 || ip.length === 16, 'an address of % bytes', ip.length)
  for (let i = 0; i < ip.length; i++) target[at + i] = ip[i] ?? 0
  writeInt32(target, at + ip.length, host.port)
  return at + ip.length + 4
}
