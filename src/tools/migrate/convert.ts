/**
 * The second pass over the source: the entries of the new log. They depend only on the plan and the source, so every
 * node of a group and every attempt gets the same ones. An entry has the store time of its messages, from which its
 * segment ages.
 */
import { crc32 } from 'node:zlib'
import type { QueueStart } from '../../broker/foundation/common/queue-commands.ts'
import { offsetCommands } from '../../broker/foundation/metadata/consumer-offsets.ts'
import type { Command } from '../../broker/foundation/common/ports.ts'
import { survivorsEntry } from '../../broker/extensions/compaction/table.ts'
import type { Tables } from '../../broker/features.ts'
import type { Queue } from '../../broker/foundation/replication/queue-copier.ts'
import { withStockListings } from '../../message/logical-queues.ts'
import { draftFrom } from '../../message/real-destination.ts'
import {
  decodeRecord,
  type Host,
  type RecordDraft,
  recordOffset,
  recordQueueId,
  recordQueueOffset,
  recordStoreTimestampMs,
  recordSysFlag,
  recordTopic,
  type StoredMessage,
} from '../../message/record.ts'
import { stockMessagesOf } from '../../message/stock-state.ts'
import { SysFlag, takesQueueOffset } from '../../message/sys-flag.ts'
import { SystemTopic } from '../../message/topic-name.ts'
import { groupCommands, topicCommands } from './definitions.ts'
import { badSource } from './errors.ts'
import { SourceQueue } from './source-queue.ts'
import { StockLog, withRecord } from './stock-log.ts'
import { queueKey } from './stock-queues.ts'
import type { StockStore } from './stock-store.ts'
import type { Plan, QueuePlan } from './survey.ts'

/** The drafts are valid until the next entry is requested. */
export interface Entry {
  readonly timestampMs: number
  readonly command?: Command
  readonly drafts?: readonly RecordDraft[]
  readonly queueOffsets?: readonly number[]
  /** Instead of the above: consecutive messages that are unreadable. */
  readonly lost?: QueueStart & { readonly count: number }
}

/** A reader loads a whole entry for one message. */
const ENTRY_BYTES = 128 * 1024
const LOST_PER_ENTRY = 1_000
/**
 * A message that is older than its entry by more than this starts a new entry. The log records a step back of the
 * clock, but only between entries.
 */
const CLOCK_STEP_MS = 1_000
const PENDING_TOPICS: ReadonlySet<string> = new Set([
  SystemTopic.schedule,
  SystemTopic.timer,
  SystemTopic.transactionHalf,
])
/**
 * The `sysFlag` bits that are copied. The higher bits are RaftMQ's own, which a client of RocketMQ could have set.
 * `storeHostV6` is left out because the store host may change.
 */
const COPIED_FLAGS = 0xffff & ~SysFlag.storeHostV6

/**
 * One step of FNV-1a with the low 32 bits of `value`. A call of `crc32` for each field would cost more than copying the
 * message.
 */
const mixed = (checksum: number, value: number): number => Math.imul(checksum ^ value, 0x01000193) >>> 0

/** The number of messages in each queue, and a checksum of all that a migration keeps of them, in order. */
export class Tally {
  readonly queues = new Map<string, { messages: number; checksum: number }>()

  add(message: StoredMessage, queueOffset = message.queueOffset, properties = message.properties): void {
    const key = queueKey(message.topic, message.queueId)
    const queue = this.queues.getOrInsertComputed(key, () => ({ messages: 0, checksum: 0 }))
    const { bodyCrc, flag, sysFlag, bornTimestampMs, bornHost, storeTimestampMs, reconsumeTimes } = message
    let { checksum } = queue
    for (const field of [
      queueOffset,
      bodyCrc,
      flag,
      sysFlag & COPIED_FLAGS,
      bornTimestampMs,
      storeTimestampMs,
      reconsumeTimes,
    ]) {
      checksum = mixed(mixed(checksum, field), field / 2 ** 32)
    }
    for (const byte of bornHost.ip) checksum = mixed(checksum, byte)
    queue.messages++
    queue.checksum = crc32(properties, mixed(checksum, bornHost.port))
  }

