/**
 * POP_MESSAGE, ACK_MESSAGE, BATCH_ACK_MESSAGE and CHANGE_MESSAGE_INVISIBLETIME requests (RocketMQ
 * MQClientAPIImpl.popMessageAsync, ExtraInfoUtil).
 */
import { POPPED_BATCH_MESSAGES_MAX, STOCK_POP_MESSAGES_MAX } from '../../message/pop-limits.ts'
import { popRetryTopic, retryFlag } from '../../message/pop-retries.ts'
import { PropertyName } from '../../message/properties.ts'
import { RequestCode, ResponseCode } from '../../remoting/codes.ts'
import {
  otherFiltersOf,
  rejection,
  succeeded,
  type Invoke,
  type InvokeOptions,
  type ReadingMember,
} from '../core/broker-client.ts'
import type { Namespace } from '../core/namespace.ts'
import { receivedMessages, type ReceivedMessage } from '../core/received-message.ts'
import type { SubscriptionData } from '../core/subscription.ts'

export interface PopRequest {
  readonly group: string
  readonly topic: string
  readonly brokerName: string
  /** Default -1: all queues of the broker. */
  readonly queueId?: number
  readonly subscription: SubscriptionData
  readonly maxMessages: number
  readonly invisibleMs: number
  readonly pollMs: number
  readonly isFromFirst: boolean
  readonly ordered: boolean
  readonly bornMs: number
  readonly namespace?: Namespace
  readonly member?: ReadingMember | undefined
}

/** A popped message and its receipt handle. */
export interface Popped {
  readonly message: ReceivedMessage
  /** The topic that stores the message. Stock brokers rewrite a redelivered message's topic to the original one. */
  readonly topic: string
  readonly receipt: string
  readonly popTimeMs: number
  /** Number of earlier deliveries. */
  readonly deliveries: number
  /** Set if the message can be acknowledged together with others that share this object. */
  readonly poppedBatch?: PoppedBatch | undefined
  /** Set if the message was popped from a lite topic. `queueOffset` counts the messages of that topic. */
  readonly lite?: { readonly liteTopic: string; readonly queueOffset: number } | undefined
}

/** The messages that one pop took from one queue. */
export interface PoppedBatch {
  readonly brokerName: string
  /**
   * The fields of a BATCH_ACK_MESSAGE entry (RocketMQ BatchAck), without the bit set. `so` is the first queueOffset.
   */
  readonly entry: Readonly<Record<'c' | 't' | 'r', string> & Record<'so' | 'q' | 'rq' | 'pt' | 'it', number>>
}

/**
 * Pops messages, waiting up to `pollMs`. Returns an empty array on timeout.
 * @throws `CLIENT_REJECTED`, including for POLLING_FULL, after which the caller should back off.
 */
