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

/** A row, its entries in the indexes, of which `TopicIndex` has one for each level, and its record in base64. */
const rowBytes = (topic: string, recordLength: number): number => 256 + topic.length + recordLength

/** The work for one page of `find`, in the units of `pace`. */
const PAGE_UNITS = 1_000

export class RetainedMessages {
  readonly rows = new TableRows<Retained>({
    name: 'mqttRetained',
    bytes: ({ record }, topic) => rowBytes(topic, record.length),
  })
  readonly expiring = new Set<Retained>()
  readonly #byQueueOffset = new Map<number, Retained>()
  readonly #byTopic = new TopicIndex((queueOffset) => this.#byQueueOffset.has(queueOffset))

  /** How many bytes are added if `topic` retains a record of this size. */
  growth(topic: string, recordBytes: number): number {
    return TableRows.bytesOfNew(topic, rowBytes(topic, Math.ceil(recordBytes / 3) * 4)) - this.rows.bytesAt(topic)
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
    for (const row of [...this.rows.values()].sort((a, b) => a.queueOffset - b.queueOffset)) this.#index(row)
  }

  #index(row: Retained): void {
    this.#byQueueOffset.set(row.queueOffset, row)
    this.#byTopic.add(row.topic, row.queueOffset)
    if (row.expiresAtMs < Infinity) this.expiring.add(row)
  }
}
