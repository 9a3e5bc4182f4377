/**
 * Reads what a RocketMQ broker keeps in its system topics: timers, half messages and popped batches (PopCheckPoint).
 * The records may come from its files or from pulls.
 */
import { arrayOf, between, isBoolean, isCount, isInteger, isString, maybe, shape } from '../lib/guards.ts'
import { tryParseJson } from '../lib/json.ts'
import { contentInBatch, countBatch, nextInBatch } from './batch.ts'
import { messageErrors } from './errors.ts'
import { findProperty, PropertyName, setPropertyIfFits } from './properties.ts'
import type { Destination } from './real-destination.ts'
import { decodeRecord, recordBodyStart, recordProperties, recordSysFlag, type StoredMessage } from './record.ts'
import { emptyRecordLength, writeRecordOf } from './record-writer.ts'
import { SysFlag } from './sys-flag.ts'

/** Its offset in a revive queue is that of the last finished record, not of the next one. */
export const REVIVE_GROUP = 'CID_RMQ_SYS_REVIVE_GROUP'

/**
 * The messages of a valid record: itself, or those of an inner batch as ordinary records. Throws `MESSAGE_BAD_BATCH`.
 */
export function stockMessagesOf(record: Buffer): Buffer[] {
  const sysFlag = recordSysFlag(record, 0)
  if ((sysFlag & SysFlag.innerBatch) === 0) return [record]
  if (findProperty(recordProperties(record, 0), PropertyName.INNER_NUM) === undefined) return [record]
  const stored = decodeRecord(record, 0, false)
  const { body, storeTimestampMs } = stored
  const head = { ...stored, sysFlag: sysFlag & ~(SysFlag.innerBatch | SysFlag.needUnwrap) }
  countBatch(body, { start: 0, end: body.length })
  const messages: Buffer[] = []
  for (let at = 0; at < body.length; at = nextInBatch(body, at)) {
    const content = contentInBatch(body, at, body.buffer)
    const message = Buffer.allocUnsafe(emptyRecordLength(head) + content.body.length + content.properties.length)
    // Each message needs an offset of its own.
    const offset = stored.offset + (at === 0 ? 0 : recordBodyStart(record, 0) + at)
    const stamp = { queueOffset: stored.queueOffset + messages.length, offset, storeTimestampMs }
    writeRecordOf(head, content, message, 0, stamp)
    messages.push(message)
  }
  return messages
}

/**
 * Equal for all copies that the broker makes of one sent message: when it delivers, rolls, checks or commits it.
 * Undefined without a `UNIQ_KEY`, because two sends could then look alike.
 */
export function sendIdentity({
  properties,
  bornTimestampMs,
  bodyCrc,
  reconsumeTimes,
}: StoredMessage): string | undefined {
  const key = findProperty(properties, PropertyName.UNIQ_KEY)
  return key === undefined ? undefined : `${key} ${bornTimestampMs} ${bodyCrc} ${reconsumeTimes}`
}

/** A record of the timer topic, or the message that it was delivered as (RocketMQ TimerMessageStore). */
export interface StockTimer {
  readonly dueMs: number
  /** How often it was rewritten before it was due. Each copy replaces the one before it. */
  readonly rollTimes: number
  /**
   * Set if the record is not a message, but recalls the timer with the same `dueMs` that has this in `recallKeysOf`.
   */
  readonly recalls: string | undefined
}

/** Undefined if the record has no valid due time. */
export function stockTimerOf(properties: Buffer): StockTimer | undefined {
  const dueMs = Number(findProperty(properties, PropertyName.TIMER_OUT_MS) ?? Number.NaN)
  if (!isCount(dueMs)) return undefined
  const rollTimes = Number(findProperty(properties, PropertyName.TIMER_ROLL_TIMES) ?? 0)
  return { dueMs, rollTimes, recalls: findProperty(properties, PropertyName.TIMER_DEL_UNIQKEY) }
}

/**
 * RocketMQ rounds a due time down to `timerPrecisionMs`, and delivers the timer when that slot has ended. This is the
 * largest precision, and the default.
 */
export const STOCK_TIMER_SLOT_MS = 1_000

