import { toError } from '../../../../src/lib/errors.ts'
import { findProperty } from '../../../../src/message/properties.ts'
import { decodeRecord, recordStoreTimestampMs, recordTopic } from '../../../../src/message/record.ts'
import { tagsCode } from '../../../../src/message/tags-code.ts'
import type { PullRequest, PullResult, PullStatus } from '../../../../src/store/consumequeue/consume-queue-pull.ts'
import type { RecordsByOffset } from '../../../../src/store/consumequeue/record-reader.ts'
import type { KeyQuery, KeyResult } from '../../../../src/store/indexes/key-query.ts'
import { storeErrors } from '../../../../src/store/common/errors.ts'
import type { LogicalQueues } from '../../../../src/store/logical/logical-queues.ts'
import { QueueView } from '../../../../src/store/consumequeue/queue-view.ts'
import type { MemoryLog } from './memory-log.ts'

/** A fake message store that reads from a `MemoryLog`. */
export class MemoryStore {
  readonly #log: MemoryLog
  /** While true, pulls wait until `read` is called, which simulates disk reads. */
  isSlow = false
  readonly waiting: (() => void)[] = []
  /** Simulates queues whose first message is far behind the end of the log. */
  isOld = false
  /** Offsets of corrupt records. */
  readonly corruptOffsets = new Set<number>()
  /** No replica has a valid copy of the corrupt records. */
  isUnrecoverable = false
  readonly #beforeRead: () => Promise<void> | undefined

  /** Every record read waits for the promise that `beforeRead` returns. */
  constructor(log: MemoryLog, beforeRead: () => Promise<void> | undefined = () => undefined) {
    this.#log = log
    this.#beforeRead = beforeRead
  }