  countOf(topic: string): number {
    return [...this.queues].reduce(
      (sum, [key, { messages }]) => (key.startsWith(`${topic}@`) ? sum + messages : sum),
      0,
    )
  }
}

export interface ConverterDeps {
  readonly store: StockStore
  readonly plan: Plan
  readonly tables: Pick<Tables, 'topics' | 'groups' | 'offsets'>
  /** For offset message ids. Undefined keeps that of the source. */
  readonly storeHost: Host | undefined
}

export class Converter {
  readonly tally = new Tally()
  readonly #deps: ConverterDeps
  readonly #log: StockLog
  readonly #queues = new Map<string, SourceQueue>()
  #timestampMs: number
  #buffer = Buffer.allocUnsafe(ENTRY_BYTES)
  #bytes = 0
  #drafts: RecordDraft[] = []
  #queueOffsets: number[] = []

  constructor(deps: ConverterDeps) {
    this.#deps = deps
    this.#log = new StockLog(deps.store.files)
    this.#timestampMs = deps.plan.firstMs
  }

  /** The CommitLog offset that the pass has reached. */
  get offset(): number {
    return this.#log.end
  }

  /** Throws `MIGRATION_SOURCE` if the records differ from those of the first pass. */
  *entries(): Generator<Entry> {
    const { store, plan } = this.#deps
    yield* this.#definitions()
    let checksum = 0
    for (const record of this.#log.records(plan.endOffset)) {
      if (record === undefined) continue
      checksum = withRecord(checksum, record)
      if (!takesQueueOffset(recordSysFlag(record, 0)) || plan.invalid.has(recordOffset(record, 0))) continue
      const topic = recordTopic(record, 0)
      const key = queueKey(topic, recordQueueId(record, 0))
      const queue = this.#queues.get(key)
      if (queue === undefined) {
        if (PENDING_TOPICS.has(topic)) yield* this.#pending(record, key)
      } else if (recordOffset(record, 0) >= (plan.queues.get(key)?.firstOffset ?? 0)) yield* this.#queued(record, queue)
    }
    if (checksum !== plan.checksum) throw badSource(`the CommitLog of ${store.root} changed during the migration`)
    if (this.#drafts.length > 0) yield this.#take()
    for (const [key, queue] of this.#queues) yield* this.#lost(queue, queue.next, plan.queues.get(key)?.max ?? 0)
  }

  /** What precedes the records of the CommitLog: topics, the starts of their queues, and consumer groups. */
  *#definitions(): Generator<Entry> {
    const { store, plan, tables } = this.#deps
    const timestampMs = plan.firstMs
    for (const command of topicCommands(plan.definitions, tables)) yield { timestampMs, command }
    for (const [key, { topic, queueId, max, firstOffset, survivors }] of plan.queues) {
      if (survivors !== undefined) yield* this.#survivors({ topic, queueId }, survivors)
      // A queue that has records starts at the first one.
      if (firstOffset < Infinity) this.#queues.set(key, new SourceQueue(topic, queueId, store.queueEnds.get(key)))
      else if (survivors === undefined) {
        yield { timestampMs, command: offsetCommands.restartQueue({ topic, queueId, queueOffset: max }) }
      }
    }
    for (const command of groupCommands(plan.definitions, plan.pops, tables)) yield { timestampMs, command }
  }

  /** Copies a record of one of `PENDING_TOPICS`, if it is still pending. */
  *#pending(record: Buffer, key: string): Generator<Entry> {
    const properties = this.#deps.plan.pending.pendingProperties(decodeRecord(record, 0))
    if (properties === undefined) return
    if (this.#isFull(record)) yield this.#take()
    // The queues of pending messages have no consumers, so their queueOffsets are reassigned.
    this.#add(record, this.tally.queues.get(key)?.messages ?? 0, Buffer.from(properties))
  }

  /** Copies the messages of a record to their original queue offsets. */
  *#queued(record: Buffer, queue: SourceQueue): Generator<Entry> {
    for (const message of stockMessagesOf(record)) {
      const next = queue.messages === 0 ? Infinity : queue.next
      const queueOffset = recordQueueOffset(message, 0)
      if (!queue.add(queueOffset, recordOffset(message, 0), message.length)) continue
      if (queueOffset > next) yield* this.#lost(queue, next, queueOffset)
      if (this.#isFull(message)) yield this.#take()
      this.#add(message, queueOffset)
    }
  }

  *#survivors(queue: Queue, planned: NonNullable<QueuePlan['survivors']>): Generator<Entry> {
    const { store, plan } = this.#deps
    let from = 0
    let checksum = 0
    const page = (next: number): Entry => {
      const { drafts, queueOffsets } = this.#take()
      const messages = drafts.map((draft, at) => {
        return { queueOffset: queueOffsets[at] ?? 0, storeTimestampMs: draft.originalStoreTimestampMs ?? 0, ...draft }
      })
      return { timestampMs: plan.firstMs, queueOffsets, ...survivorsEntry(queue, { from, next }, messages) }
    }
    for (const message of store.survivors(queue.topic, queue.queueId, planned.end)) {
      const queueOffset = recordQueueOffset(message, 0)
      checksum = crc32(message, checksum)
      if (this.#isFull(message)) {
        yield page(queueOffset)
        from = queueOffset
      }
      this.#add(message, queueOffset)
    }
    if (checksum !== planned.checksum) {
      throw badSource(`the compaction log of ${queue.topic} changed during the migration`)
    }
    yield page(planned.end)
  }

