/** Collects log records, and encodes them as a pack (`objects.ts`). */
import { present } from '../../../lib/assert.ts'
import type { Block, BufferPool } from '../../../lib/buffer-pool.ts'
import { BatchRecord, isBatchRecord } from '../../../message/batch-record.ts'
import { nextInBatch, propertiesStartInBatch } from '../../../message/batch.ts'
import { indexedRanges, locateIndexed } from '../../../message/properties.ts'
import {
  recordOffset,
  recordPropertiesStart,
  recordQueueOffset,
  recordSize,
  recordStoreTimestampMs,
} from '../../../message/record.ts'
import { javaHashCodeOfBytes } from '../../../message/tags-code.ts'
import {
  bodyStart,
  bucketCount,
  compareSeries,
  type Entry,
  ENTRY_BYTES,
  indexStart,
  KEY_BYTES,
  keyHash,
  keysStart,
  type ObjectRef,
  offsetHash,
  type Series,
  seriesKey,
  writeEntry,
} from './objects.ts'

/** An object that is ready to be written. */
export interface Draft extends Omit<ObjectRef, 'key' | 'writtenMs'> {
  /** Writes the object's `length` bytes. */
  encode(this: void, target: Buffer): Promise<void>
}

/** Counts work, and returns a promise when the caller must yield (`workMeter`). */
export type Spend = (units: number) => Promise<void> | undefined

/** A pull reads whole blocks. */
const BLOCK_BYTES = 32 * 1024
const SLAB_BYTES = 128 * 1024
/** The memory that a builder needs for a queue, a record and a key, besides the record's bytes. */
const QUEUE_COST = 160
const RECORD_COST = 48
const KEY_COST = 24
const SPACE = 0x20

export class PackBuilder {
  /** An estimate of the memory in use, which is more than the size of the pack. */
  cost = 0
  readonly #pool: BufferPool
  readonly #slabs: Block[] = []
  #slabBytes = 0
  /** The numbers of each queue's records. The arrays below are indexed by these numbers. */
  readonly #queues = new Map<string, { readonly series: Series; readonly records: number[] }>()
  readonly #slabOf: Buffer[] = []
  readonly #startOf: number[] = []
  readonly #endQueueOffsetOf: number[] = []
  /** A hash and a record number for each key. */
  readonly #keys: number[] = []
  readonly #spans = indexedRanges()
  readonly #range = { from: Infinity, to: 0, minMs: Infinity, maxMs: -Infinity }

  constructor(pool: BufferPool) {
    this.#pool = pool
  }