  /** Logical queues take no memory from their budget, and are never trimmed. */
  readonly logical: Pick<LogicalQueues, 'state' | 'list' | 'count' | 'read' | 'growth' | 'usage'> = {
    state: (name) => {
      const records = this.#log.listed.get(name) ?? []
      const first = records[0]
      const last = records.at(-1)
      if (first === undefined || last === undefined) return undefined
      const lastStoredMs = recordStoreTimestampMs(last, 0)
      return { name, topic: recordTopic(first, 0), min: 0, max: records.length, lastStoredMs }
    },
    list: ({ topic }) => {
      const all = [...this.#log.listed.keys()].flatMap((name) => this.logical.state(name) ?? [])
      return { queues: all.filter((queue) => queue.topic === (topic ?? queue.topic)), cursor: undefined }
    },
    count: (topic) => this.logical.list({ topic, limit: Infinity }).queues.length,
    read: ({ name, queueOffset: from, maxCount, accept }) => {
      const all = (this.#log.listed.get(name) ?? []).map((record, queueOffset) => ({ queueOffset, record }))
      const examined = all.slice(from, from + maxCount)
      const messages = examined.filter(({ record }) => accept?.(record) !== false)
      return Promise.resolve({ messages, nextQueueOffset: from + examined.length, lost: 0 })
    },
    growth: () => 0,
    usage: () => [],
  }

  addOlderMessages(): void {}

  anyRecordAt(offset: number): Promise<Buffer | undefined> {
    return this.recordAt(offset)
  }

  isVisible(): boolean {
    return true
  }

  queueBounds(topic: string, queueId: number): { min: number; max: number } | undefined {
    return (queueId === 0 ? this.logical.state(topic) : undefined) ?? this.#log.bounds(topic, queueId)
  }

  nextQueueOffset(topic: string, queueId: number): number {
    return this.queueBounds(topic, queueId)?.max ?? 0
  }

  localMin(topic: string, queueId: number): number {
    return this.queueBounds(topic, queueId)?.min ?? 0
  }

  olderPart(_topic: string, _queueId: number, from: number): { bytes: number; end: number } {
    return { bytes: 0, end: from }
  }

  queue(topic: string, queueId: number): QueueView {
    const { min = 0, max = 0 } = this.queueBounds(topic, queueId) ?? {}
    return new QueueView(min, max)
  }

  setFloors(): void {}

  topics(): Iterable<string> {
    return new Set(Array.from(this.#log.queues.keys(), (key) => key.slice(0, key.lastIndexOf('@'))))
  }

  queueIds(topic: string): number[] {
    return Array.from(this.#log.queues.keys()).flatMap((key) =>
      key.startsWith(`${topic}@`) ? [Number(key.slice(topic.length + 1))] : [],
    )
  }

  readonly logStart = 0

  queueOffsetAt(topic: string, queueId: number, offset: number): Promise<number> {
    return Promise.resolve(this.#log.messages(topic, queueId).filter((message) => message.offset < offset).length)
  }

  get endOffset(): number {
    return this.#log.all().reduce((bytes, { length }) => bytes + length, 0)
  }

  pull(request: PullRequest): PullResult | Promise<PullResult> {
    const first = this.#log.queues.get(`${request.topic}@${request.queueId}`)?.[request.queueOffset]
    if (first !== undefined && this.corruptOffsets.has(decodeRecord(first, 0).offset)) {
      return Promise.reject(this.#corruptionError())
    }
    const wait = this.#beforeRead()
    if (wait !== undefined) return wait.then(() => this.#pull(request))
    const result = this.#pull(request)
    if (!this.isSlow) return result
    return new Promise((resolve) => this.waiting.push(() => resolve(result)))
  }

  #corruptionError(): Error {
    return storeErrors.create(this.isUnrecoverable ? 'STORE_LOST' : 'STORE_CORRUPT', 'the record is corrupt')
  }

  read(): void {
    for (const wake of this.waiting.splice(0)) wake()
  }

  async recordAt(offset: number): Promise<Buffer | undefined> {
    await this.#beforeRead()
    if (this.corruptOffsets.has(offset)) throw this.#corruptionError()
    return this.#log.all().find((record) => decodeRecord(record, 0).offset === offset)
  }

  async recordsAt(offsets: readonly number[]): Promise<RecordsByOffset> {
    const records = await Promise.all(offsets.map((offset) => this.recordAt(offset).catch(toError)))
    return new Map(offsets.map((offset, at) => [offset, records[at]]))
  }

  async byKey(query: KeyQuery): Promise<KeyResult> {
    await this.#beforeRead()
    const all = this.#log.all().filter((record) => {
      const message = decodeRecord(record, 0)
      if (message.offset < (query.fromOffset ?? 0) || query.accept?.(record) === false) return false
      if (query.isTag === true) {
        return message.topic === query.topic && findProperty(message.properties, 'TAGS') === query.key
      }
      const keys = findProperty(message.properties, 'KEYS')?.split(' ') ?? []
      return (
        message.topic === query.topic && [...keys, findProperty(message.properties, 'UNIQ_KEY')].includes(query.key)
      )
    })
    const records = all.slice(-query.maxCount)
    return { records, bytes: 0, lastUpdateTimestampMs: 1, lastUpdateOffset: 2 }
  }

  units(
    topic: string,
    queueId: number,
    { from, count }: { readonly from: number; readonly count: number },
  ): Promise<{ offset: number; size: number; tagsCode: number }[]> {
    const messages = this.#log.messages(topic, queueId).slice(from, from + count)
    return Promise.resolve(messages.map(({ offset, size }) => ({ offset, size, tagsCode: 65 })))
  }

  /** No message leaves this log, so its queues have no gaps. */
  readonly entries = this.units.bind(this)

  queueOffsetByTime(topic: string, queueId: number, timestampMs: number, boundary: 'lower' | 'upper'): Promise<number> {
    const times = this.#log.messages(topic, queueId).map((message) => message.storeTimestampMs)
    const at = times.findIndex((time) => time >= timestampMs)
    const lower = at < 0 ? times.length : at
    if (boundary === 'lower') return Promise.resolve(lower)
    const upper = times.findLastIndex((time) => time <= timestampMs)
    return Promise.resolve(Math.max(upper, 0))
  }

  isRecentQueue(topic: string, queueId: number): Promise<boolean> {
    const bounds = this.#log.bounds(topic, queueId)
    return Promise.resolve(bounds === undefined || bounds.max === 0 || (!this.isOld && bounds.min === 0))
  }

  earliestTime(topic: string, queueId: number): Promise<number | undefined> {
    return Promise.resolve(this.#log.messages(topic, queueId)[0]?.storeTimestampMs)
  }

  timeOfQueueOffset(topic: string, queueId: number, queueOffset: number): Promise<number | undefined> {
    return Promise.resolve(this.#log.messages(topic, queueId)[queueOffset]?.storeTimestampMs)
  }

  #pull({ topic, queueId, queueOffset, maxCount, maxBytes, tagsCodes, accept }: PullRequest): PullResult {
    const bounds = this.queueBounds(topic, queueId)
    const empty = (status: PullStatus, nextQueueOffset: number): PullResult => ({
      status,
      slices: [],
      count: 0,
      bytes: 0,
      nextQueueOffset,
      minQueueOffset: bounds?.min ?? 0,
      maxQueueOffset: bounds?.max ?? 0,
    })
    if (bounds === undefined) return empty('noSuchQueue', 0)
    if (bounds.max === 0) return empty('noMessageInQueue', 0)
    if (queueOffset < bounds.min) return empty('tooSmall', bounds.min)
    if (queueOffset === bounds.max) return empty('overflowOne', queueOffset)
    if (queueOffset > bounds.max) return empty('overflowBadly', bounds.max)
    const slices: Buffer[] = []
    let bytes = 0
    let next = queueOffset
    const records = this.#log.listed.get(topic) ?? this.#log.queues.get(`${topic}@${queueId}`) ?? []
    for (const record of records.slice(queueOffset)) {
      if (this.corruptOffsets.has(decodeRecord(record, 0).offset)) break
      const tags = findProperty(decodeRecord(record, 0).properties, 'TAGS')
      const isExpected = (tagsCodes?.has(tagsCode(tags)) ?? true) && (accept?.(record) ?? true)
      if (isExpected && slices.length > 0 && (slices.length >= maxCount || bytes + record.length > maxBytes)) break
      next++
      if (!isExpected) continue
      slices.push(record)
      bytes += record.length
    }
    if (slices.length === 0) return empty('noMatched', next)
    return { ...empty('found', next), slices, count: slices.length, bytes }
  }
}