export async function pop(
  invoke: Invoke,
  address: string,
  request: PopRequest,
  options?: InvokeOptions,
): Promise<Popped[]> {
  const { subscription } = request
  const header = {
    consumerGroup: request.group,
    topic: request.topic,
    queueId: request.queueId ?? -1,
    maxMsgNums: Math.min(request.maxMessages, STOCK_POP_MESSAGES_MAX),
    raftmqMaxMsgNums: request.maxMessages > STOCK_POP_MESSAGES_MAX ? request.maxMessages : undefined,
    invisibleTime: request.invisibleMs,
    pollTime: request.pollMs,
    bornTime: request.bornMs,
    initMode: request.isFromFirst ? 0 : 1,
    expType: subscription.expressionType,
    exp: subscription.subString,
    order: request.ordered,
    raftmqClientId: request.member?.clientId,
    raftmqOtherFilters: otherFiltersOf(request.member),
    bname: request.brokerName,
  }
  const response = await invoke(address, { code: RequestCode.POP_MESSAGE, header }, options)
  if (emptyCodes.has(response.code)) return []
  if (response.code !== ResponseCode.SUCCESS) throw rejection(response)
  const field = (name: string): string => response.fields.get(name) ?? ''
  const starts = startsOf(field('startOffsetInfo'), field('msgOffsetInfo'))
  const counts = countsOf(field('orderCountInfo'))
  const popTime = field('popTime')
  const head = `${popTime} ${field('invisibleTime')} ${field('reviveQid')}`
  const messages = receivedMessages(response.body, request, true)
  // RocketMQ before 5.1.4 has no BATCH_ACK_MESSAGE, so acknowledgements are batched only if the response is larger than
  // a stock broker's can be, which identifies a RaftMQ broker.
  const batchesAcks = messages.length > STOCK_POP_MESSAGES_MAX
  const times = { rq: Number(field('reviveQid')), pt: Number(popTime), it: Number(field('invisibleTime')) }
  const popTimeMs = times.pt || 0
  let poppedBatch: PoppedBatch | undefined
  return messages.map((message) => {
    const { queueId, queueOffset, storedTopic } = message
    // Only stock brokers rewrite topics, so a response that is known to come from RaftMQ needs no check.
    const renamed = batchesAcks ? undefined : receiptOfRenamed(message, popTime)
    const flag = renamed?.split(' ')[4] ?? retryFlag(storedTopic)
    const so = takeStart(starts.get(`${flag} ${queueId}`), queueOffset)
    const isBatched = batchesAcks && storedTopic === request.topic && queueOffset - so < POPPED_BATCH_MESSAGES_MAX
    if (isBatched && (poppedBatch?.entry.q !== queueId || poppedBatch.entry.so !== so)) {
      const entry = { c: request.group, t: storedTopic, r: '0', so, q: queueId, ...times }
      poppedBatch = { brokerName: request.brokerName, entry }
    }
    const earlier = counts.size === 0 ? undefined : counts.get(`${flag} ${queueId} ${queueOffset}`)
    return {
      message,
      poppedBatch: isBatched ? poppedBatch : undefined,
      topic: renamed === undefined ? storedTopic : topicOfFlag(flag, request),
      receipt: renamed ?? `${so} ${head} ${flag} ${request.brokerName} ${queueId} ${queueOffset}`,
      popTimeMs,
      deliveries: message.reconsumeTimes + (earlier ?? 0),
    }
  })
}

/** What identifies a delivery to the broker. */
type Delivery = Pick<Popped, 'topic' | 'receipt' | 'lite'> & {
  readonly message: Pick<ReceivedMessage, 'brokerName' | 'queueId' | 'queueOffset'>
}

export async function acknowledge(invoke: Invoke, address: string, group: string, popped: Delivery): Promise<void> {
  succeeded(await invoke(address, { code: RequestCode.ACK_MESSAGE, header: headerOf(group, popped) }))
}

/** Acknowledges messages of one popped batch with one request. */
export async function acknowledgeBatch(
  invoke: Invoke,
  address: string,
  { brokerName, entry }: PoppedBatch,
  messages: readonly Popped[],
): Promise<void> {
  const queueOffsets = messages.map(({ message }) => message.queueOffset)
  // The bytes of a Java BitSet.
  const bits = Buffer.alloc(((Math.max(...queueOffsets) - entry.so) >> 3) + 1)
  for (const queueOffset of queueOffsets) {
    const bit = queueOffset - entry.so
    bits[bit >> 3] = (bits[bit >> 3] ?? 0) | (1 << (bit & 7))
  }
  const body = Buffer.from(JSON.stringify({ brokerName, acks: [{ b: bits.toString('base64'), ...entry }] }))
  succeeded(await invoke(address, { code: RequestCode.BATCH_ACK_MESSAGE, body }))
}

