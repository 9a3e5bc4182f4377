/** The retained message of each topic. The table holds a copy of the record, which therefore outlives log retention. */
import { TableRows } from '../metadata/table-rows.ts'
import { MqttRecord } from './records.ts'
import { matches } from './topics.ts'

interface Retained {
  readonly topic: string
  readonly queueOffset: number
  readonly expiresAtMs: number
  /** In base64. A string does not keep a pooled buffer alive. */
  readonly record: string
}

/** The memory that a message costs in addition to its record. */
const OVERHEAD_BYTES = 256

const bytesOf = (row: Retained | undefined): number =>
  row === undefined ? 0 : OVERHEAD_BYTES + row.topic.length + row.record.length

export class RetainedMessages {
  readonly rows = new TableRows<Retained>()
  readonly expiring = new Set<Retained>()
  /** In ascending order. */
  readonly #byQueueOffset = new Map<number, Retained>()
  #bytes = 0

  get bytes(): number {
    return this.#bytes
  }

  /** An estimate of how much `bytes` grows if `topic` retains a record of this size. */
  growth(topic: string, recordBytes: number): number {
    return OVERHEAD_BYTES + topic.length + Math.ceil(recordBytes / 3) * 4 - bytesOf(this.rows.get(topic))
  }

  recordAt(queueOffset: number): Buffer | undefined {
    const row = this.#byQueueOffset.get(queueOffset)
    return row && Buffer.from(row.record, 'base64')
  }

  /** The lowest `count` queue offsets in `[from, to)` of the messages that match `filter`. */
  find(filter: string, from: number, to: number, count: number): number[] {
    const wildcardAt = filter.search(/[+#]/)
    const exact = this.rows.get(filter)
    const candidates = wildcardAt >= 0 ? this.#byQueueOffset.values() : exact === undefined ? [] : [exact]
    const prefix = filter.slice(0, Math.max(0, wildcardAt - 1))
    const levels = filter.split('/')
    const found: number[] = []
    for (const { topic, queueOffset } of candidates) {
      if (queueOffset >= to || found.length === count) break
      if (queueOffset >= from && topic.startsWith(prefix) && matches(levels, topic)) found.push(queueOffset)
    }
    return found
  }

  /** An empty payload only deletes the previous message (MQTT 5 §3.3.1.3). */
  set(record: Buffer): void {
    const { topic = '', queueOffset, expiresAtMs, isEmpty } = new MqttRecord(record)
    this.delete(this.rows.get(topic)?.queueOffset ?? -1)
    if (isEmpty) return
    const row = { topic, queueOffset, expiresAtMs, record: record.toString('base64') }
    this.rows.set(topic, row)
    this.#index(row)
  }

  delete(queueOffset: number): void {
    const row = this.#byQueueOffset.get(queueOffset)
    if (row === undefined) return
    this.rows.delete(row.topic)
    this.#byQueueOffset.delete(queueOffset)
    this.expiring.delete(row)
    this.#bytes -= bytesOf(row)
  }

  load(rows: Iterable<readonly [topic: string, record: unknown]>): void {
    this.rows.load(rows, (value, topic) => {
      const record = String(value)
      const { queueOffset, expiresAtMs } = new MqttRecord(Buffer.from(record, 'base64'))
      return { topic, queueOffset, expiresAtMs, record }
    })
    this.#byQueueOffset.clear()
    this.expiring.clear()
    this.#bytes = 0
    for (const row of [...this.rows.values()].sort((a, b) => a.queueOffset - b.queueOffset)) this.#index(row)
  }

  #index(row: Retained): void {
    this.#byQueueOffset.set(row.queueOffset, row)
    if (row.expiresAtMs < Infinity) this.expiring.add(row)
    this.#bytes += bytesOf(row)
  }
}
