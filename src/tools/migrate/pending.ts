/**
 * Decides which records of RocketMQ's system topics are still pending. RocketMQ's own progress files rule out most of
 * them. Those files may be seconds behind, so the rest is checked against the log: what was delivered, rolled, recalled
 * or committed is there.
 */
import { createHash } from 'node:crypto'
import type { DelayLevels } from '../../broker/messaging/schedule/delay-levels.ts'
import { findProperty, PropertyName, removeProperty } from '../../message/properties.ts'
import { type Destination, realDestination } from '../../message/real-destination.ts'
import {
  decodeRecord,
  recordProperties,
  recordQueueId,
  recordQueueOffset,
  recordStoreTimestampMs,
  recordSysFlag,
  type StoredMessage,
} from '../../message/record.ts'
import {
  endedHalves,
  recallKeysOf,
  REVIVE_GROUP,
  sendIdentity,
  StockPops,
  stockTimerOf,
  withExactDueTime,
} from '../../message/stock-state.ts'
import { SysFlag, transactionType } from '../../message/sys-flag.ts'
import { REVIVE_TOPIC_PREFIX, SystemTopic, TRANSACTION_GROUP } from '../../message/topic-name.ts'
import { messageErrors } from '../../message/errors.ts'
import type { StockStore } from './stock-store.ts'

/** A delivery that the progress files do not reflect was stored at most this long before they were written. */
const PROGRESS_LAG_MS = 60_000
/**
 * How many ended transactions are remembered. One that is forgotten too early is checked once more, as RocketMQ would
 * do.
 */
const JUST_ENDED_MAX = 100_000

/** Hashes of texts, at 8 bytes each. All are added before the first lookup. */
class HashSet {
  #hashes = new BigUint64Array(1_024)
  #size = 0
  #isSorted = false

