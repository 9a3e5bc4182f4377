/** The requests of POP consumers: 200050, 200051, 200053 (RocketMQ MQClientAPIImpl.popMessageAsync, ExtraInfoUtil). */
import { popRetryTopic, retryFlag } from '../../message/pop-retries.ts'
import { PropertyName } from '../../message/properties.ts'
import { RequestCode, ResponseCode } from '../../remoting/codes.ts'
import { refusal, succeeded } from '../core/broker-api.ts'
import type { Invoke, InvokeOptions } from '../core/broker-api.ts'
import { integerOf } from '../core/java-json.ts'
import { receivedMessages } from '../core/received-message.ts'
import type { ReceivedMessage } from '../core/received-message.ts'
import type { Namespace } from '../core/namespace.ts'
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
}

/** A popped message, and how the broker knows it. */
export interface Popped {
  readonly message: ReceivedMessage
  /** The topic it lies in: a stock broker gives what comes again the name of the topic that was popped. */
  readonly topic: string
  readonly receipt: string
  readonly popTimeMs: number
  /** Times it was delivered before. */
  readonly deliveries: number
}

/**
 * What the broker gives at once or within `pollMs`; none when there is nothing. Errors: `CLIENT_REFUSED`, also where so many wait
 * that this one may not (209): it is to come back later.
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
    maxMsgNums: request.maxMessages,
    invisibleTime: request.invisibleMs,
    pollTime: request.pollMs,
    bornTime: request.bornMs,
    initMode: request.isFromFirst ? 0 : 1,
    expType: subscription.expressionType,
    exp: subscription.subString,
    order: request.ordered,
    bname: request.brokerName,
  }
  const answer = await invoke(address, { code: RequestCode.POP_MESSAGE, header }, options)
  if (nothingCodes.has(answer.code)) return []
  if (answer.code !== ResponseCode.SUCCESS) throw refusal(answer)
  const field = (name: string): string => answer.fields.get(name) ?? ''
  const starts = startsOf(field('startOffsetInfo'), field('msgOffsetInfo'))
  const counts = countsOf(field('orderCountInfo'))
  const popTime = field('popTime')
  const head = `${popTime} ${field('invisibleTime')} ${field('reviveQid')}`
  return receivedMessages(answer.body, request, true).map((message) => {
    const { queueId, queueOffset, storedTopic } = message
    const renamed = receiptOfRenamed(message, popTime)
    const flag = renamed?.split(' ')[4] ?? retryFlag(storedTopic)
    const place = `${flag} ${queueId} ${queueOffset}`
    const start = starts.get(place)?.shift() ?? String(queueOffset)
    return {
      message,
      topic: renamed === undefined ? storedTopic : topicOfFlag(flag, request),
      receipt: renamed ?? `${start} ${head} ${flag} ${request.brokerName} ${queueId} ${queueOffset}`,
      popTimeMs: integerOf(popTime) ?? 0,
      deliveries: message.reconsumeTimes + (counts.get(place) ?? 0),
    }
  })
}

/** The message is done. */
export async function acknowledge(invoke: Invoke, address: string, group: string, popped: Popped): Promise<void> {
  succeeded(await invoke(address, { code: RequestCode.ACK_MESSAGE, header: headerOf(group, popped) }))
}

/** The message comes again after `invisibleMs` from now, unless it is acknowledged by the receipt that is returned. */
export async function changeInvisible(
  invoke: Invoke,
  address: string,
  { group, popped, invisibleMs }: { readonly group: string; readonly popped: Popped; readonly invisibleMs: number },
): Promise<Popped> {
  const header = { invisibleTime: invisibleMs, ...headerOf(group, popped) }
  const answer = succeeded(await invoke(address, { code: RequestCode.CHANGE_MESSAGE_INVISIBLETIME, header }))
  const [start, , , reviveQid, flag, ...rest] = popped.receipt.split(' ')
  const isOrdered = reviveQid === ORDER_REVIVE_QID
  const at = isOrdered ? start : String(popped.message.queueOffset)
  const time = `${answer.fields.get('popTime') ?? ''} ${answer.fields.get('invisibleTime') ?? ''}`
  return { ...popped, receipt: [at, time, reviveQid, flag, ...rest].join(' ') }
}

const ORDER_REVIVE_QID = '999'
const nothingCodes: ReadonlySet<number> = new Set([ResponseCode.PULL_NOT_FOUND, ResponseCode.POLLING_TIMEOUT])

function headerOf(group: string, { message, topic, receipt }: Popped) {
  return {
    consumerGroup: group,
    topic,
    queueId: message.queueId,
    offset: message.queueOffset,
    extraInfo: receipt,
    bname: message.brokerName,
  }
}

/**
 * The receipt in a message that a stock broker renamed (RocketMQ PopMessageProcessor, popResponseReturnActualRetryTopic): only
 * there it says where the message lies. One of an earlier pop is none, as in what a program sent on with all its properties.
 */
function receiptOfRenamed(message: ReceivedMessage, popTime: string): string | undefined {
  const receipt = message.property(PropertyName.POP_CK)
  const [, time, , , , , queueId, queueOffset] = receipt?.split(' ') ?? []
  const isOfThis =
    time === popTime && queueId === String(message.queueId) && queueOffset === String(message.queueOffset)
  return isOfThis ? receipt : undefined
}

/**
 * `flag queueId start;…` and `flag queueId offset,offset,…;…`, part for part of the same queues, as the starts of `flag queueId
 * offset`. The retry topic of a group and where that comes again have one flag: theirs are in the order of the messages.
 */
function startsOf(startOffsetInfo: string, msgOffsetInfo: string): ReadonlyMap<string, string[]> {
  const offsets = msgOffsetInfo.split(';')
  const starts = new Map<string, string[]>()
  for (const [at, part] of startOffsetInfo.split(';').entries()) {
    const [flag = '', queueId = '', start = ''] = part.split(' ')
    for (const offset of offsets[at]?.split(' ')[2]?.split(',') ?? []) {
      const place = `${flag} ${queueId} ${offset}`
      starts.set(place, [...(starts.get(place) ?? []), start])
    }
  }
  return starts
}

const COUNT = /(\d) qo(\d+)%(\d+) (\d+)/g

/** `flag qo<queueId>%<offset> count;…` by `flag queueId offset`. */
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
