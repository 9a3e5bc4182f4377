/**
 * Pure conversions between the forms of a transactional message (RocketMQ TransactionalMessageBridge,
 * EndTransactionProcessor, DefaultTransactionalMessageCheckListener).
 */
import { escape, unescape } from 'node:querystring'
import { checkPropertiesBytes, EditedProperties, findProperty, PropertyName } from '../../../message/properties.ts'
import { draftFrom, type Destination, withRealDestination } from '../../../message/real-destination.ts'
import type { Host, RecordDraft, StoredMessage } from '../../../message/record.ts'
import { recordLength, writeRecord } from '../../../message/record-writer.ts'
import { SysFlag, withTransactionType } from '../../../message/sys-flag.ts'
import { SystemTopic } from '../../../message/topic-name.ts'
import type { Authorizer } from '../../foundation/auth/authorizer.ts'

/** The tag of records in the op queue (RocketMQ TransactionalMessageUtil). */
const REMOVE_TAG = 'd'
/**
 * Space reserved for properties that are added later: the check count, the original queue offset and time, and the due
 * time. A half message that could not hold them would block the checks of all later ones.
 */
const RESERVED_PROPERTY_BYTES = 128

/** Converts a message for `draft.topic` into a half message. Throws `MESSAGE_BAD_PROPERTIES`. */
export function halfDraft(draft: RecordDraft, uniqueKey: string): RecordDraft {
  const identified = EditedProperties.of(draft.properties).with(PropertyName.TRANSACTION_ID, uniqueKey)
  const properties = withRealDestination(identified, draft)
  checkPropertiesBytes(properties.length + RESERVED_PROPERTY_BYTES)
  const sysFlag = withTransactionType(draft.sysFlag, 0)
  return { ...draft, topic: SystemTopic.transactionHalf, queueId: 0, sysFlag, properties }
}

/** Records who has sent a half message. Throws `MESSAGE_BAD_PROPERTIES`. */
export function withUser(half: RecordDraft, username: string): RecordDraft {
  const properties = EditedProperties.of(half.properties).with(PropertyName.TRAN_USER, escape(username)).toBuffer()
  checkPropertiesBytes(properties.length + RESERVED_PROPERTY_BYTES)
  return { ...half, properties }
}

/**
 * The only user who can know the outcome of this transaction. Undefined if it is not recorded or can no longer log in,
 * so that its successor can finish the transaction after a rotation of credentials.
 */
export function userOf(half: RecordDraft, authorizer: Authorizer): string | undefined {
  const encoded = findProperty(half.properties, PropertyName.TRAN_USER)
  const username = encoded === undefined ? undefined : unescape(encoded)
  return username !== undefined && authorizer.isActive(username) ? username : undefined
}

/**
 * The message of a committed transaction. As in RocketMQ, it keeps the half message's properties except for the
 * destination.
 */
export function committedDraft(half: StoredMessage, destination: Destination): RecordDraft {
  const sysFlag = withTransactionType(half.sysFlag, SysFlag.transactionCommit)
  const properties = EditedProperties.of(half.properties)
    .without(PropertyName.REAL_TOPIC, PropertyName.REAL_QID, PropertyName.TRAN_BEGIN_MS, PropertyName.TRAN_USER)
    .toBuffer()
  return draftFrom(half, { sysFlag, preparedTransactionOffset: half.offset, properties, ...destination })
}

/**
 * A copy of the half message to append to its queue, with its original queueOffset and time, and the number of checks
 * so far.
 */
export function renewedHalf(half: StoredMessage, checkTimes: number, nowMs: number): RecordDraft {
  const own = EditedProperties.of(half.properties)
  const properties = (checkTimes > 0 ? own.with(PropertyName.TRANSACTION_CHECK_TIMES, String(checkTimes)) : own)
    .with(PropertyName.TRAN_PREPARED_QUEUE_OFFSET, String(originalQueueOffset(half)))
    .withIfFits(PropertyName.TRAN_BEGIN_MS, String(Math.floor(Math.min(beginMsOf(half), nowMs))))
    .toBuffer()
  return draftFrom(half, { topic: SystemTopic.transactionHalf, queueId: 0, properties })
}

/** The original queueOffset of the half message, as returned to the producer. */
export function originalQueueOffset(half: StoredMessage): number {
  const origin = Number(findProperty(half.properties, PropertyName.TRAN_PREPARED_QUEUE_OFFSET) ?? Number.NaN)
  return Number.isSafeInteger(origin) && origin >= 0 ? origin : half.queueOffset
}

/** When the broker first stored the half message. Its born time would let the producer's clock decide the deadlines. */
export function beginMsOf(half: StoredMessage): number {
  const ms = Number(findProperty(half.properties, PropertyName.TRAN_BEGIN_MS) ?? Number.NaN)
  return Number.isSafeInteger(ms) ? ms : half.storeTimestampMs
}

/** The properties of a half message that starts again: without the position and time of its earlier transaction. */
export function restarted(properties: Buffer): EditedProperties {
  return EditedProperties.of(properties).without(PropertyName.TRAN_PREPARED_QUEUE_OFFSET, PropertyName.TRAN_BEGIN_MS)
}

/** Moves an unresolved half message to TRANS_CHECK_MAX_TIME_TOPIC, where operators can find it. */
export function discardedDraft(half: StoredMessage): RecordDraft {
  return draftFrom(half, { topic: SystemTopic.transactionCheckMax, queueId: 0 })
}

/** The op queue record from which stock tools learn that these half messages have ended. */
export function opDraft(queueOffsets: readonly number[], storeHost: Host, nowMs: number): RecordDraft {
  return {
    topic: SystemTopic.transactionOp,
    queueId: 0,
    flag: 0,
    sysFlag: 0,
    bornTimestampMs: nowMs,
    bornHost: storeHost,
    storeHost,
    reconsumeTimes: 0,
    preparedTransactionOffset: 0,
    body: Buffer.from(queueOffsets.map((queueOffset) => `${queueOffset},`).join('')),
    properties: Buffer.from(`${PropertyName.TAGS}\u0001${REMOVE_TAG}\u0002`),
  }
}

/** The record sent to the producer in a transaction check: the half message under its real topic. */
export function checkRecord(half: StoredMessage, destination: Destination): Buffer {
  const properties = EditedProperties.of(half.properties)
    .without(PropertyName.TRAN_BEGIN_MS, PropertyName.TRAN_USER)
    .toBuffer()
  const draft = draftFrom(half, { properties, ...destination })
  const record = Buffer.alloc(recordLength(draft))
  writeRecord(draft, record, 0, half)
  return record
}

/** Number of transaction checks so far. */
export function checkTimesOf(half: RecordDraft): number {
  const times = Number.parseInt(findProperty(half.properties, PropertyName.TRANSACTION_CHECK_TIMES) ?? '0', 10)
  return times > 0 ? times : 0
}

/**
 * The producer's minimum delay before the first check of this message, in milliseconds. Undefined: use the configured
 * one.
 */
export function immunityMs(half: RecordDraft): number | undefined {
  const text = findProperty(half.properties, PropertyName.CHECK_IMMUNITY_TIME_IN_SECONDS)
  if (text === undefined || !/^\d{1,12}$/.test(text)) return undefined
  return Number(text) * 1_000
}