/** The properties of a stock timer for RaftMQ, which delivers at the due time itself and would otherwise be early. */
export function withExactDueTime(properties: Buffer, { dueMs }: StockTimer): Buffer {
  return setPropertyIfFits(properties, PropertyName.TIMER_OUT_MS, String(dueMs + STOCK_TIMER_SLOT_MS))
}

/** A recall names the topic too if the broker has `appendTopicForTimerDeleteKey`. */
export function recallKeysOf(properties: Buffer, { topic }: Destination): string[] {
  const key = findProperty(properties, PropertyName.UNIQ_KEY)
  return key === undefined ? [] : [key, `${topic}+${key}`]
}

/** The queueOffsets of the half messages that a record of the op queue ends (RocketMQ fillOpRemoveMap). */
export function endedHalves({ properties, body }: StoredMessage): number[] {
  if (findProperty(properties, PropertyName.TAGS) !== 'd') return []
  return (body.toString().match(/\d+/g) ?? []).map(Number)
}

/** The messages that one POP took from a queue. */
export interface StockPoppedBatch extends Destination {
  readonly group: string
  /** With `popTimeMs`, this identifies the popped batch in receipts. It is not above any of `offsets`. */
  readonly start: number
  readonly popTimeMs: number
  readonly invisibleMs: number
  /** The redelivery does not increment `reconsumeTimes`. */
  readonly isUncounted: boolean
  readonly offsets: readonly number[]
}

/** The JSON of RocketMQ's PopCheckPoint, AckMsg and BatchAckMsg. */
const queueFields = { t: isString, c: isString, q: isCount, so: isCount, pt: isCount }
const isPoppedBatch = shape({
  ...queueFields,
  it: isInteger,
  bm: isInteger,
  n: between(0, 127),
  d: maybe(arrayOf(isCount)),
  sp: maybe(isBoolean),
})
const isAck = shape({ ...queueFields, ao: maybe(isInteger), aol: maybe(arrayOf(isCount)) })

/**
 * Merges popped batches with their acknowledgements, in any order and with any repetitions (RocketMQ
 * PopReviveService).
 */
export class StockPops {
  readonly #rows = new Map<string, { poppedBatch?: StockPoppedBatch; acknowledged: number[] }>()

  /** Adds a record of a revive topic, or a timer that is bound for one. Throws `MESSAGE_BAD_RECORD`. */
  add({ properties, body }: Pick<StoredMessage, 'properties' | 'body'>): void {
    const tag = findProperty(properties, PropertyName.TAGS)
    const json = tryParseJson(body.toString())
    const poppedBatch = isPoppedBatch(json) ? json : undefined
    if (!isAck(json) || (tag !== 'ack' && tag !== 'bAck' && poppedBatch === undefined)) {
      throw messageErrors.create('MESSAGE_BAD_RECORD', 'the record is neither a POP checkpoint nor an acknowledgement')
    }
    const { t: topic, c: group, q: queueId, so: start, pt: popTimeMs, ao = -1, aol = [] } = json
    const key = [topic, group, queueId, start, popTimeMs].join('@')
    const row = this.#rows.getOrInsert(key, { acknowledged: [] })
    if (tag === 'ack') row.acknowledged.push(ao)
    else if (tag === 'bAck') row.acknowledged.push(...aol)
    else if (poppedBatch !== undefined) {
      const { it: invisibleMs, bm: bitmap, n: length, d: distances, sp: isUncounted = false } = poppedBatch
      const all = Array.from({ length }, (_, at) => start + (distances?.[at] ?? at))
      const offsets = all.filter((_, at) => (bitmap & (1 << at)) === 0)
      row.poppedBatch = { topic, group, queueId, start, popTimeMs, invisibleMs, isUncounted, offsets }
    }
  }

  /** The popped batches that have unacknowledged messages, with only those in `offsets`. */
  unacknowledged(): StockPoppedBatch[] {
    return [...this.#rows.values()].flatMap(({ poppedBatch, acknowledged }) => {
      const offsets = poppedBatch?.offsets.filter((offset) => !acknowledged.includes(offset)) ?? []
      return poppedBatch === undefined || offsets.length === 0 ? [] : { ...poppedBatch, offsets }
    })
  }
}