  /** Copies the valid record at `at`, which may be a batch record. The records of a queue must be added in order. */
  add(series: Series, source: Buffer, at: number): void {
    const size = recordSize(source, at)
    const number = this.#startOf.length
    const keysBefore = this.#keys.length
    let slab = this.#slabs.at(-1)?.bytes
    if (slab === undefined || this.#slabBytes + size > slab.length) {
      const block = this.#pool.acquire(Math.max(size, SLAB_BYTES))
      this.#slabs.push(block)
      this.#slabBytes = 0
      slab = block.bytes
      this.cost += slab.length
    }
    this.#slabOf.push(slab)
    this.#startOf.push(this.#slabBytes)
    this.#slabBytes += source.copy(slab, this.#slabBytes, at, at + size)
    this.#recordsOf(series).push(number)

    const offset = recordOffset(source, at)
    const timestampMs = recordStoreTimestampMs(source, at)
    const range = this.#range
    range.from = Math.min(range.from, offset)
    range.to = Math.max(range.to, offset + size)
    range.minMs = Math.min(range.minMs, timestampMs)
    range.maxMs = Math.max(range.maxMs, timestampMs)

    let last = recordQueueOffset(source, at)
    this.#index(series.topicId, source, recordPropertiesStart(source, at), at + size)
    if (isBatchRecord(source, at)) {
      // Hash the keys of each message in the batch again. The hashes in the record's own index section cannot be
      // reused: they include the name of the topic, whereas those of a pack include its id.
      const record = new BatchRecord(source, at)
      const batch = record.open()
      for (let n = 0; n < record.messages; n++) {
        const start = record.locate(batch, n)
        this.#keys.push(offsetHash(record.offsetOf(n)), number)
        this.#index(series.topicId, batch, propertiesStartInBatch(batch, start), nextInBatch(batch, start))
      }
      last += record.messages - 1
    } else this.#keys.push(offsetHash(offset), number)
    this.#endQueueOffsetOf.push(last + 1)
    this.cost += RECORD_COST + (KEY_COST * (this.#keys.length - keysBefore)) / 2
  }

  /** The builder must not be empty. The draft is valid until `release`. */
  async draft(spend: Spend): Promise<Draft> {
    const queues = [...this.#queues.values()].sort((a, b) => compareSeries(a.series, b.series))
    const positions = new Uint32Array(this.#startOf.length)
    const entries: Entry[] = []
    let bodyBytes = 0
    for (const { series, records } of queues) {
      let block: { -readonly [Field in keyof Entry]: Entry[Field] } | undefined
      for (const number of records) {
        const slab = present(this.#slabOf[number], 'the slab of a record')
        const at = this.#startOf[number] ?? 0
        if (block === undefined || block.bytes >= BLOCK_BYTES) {
          block = {
            first: recordQueueOffset(slab, at),
            end: 0,
            maxMs: -Infinity,
            bytes: 0,
            where: bodyBytes,
            ...series,
          }
          entries.push(block)
        }
        positions[number] = bodyBytes
        block.end = this.#endQueueOffsetOf[number] ?? 0
        block.maxMs = Math.max(block.maxMs, recordStoreTimestampMs(slab, at))
        block.bytes += recordSize(slab, at)
        bodyBytes += recordSize(slab, at)
        const turn = spend(1)
        if (turn !== undefined) await turn
      }
    }
    const layout = { level: 0, entries: entries.length, keys: this.#keys.length / 2 }
    const encode = async (target: Buffer): Promise<void> => {
      for (const [at, entry] of entries.entries()) {
        writeEntry(target, at * ENTRY_BYTES, entry)
        await spend(2)
      }
      await this.#encodeKeys(target, layout, positions, spend)
      const body = bodyStart(layout)
      for (const [number, slab] of this.#slabOf.entries()) {
        const at = this.#startOf[number] ?? 0
        const size = slab.copy(target, body + (positions[number] ?? 0), at, at + recordSize(slab, at))
        const turn = spend(1 + (size >>> 9))
        if (turn !== undefined) await turn
      }
    }
    return { ...layout, ...this.#range, length: bodyStart(layout) + bodyBytes, objects: 0, storedBytes: 0, encode }
  }

  release(): void {
    for (const block of this.#slabs.splice(0)) block.release()
  }

  /** A counting sort into buckets, which keeps the order of the log within each. */
  async #encodeKeys(
    target: Buffer,
    layout: Pick<ObjectRef, 'level' | 'entries' | 'keys'>,
    positions: Uint32Array,
    spend: Spend,
  ): Promise<void> {
    const keys = this.#keys
    const buckets = bucketCount(layout.keys)
    const next = new Uint32Array(buckets + 1)
    for (let at = 0; at < keys.length; at += 2) {
      const following = ((keys[at] ?? 0) % buckets) + 1
      next[following] = (next[following] ?? 0) + 1
    }
    for (let bucket = 0; bucket <= buckets; bucket++) {
      next[bucket] = (next[bucket] ?? 0) + (next[bucket - 1] ?? 0)
      target.writeUInt32BE(next[bucket] ?? 0, indexStart(layout) + 4 * bucket)
    }
    const start = keysStart(layout)
    for (let at = 0; at < keys.length; at += 2) {
      const hash = keys[at] ?? 0
      const slot = next[hash % buckets] ?? 0
      next[hash % buckets] = slot + 1
      target.writeUInt32BE(hash, start + slot * KEY_BYTES)
      target.writeUInt32BE(positions[keys[at + 1] ?? 0] ?? 0, start + slot * KEY_BYTES + 4)
      if (at % 2_048 === 0) await spend(200)
    }
  }

  #recordsOf(series: Series): number[] {
    const key = seriesKey(series)
    let queue = this.#queues.get(key)
    if (queue === undefined) {
      queue = { series, records: [] }
      this.#queues.set(key, queue)
      this.cost += QUEUE_COST
    }
    return queue.records
  }

  /** Adds the unique id, keys and tag in the properties `source[start, end)` to the record that was added last. */
  #index(topicId: number, source: Buffer, start: number, end: number): void {
    const spans = this.#spans
    const add = (from: number, to: number, isTag: boolean): void =>
      void this.#keys.push(keyHash(topicId, javaHashCodeOfBytes(source, from, to), isTag), this.#startOf.length - 1)
    locateIndexed(source, start, end, spans)
    if (spans.uniqueKey >= 0) add(spans.uniqueKey, spans.uniqueKeyEnd, false)
    if (spans.tags >= 0) add(spans.tags, spans.tagsEnd, true)
    for (let from = spans.keys, at = spans.keys; from >= 0 && at <= spans.keysEnd; at++) {
      if (at < spans.keysEnd && source[at] !== SPACE) continue
      if (at > from) add(from, at, false)
      from = at + 1
    }
  }
}