  #isFull(record: Buffer): boolean {
    if (this.#drafts.length === 0) return false
    return (
      this.#bytes + record.length > ENTRY_BYTES || recordStoreTimestampMs(record, 0) < this.#timestampMs - CLOCK_STEP_MS
    )
  }

  #add(record: Buffer, queueOffset: number, changedProperties?: Buffer): void {
    if (record.length > this.#buffer.length) this.#buffer = Buffer.allocUnsafe(record.length)
    this.#buffer.set(record, this.#bytes)
    // The reader has verified the body.
    const message = decodeRecord(this.#buffer, this.#bytes, false)
    this.#bytes += record.length
    const { storeTimestampMs } = message
    const stock = { sysFlag: message.sysFlag & COPIED_FLAGS, properties: changedProperties ?? message.properties }
    const { sysFlag, properties } = withStockListings(stock, changedProperties !== undefined)
    const storeHost = this.#deps.storeHost ?? message.storeHost
    const changes = {
      originalStoreTimestampMs: storeTimestampMs,
      sysFlag,
      storeHost,
      properties,
    }
    this.#timestampMs = Math.max(storeTimestampMs, this.#drafts.length === 0 ? 0 : this.#timestampMs)
    this.#drafts.push(draftFrom(message, changes))
    this.#queueOffsets.push(queueOffset)
    this.tally.add(message, queueOffset, properties)
  }

  #take(): Required<Pick<Entry, 'timestampMs' | 'drafts' | 'queueOffsets'>> {
    const entry = { timestampMs: this.#timestampMs, drafts: this.#drafts, queueOffsets: this.#queueOffsets }
    this.#bytes = 0
    this.#drafts = []
    this.#queueOffsets = []
    return entry
  }

  *#lost({ topic, queueId }: SourceQueue, from: number, to: number): Generator<Entry> {
    if (from < to && this.#drafts.length > 0) yield this.#take()
    for (let queueOffset = from; queueOffset < to; queueOffset += LOST_PER_ENTRY) {
      const count = Math.min(LOST_PER_ENTRY, to - queueOffset)
      yield { timestampMs: this.#timestampMs, lost: { topic, queueId, queueOffset, count } }
    }
  }
}
