/**
 * The index section of a batch record (`batch-record.ts`), from which replicas fill their consume queues and key index
 * without reading the messages. Only the leader builds it, in the one pass in which it validates a batch. Clients
 * cannot supply it.
 *
 *     per message   4  end of the message in the uncompressed batch
 *                   4  tags code
 *                   2  number of its hashes
 *     per hash      4  hash code for the key index (`message-keys.ts`), in the order of the messages
 */
import { Buffer } from 'node:buffer'
import { type BatchRange, checkBatchCount, checkedEndInBatch, propertiesStartInBatch } from './batch.ts'
import { writeInt32 } from './int64.ts'
import { MessageKeys } from './message-keys.ts'
import { hasProperty, type NameSet } from './properties.ts'
import { javaHashCode } from './tags-code.ts'

export const INDEX_ROW_BYTES = 10
export const INDEX_HASH_BYTES = 4

export interface ScannedBatch {
  readonly messages: number
  /** Whether any message has one of the properties that were asked for. */
  readonly hasProperty: boolean
  readonly index: Buffer
}

/** The scratch buffers are replaced after an unusually large batch. */
const SCRATCH_BYTES = 65_536

const keys = new MessageKeys()
let rows: Buffer = Buffer.alloc(0)
let hashes: Buffer = rows

/**
 * Validates a batch for `topic`, builds its index section, and looks for properties with these `names`, other than the
 * indexed ones. Throws `MESSAGE_BAD_BATCH`.
 */
export function scanBatch(topic: string, batch: Buffer, { start, end }: BatchRange, names: NameSet = []): ScannedBatch {
  keys.selectTopic(javaHashCode(topic))
  let messages = 0
  let hashesEnd = 0
  let isFound = false
  for (let at = start; at < end; messages++) {
    const next = checkedEndInBatch(batch, at, end)
    const propertiesStart = propertiesStartInBatch(batch, at)
    keys.read(batch, propertiesStart, next)
    isFound ||= keys.ranges.hasOthers && hasProperty(batch, propertiesStart, next, names)
    const { count } = keys
    const row = messages * INDEX_ROW_BYTES
    if (row + INDEX_ROW_BYTES > rows.length) rows = grown(rows, row + INDEX_ROW_BYTES)
    if (hashesEnd + count * INDEX_HASH_BYTES > hashes.length) {
      hashes = grown(hashes, hashesEnd + count * INDEX_HASH_BYTES)
    }
    writeInt32(rows, row, next - start)
    writeInt32(rows, row + 4, keys.tagsCode)
    rows[row + 8] = count >>> 8
    rows[row + 9] = count
    for (let n = 0; n < count; n++) {
      writeInt32(hashes, hashesEnd, keys.hashes[n] ?? 0)
      hashesEnd += INDEX_HASH_BYTES
    }
    at = next
  }
  const index = Buffer.allocUnsafe(messages * INDEX_ROW_BYTES + hashesEnd)
  hashes.copy(index, rows.copy(index, 0, 0, messages * INDEX_ROW_BYTES), 0, hashesEnd)
  if (index.length > SCRATCH_BYTES) {
    rows = Buffer.alloc(0)
    hashes = rows
  }
  checkBatchCount(messages)
  return { messages, hasProperty: isFound, index }
}

function grown(bytes: Buffer, length: number): Buffer {
  const larger = Buffer.allocUnsafeSlow(Math.max(SCRATCH_BYTES, 2 * length))
  bytes.copy(larger)
  return larger
}
