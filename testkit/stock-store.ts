/**
 * Writes large RocketMQ stores without a JVM, in the layout of those that test/tools/migrate/stores records from real
 * brokers.
 */
import { mkdirSync, truncateSync, writeFileSync, appendFileSync } from 'node:fs'
import { join } from 'node:path'
import { encodeProperties } from '../src/message/properties.ts'
import type { RecordDraft } from '../src/message/record.ts'
import { recordLength, writeRecord } from '../src/message/record-writer.ts'

export interface StockMessage extends Partial<Omit<RecordDraft, 'properties'>> {
  readonly topic: string
  readonly storeTimestampMs: number
  readonly properties?: Readonly<Record<string, string>>
}

const HOST = { ip: Uint8Array.of(10, 0, 0, 1), port: 10_911 }
const BLANK_MAGIC = 0xcbd43194
const BLANK_BYTES = 8
const UNIT_BYTES = 20
const BUFFER_BYTES = 8 << 20

const fileName = (start: number): string => String(start).padStart(20, '0')

/** Writes the CommitLog, the consume queues and `topics.json`. Returns the size of the log. */
export function writeStockStore(root: string, messages: Iterable<StockMessage>, fileBytes = 1 << 30): number {
  for (const name of ['commitlog', 'config']) mkdirSync(join(root, name), { recursive: true })
  const queues = new Map<string, number[]>()
  const topics = new Map<string, number>()
  const buffer = Buffer.alloc(BUFFER_BYTES)
  let start = 0
  let offset = 0
  let buffered = 0
  const flush = (endsFile: boolean): void => {
    const path = join(root, 'commitlog', fileName(start))
    appendFileSync(path, buffer.subarray(0, buffered))
    buffered = 0
    if (endsFile) truncateSync(path, fileBytes)
  }
  for (const { storeTimestampMs, properties = {}, ...fields } of messages) {
    const head = { queueId: 0, flag: 0, sysFlag: 0, reconsumeTimes: 0, preparedTransactionOffset: 0 }
    const origin = { bornTimestampMs: storeTimestampMs, bornHost: HOST, storeHost: HOST, body: Buffer.alloc(0) }
    const draft = { ...head, ...origin, ...fields, properties: encodeProperties(Object.entries(properties)) }
    const size = recordLength(draft)
    if (buffered + size + BLANK_BYTES > BUFFER_BYTES) flush(false)
    if (offset + size + BLANK_BYTES > start + fileBytes) {
      buffered = buffer.writeUInt32BE(BLANK_MAGIC, buffer.writeInt32BE(start + fileBytes - offset, buffered))
      flush(true)
      start += fileBytes
      offset = start
    }
    const key = join(draft.topic, String(draft.queueId))
    const units = queues.get(key) ?? []
    queues.set(key, units)
    topics.set(draft.topic, Math.max(draft.queueId + 1, topics.get(draft.topic) ?? 0))
    buffered += writeRecord(draft, buffer, buffered, { queueOffset: units.length / 2, offset, storeTimestampMs })
    units.push(offset, size)
    offset += size
  }
  flush(true)
  for (const [key, units] of queues) {
    const bytes = Buffer.alloc((units.length / 2 + 1) * UNIT_BYTES)
    for (let at = 0; at < units.length; at += 2) {
      bytes.writeInt32BE(units[at + 1] ?? 0, bytes.writeBigInt64BE(BigInt(units[at] ?? 0), (at / 2) * UNIT_BYTES))
    }
    mkdirSync(join(root, 'consumequeue', key), { recursive: true })
    writeFileSync(join(root, 'consumequeue', key, fileName(0)), bytes)
  }
  const rows = [...topics].map(
    ([topicName, count]) => [topicName, { topicName, readQueueNums: count, writeQueueNums: count }] as const,
  )
  writeFileSync(join(root, 'config/topics.json'), JSON.stringify({ topicConfigTable: Object.fromEntries(rows) }))
  return offset
}
