/** The retained message of each topic. The table holds a copy of the record, which therefore outlives log retention. */
import { TableRows } from '../metadata/table-rows.ts'
import { MqttRecord } from './records.ts'
import { TopicIndex } from './topic-index.ts'
import { matches, matchUnits } from './topics.ts'

interface Retained {
  readonly topic: string
  readonly queueOffset: number
  readonly expiresAtMs: number
  /** In base64. A string does not keep a pooled buffer alive. */
  readonly record: string
}

/** The memory that a message costs in addition to its record. */
const OVERHEAD_BYTES = 256

/** The work for one page of `find`, in the units of `pace`. */
const PAGE_UNITS = 1_000

const bytesOf = (row: Retained | undefined): number =>
  row === undefined ? 0 : OVERHEAD_BYTES + row.topic.length + row.record.length

export class RetainedMessages {
  readonly rows = new TableRows<Retained>()
  readonly expiring = new Set<Retained>()
  readonly #byQueueOffset = new Map<number, Retained>()
  readonly #byTopic = new TopicIndex((queueOffset) => this.#byQueueOffset.has(queueOffset))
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

  /**
   * The lowest queue offsets in `[from, to)` of the messages that match `filter`, and the work that it took. If `next` is
   * set, there may be more from there on, even if none was found.
   */
  find(filter: string, from: number, to: number): { queueOffsets: number[]; next: number | undefined; units: number } {
    const queueOffsets: number[] = []
    const exact = this.rows.get(filter)?.queueOffset ?? -1
    const candidates = /[+#]/.test(filter) ? this.#byTopic.candidates(filter, from) : exact >= from ? [exact] : []
    let units = 0
    for (const queueOffset of candidates) {
      if (queueOffset >= to) break
      if (units >= PAGE_UNITS) return { queueOffsets, next: queueOffset, units }
      const topic = this.#byQueueOffset.get(queueOffset)?.topic
      units += 0.5 + matchUnits(filter, topic ?? '')
      if (topic !== undefined && matches(filter, topic)) queueOffsets.push(queueOffset)
    }
    return { queueOffsets, next: undefined, units }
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
    this.#byTopic.delete(row.topic)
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
    this.#byTopic.clear()
    this.expiring.clear()
    this.#bytes = 0
    for (const row of [...this.rows.values()].sort((a, b) => a.queueOffset - b.queueOffset)) this.#index(row)
  }

  #index(row: Retained): void {
    this.#byQueueOffset.set(row.queueOffset, row)
    this.#byTopic.add(row.topic, row.queueOffset)
    if (row.expiresAtMs < Infinity) this.expiring.add(row)
    this.#bytes += bytesOf(row)
  }
}