/** Sets the visibility timeout to `invisibleMs` from now and returns the message with its new receipt. */
export async function changeInvisible(
  invoke: Invoke,
  address: string,
  {
    group,
    popped,
    invisibleMs,
    isUncounted,
  }: { readonly group: string; readonly popped: Popped; readonly invisibleMs: number; readonly isUncounted?: boolean },
): Promise<Popped> {
  const header = {
    invisibleTime: invisibleMs,
    ...(isUncounted === true && { suspend: true }),
    ...headerOf(group, popped),
  }
  const response = succeeded(await invoke(address, { code: RequestCode.CHANGE_MESSAGE_INVISIBLETIME, header }))
  const [start, , , reviveQid, flag, ...rest] = popped.receipt.split(' ')
  const isOrdered = reviveQid === ORDER_REVIVE_QID
  const at = isOrdered ? start : String(popped.message.queueOffset)
  const time = `${response.fields.get('popTime') ?? ''} ${response.fields.get('invisibleTime') ?? ''}`
  // The broker has moved the message to a popped batch of its own.
  return { ...popped, poppedBatch: undefined, receipt: [at, time, reviveQid, flag, ...rest].join(' ') }
}

const ORDER_REVIVE_QID = '999'
export const emptyCodes: ReadonlySet<number> = new Set([ResponseCode.PULL_NOT_FOUND, ResponseCode.POLLING_TIMEOUT])

function headerOf(group: string, { message, topic, receipt, lite }: Delivery) {
  return {
    consumerGroup: group,
    topic,
    queueId: lite === undefined ? message.queueId : 0,
    offset: (lite ?? message).queueOffset,
    liteTopic: lite?.liteTopic,
    extraInfo: receipt,
    bname: message.brokerName,
  }
}

/**
 * Returns the receipt embedded in a message whose topic a stock broker rewrote (PopMessageProcessor,
 * popResponseReturnActualRetryTopic); only this receipt identifies the stored topic. Ignores stale receipts, such as
 * those in forwarded properties.
 */
function receiptOfRenamed(message: ReceivedMessage, popTime: string): string | undefined {
  const receipt = message.property(PropertyName.POP_CK)
  const [, time, , , , , queueId, queueOffset] = receipt?.split(' ') ?? []
  const isCurrent =
    time === popTime && queueId === String(message.queueId) && queueOffset === String(message.queueOffset)
  return isCurrent ? receipt : undefined
}

/** The messages that a response lists for one queue, and the queueOffset that their receipts start with. */
interface Listed {
  readonly start: number
  readonly offsets: Set<number>
}

/**
 * Combines the parallel lists `flag queueId start;…` and `flag queueId offset,offset,…;…`, by `flag queueId`. A group's
 * retry topic and its POP retry topic share a flag, so a key can have several values, in message order.
 */
function startsOf(startOffsetInfo: string, msgOffsetInfo: string): ReadonlyMap<string, readonly Listed[]> {
  const lists = msgOffsetInfo.split(';')
  const starts = new Map<string, Listed[]>()
  for (const [at, part] of startOffsetInfo.split(';').entries()) {
    const [flag = '', queueId = '', start = ''] = part.split(' ')
    const offsets = new Set(lists[at]?.split(' ')[2]?.split(',').map(Number))
    const key = `${flag} ${queueId}`
    starts.getOrInsert(key, []).push({ start: Number(start), offsets })
  }
  return starts
}

/** Removes a message from the first list that has it, and returns that list's start. */
function takeStart(lists: readonly Listed[] | undefined, queueOffset: number): number {
  for (const { start, offsets } of lists ?? []) if (offsets.delete(queueOffset)) return start
  return queueOffset
}

const COUNT = /(\d) qo(\d+)%(\d+) (\d+)/g

/** Parses `flag qo<queueId>%<offset> count;…` into a map keyed by `flag queueId offset`. */
function countsOf(orderCountInfo: string): ReadonlyMap<string, number> {
  const counts = new Map<string, number>()
  for (const [, flag = '', queueId = '', offset = '', count] of orderCountInfo.matchAll(COUNT)) {
    counts.set(`${flag} ${queueId} ${offset}`, Number(count))
  }
  return counts
}

/** RocketMQ ExtraInfoUtil.getRealTopic. */
function topicOfFlag(flag: string, { group, topic }: Pick<PopRequest, 'group' | 'topic'>): string {
  return flag === '0' ? topic : popRetryTopic(topic, group, flag === '2')
}
