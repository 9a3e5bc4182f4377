/** Receipt handles and transaction ids. They hold everything that the broker needs, so any gateway accepts them. */
import type { RequestOf } from '../../broker/foundation/api/operation.ts'
import type { Receipt } from '../../broker/foundation/api/shapes.ts'
import type { popOperations } from '../../broker/messaging/pop/operations.ts'
import { popRetryTopic } from '../../message/pop-retries.ts'
import type { StoredMessage } from '../../message/record.ts'
import { StatusError } from './status.ts'

/** One delivery of a popped message (RocketMQ ReceiptHandle). */
export interface ReceiptHandle {
  readonly brokerName: string
  readonly receipt: Receipt
  /** Counted from `receipt.popTimeMs`. */
  readonly invisibleMs: number
  /** See `retryFlag`. */
  readonly retry: string
  readonly queueId: number
  readonly queueOffset: number
  readonly offset: number
  /** If set, `queueOffset` counts the messages of this lite topic. */
  readonly liteTopic?: string | undefined
}

/** The revive queue that marks an ordered pop (RocketMQ KeyBuilder.POP_ORDER_REVIVE_QUEUE). */
const ORDERED = '999'
const RECEIPT =
  /^(\d{1,15}) (\d{1,15}) (\d{1,15}) (\d{1,9}) ([012]) (\S{1,255}) (\d{1,9}) (\d{1,15}) (\d{1,15})(?: (\S{1,255}))?$/

export function encodeReceipt(handle: ReceiptHandle): string {
  const { receipt, invisibleMs, retry, brokerName, queueId, queueOffset, offset, liteTopic } = handle
  const delivery = `${receipt.start} ${receipt.popTimeMs} ${invisibleMs} ${receipt.ordered ? ORDERED : 0}`
  const text = `${delivery} ${retry} ${brokerName} ${queueId} ${queueOffset} ${offset}`
  return liteTopic === undefined ? text : `${text} ${liteTopic}`
}

export function decodeReceipt(text: string): ReceiptHandle {
  const [, start, popTimeMs, invisibleMs, revive, retry, brokerName, queueId, queueOffset, offset, liteTopic] =
    RECEIPT.exec(text) ?? []
  if (retry === undefined || brokerName === undefined) {
    throw new StatusError('INVALID_RECEIPT_HANDLE', `invalid receipt handle ${JSON.stringify(text.slice(0, 100))}`)
  }
  return {
    brokerName,
    receipt: { start: Number(start), popTimeMs: Number(popTimeMs), ordered: revive === ORDERED },
    invisibleMs: Number(invisibleMs),
    retry,
    queueId: Number(queueId),
    queueOffset: Number(queueOffset),
    offset: Number(offset),
    liteTopic,
  }
}

/** When the message becomes visible again. */
export const expiryMs = ({ receipt, invisibleMs }: ReceiptHandle): number => receipt.popTimeMs + invisibleMs

/** A popped message as its consumer knows it. */
export interface InFlight {
  readonly topic: string
  readonly group: string
  readonly handle: ReceiptHandle
}

export interface Popped extends InFlight {
  readonly stored: StoredMessage
  readonly deliveries: number
}

export function ackRequest({ topic, group, handle }: InFlight): RequestOf<typeof popOperations.ack> {
  const { retry, queueId, queueOffset, receipt } = handle
  const stored = retry === '0' ? topic : popRetryTopic(topic, group, retry === '2')
  return { topic: stored, group, queueId, queueOffset, receipt }
}

/** What identifies the delivery to the operations of lite topics. Undefined for any other message. */
export function liteReceiptOf({ topic, group, handle: { liteTopic, queueOffset, receipt } }: InFlight) {
  return liteTopic === undefined ? undefined : { topic, group, liteTopic, queueOffset, popTimeMs: receipt.popTimeMs }
}

/** Locates a half message. */
export interface TransactionId {
  readonly brokerName: string
  readonly offset: number
  readonly queueOffset: number
}

export const encodeTransactionId = ({ brokerName, offset, queueOffset }: TransactionId): string =>
  `${offset}-${queueOffset}-${brokerName}`

export function decodeTransactionId(text: string): TransactionId {
  const [, offset, queueOffset, brokerName] = /^(\d{1,15})-(\d{1,15})-(\S{1,255})$/.exec(text) ?? []
  if (brokerName !== undefined) return { brokerName, offset: Number(offset), queueOffset: Number(queueOffset) }
  if (text.trim() === '') throw new StatusError('INVALID_TRANSACTION_ID', 'transaction id cannot be empty')
  throw new StatusError('INVALID_TRANSACTION_ID', `invalid transaction id ${JSON.stringify(text.slice(0, 100))}`)
}