  add(text: string): void {
    if (this.#size === this.#hashes.length) {
      const grown = new BigUint64Array(2 * this.#size)
      grown.set(this.#hashes)
      this.#hashes = grown
    }
    this.#hashes[this.#size++] = hashOf(text)
  }

  has(text: string): boolean {
    if (this.#size === 0) return false
    if (!this.#isSorted) this.#hashes.subarray(0, this.#size).sort()
    this.#isSorted = true
    const hash = hashOf(text)
    let low = 0
    let high = this.#size - 1
    while (low < high) {
      const middle = (low + high) >>> 1
      if ((this.#hashes[middle] ?? 0n) < hash) low = middle + 1
      else high = middle
    }
    return this.#hashes[low] === hash
  }
}

const hashOf = (text: string): bigint => createHash('sha256').update(text).digest().readBigUInt64BE()

/** One message may be sent with several delays at once, so the key includes the delay level or the due time. */
function deliveryKey(kind: string, message: StoredMessage, { topic, queueId }: Destination): string | undefined {
  const identity = sendIdentity(message)
  const due = findProperty(message.properties, kind === PropertyName.DELAY ? kind : PropertyName.TIMER_OUT_MS)
  return identity && `${kind} ${topic} ${queueId} ${due} ${identity}`
}

/** Without a `UNIQ_KEY`, equal timers have equal keys. They are rolled together. */
function rollKey(message: StoredMessage, { topic, queueId }: Destination, dueMs: number, rollTimes: number): string {
  const identity = sendIdentity(message) ?? `${message.bornTimestampMs} ${message.bodyCrc}`
  return `rolled ${topic} ${queueId} ${dueMs} ${rollTimes} ${identity}`
}

function destinationOf(message: StoredMessage): Destination {
  const destination = realDestination(message)
  if (destination !== undefined) return destination
  throw messageErrors.create('MESSAGE_BAD_RECORD', `a record of ${message.topic} has no destination`)
}

type Progress = Pick<StockStore, 'offsets' | 'delayOffsets' | 'timerProgress'>

export class PendingState {
  readonly pops = new StockPops()
  readonly #store: Progress
  readonly #levels: DelayLevels
  readonly #finished = new HashSet()
  /** The latest copy of each open transaction, and the queueOffsets by which the op queue may end it. */
  readonly #open = new Map<string, { readonly offset: number; readonly queueOffsets: number[] }>()
  readonly #openByQueueOffset = new Map<number, string>()
  readonly #justEnded = new Set<string>()
  /** The earliest due time of a delayed message that the progress file lists as pending. */
  #firstDelayedMs = Infinity
  #hasTimers = false

  constructor(store: Progress, levels: DelayLevels) {
    this.#store = store
    this.#levels = levels
  }

  /** The first pass: called with every record in log order. Throws `MESSAGE_BAD_RECORD`. */
  observe(record: Buffer, topic: string): void {
    const storeMs = recordStoreTimestampMs(record, 0)
    if (topic === SystemTopic.transactionHalf) return this.#observeHalf(decodeRecord(record, 0))
    if (this.#open.size > 0) {
      const isCommit = transactionType(recordSysFlag(record, 0)) === SysFlag.transactionCommit
      if (isCommit || topic === SystemTopic.transactionCheckMax) this.#end(sendIdentity(decodeRecord(record, 0)))
      if (topic === SystemTopic.transactionOp) {
        for (const ended of endedHalves(decodeRecord(record, 0))) this.#end(this.#openByQueueOffset.get(ended))
      }
    }
    if (topic === SystemTopic.timer) return this.#observeTimer(decodeRecord(record, 0))
    const queueId = recordQueueId(record, 0)
    if (topic === SystemTopic.schedule) {
      if (!this.#mayBeDelayed(queueId, recordQueueOffset(record, 0))) return
      destinationOf(decodeRecord(record, 0))
      this.#firstDelayedMs = Math.min(this.#firstDelayedMs, storeMs + this.#levels.delayMs(queueId + 1))
    } else if (topic.startsWith(REVIVE_TOPIC_PREFIX)) {
      const revived = this.#store.offsets.get(`${topic}@${REVIVE_GROUP}`)?.get(queueId) ?? -1
      if (recordQueueOffset(record, 0) > revived) this.pops.add(decodeRecord(record, 0))
    } else {
      if (storeMs >= this.#firstDelayedMs) this.#observeDelivery(record, PropertyName.DELAY)
      if (this.#hasTimers && storeMs >= this.#store.timerProgress.readMs - PROGRESS_LAG_MS) {
        this.#observeDelivery(record, PropertyName.TIMER_DEQUEUE_MS)
      }
    }
  }

  /**
   * The second pass: the properties with which a record of a system topic is stored, or undefined if it is not pending.
   */
  pendingProperties(message: StoredMessage): Buffer | undefined {
    const { topic, queueId, queueOffset, properties } = message
    if (topic === SystemTopic.transactionHalf) {
      const key = transactionKey(message)
      const checked = this.#store.offsets.get(`${topic}@${TRANSACTION_GROUP}`)?.get(0) ?? 0
      if (queueOffset < checked || this.#open.get(key)?.offset !== message.offset || this.#isFinished(`ended ${key}`)) {
        return undefined
      }
      // The half queue is renumbered.
      return removeProperty(properties, PropertyName.TRAN_PREPARED_QUEUE_OFFSET)
    }
    const destination = realDestination(message)
    if (destination === undefined) return undefined
    if (topic === SystemTopic.schedule) {
      if (!this.#mayBeDelayed(queueId, queueOffset)) return undefined
      return this.#isFinished(deliveryKey(PropertyName.DELAY, message, destination)) ? undefined : properties
    }
    const timer = topic === SystemTopic.timer ? stockTimerOf(properties) : undefined
    if (timer === undefined || timer.recalls !== undefined || !this.#mayBeTimed(timer.dueMs, queueOffset)) {
      return undefined
    }
    const isFinished =
      destination.topic.startsWith(REVIVE_TOPIC_PREFIX) ||
      this.#isFinished(deliveryKey(PropertyName.TIMER_DEQUEUE_MS, message, destination)) ||
      this.#isFinished(rollKey(message, destination, timer.dueMs, timer.rollTimes)) ||
      recallKeysOf(properties, destination).some((key) => this.#isFinished(`recalled ${timer.dueMs} ${key}`))
    return isFinished ? undefined : withExactDueTime(properties, timer)
  }

  #isFinished(key: string | undefined): boolean {
    return key !== undefined && this.#finished.has(key)
  }

  #mayBeDelayed(queueId: number, queueOffset: number): boolean {
    return queueOffset >= (this.#store.delayOffsets.get(queueId + 1) ?? 0)
  }

  #mayBeTimed(dueMs: number, queueOffset: number): boolean {
    const { timerProgress } = this.#store
    return dueMs >= timerProgress.readMs || queueOffset >= timerProgress.queueOffset
  }

  #observeDelivery(record: Buffer, marker: string): void {
    if (findProperty(recordProperties(record, 0), marker) === undefined) return
    const message = decodeRecord(record, 0)
    const key = deliveryKey(marker, message, message)
    if (key !== undefined) this.#finished.add(key)
  }

  #observeTimer(message: StoredMessage): void {
    const timer = stockTimerOf(message.properties)
    if (timer === undefined) throw messageErrors.create('MESSAGE_BAD_RECORD', 'a timer has no due time')
    const { dueMs, rollTimes, recalls } = timer
    if (!this.#mayBeTimed(dueMs, message.queueOffset)) return
    const destination = destinationOf(message)
    if (destination.topic.startsWith(REVIVE_TOPIC_PREFIX)) return this.pops.add(message)
    this.#hasTimers = true
    if (recalls !== undefined) this.#finished.add(`recalled ${dueMs} ${recalls}`)
    else if (rollTimes > 0) this.#finished.add(rollKey(message, destination, dueMs, rollTimes - 1))
  }

  /** Each check appends a copy of the half message. RocketMQ goes on checking a copy if the original has just ended. */
  #observeHalf(half: StoredMessage): void {
    const key = transactionKey(half)
    if (this.#justEnded.has(key)) this.#finished.add(`ended ${key}`)
    const original = Number(findProperty(half.properties, PropertyName.TRAN_PREPARED_QUEUE_OFFSET) ?? half.queueOffset)
    const queueOffsets = this.#open.get(key)?.queueOffsets ?? []
    for (const queueOffset of [half.queueOffset, original]) {
      if (this.#openByQueueOffset.get(queueOffset) !== key) queueOffsets.push(queueOffset)
      this.#openByQueueOffset.set(queueOffset, key)
    }
    this.#open.set(key, { offset: half.offset, queueOffsets })
  }

  #end(key: string | undefined): void {
    const queueOffsets = key === undefined ? undefined : this.#open.get(key)?.queueOffsets
    if (key === undefined || queueOffsets === undefined) return
    for (const queueOffset of queueOffsets) this.#openByQueueOffset.delete(queueOffset)
    this.#open.delete(key)
    if (queueOffsets.length > 1) this.#finished.add(`ended ${key}`)
    if (this.#justEnded.size >= JUST_ENDED_MAX) this.#justEnded.clear()
    this.#justEnded.add(key)
  }
}

const transactionKey = (half: StoredMessage): string => sendIdentity(half) ?? String(half.offset)
