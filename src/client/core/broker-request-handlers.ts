/**
 * What brokers ask of every consumer, however it gets its messages (RocketMQ ClientRemotingProcessor): the group changed (40),
 * how are you (307), handle this message now (309).
 */
import type { Clock } from '../../lib/clock.ts'
import { errorMessage } from '../../lib/errors.ts'
import { RequestCode, ResponseCode } from '../../remoting/codes.ts'
import { boolean, defineHeader, EmptyHeader, string } from '../../remoting/header.ts'
import { toJson } from '../../net/json-dialect.ts'
import { route } from '../../remoting/route.ts'
import type { Reply, Route } from '../../remoting/route.ts'
import { receivedMessages } from './received-message.ts'
import type { ReceivedMessage } from './received-message.ts'
import type { MessageQueue } from './message-queue.ts'
import type { Namespace } from './namespace.ts'
import type { SubscriptionData } from './subscription.ts'
import type { ConsumerRates } from './topic-rates.ts'

export interface BrokerRequestHandlers {
  readonly member: {
    readonly group: string
    readonly namesrv: readonly string[]
    readonly clock: Clock
    readonly namespace: Namespace
    readonly ordered: boolean
    readonly consumeType: string
  }
  readonly startMs: number
  readonly rates: ConsumerRates
  /** ProcessQueueInfo of each queue that it pulls, by MessageQueue. */
  pulled(): readonly (readonly [queue: object, info: object])[]
  popped(): readonly PoppedQueue[]
  subscriptions(): readonly SubscriptionData[]
  /** The leader at `address` says that the group changed, or that it leads now. */
  noticed(address: string): void
  handleDirectly(message: ReceivedMessage): Promise<void>
}

/** A queue that it pops, or all of a broker. */
export interface PoppedQueue {
  readonly queue: MessageQueue
  readonly unanswered: number
  readonly isDropped: boolean
  /** Monotonic. */
  readonly lastPopMs: number
}

const runningHeader = defineHeader({
  consumerGroup: string.required(),
  clientId: string.optional(),
  jstackEnable: boolean.optional(),
})
const directHeader = defineHeader({
  consumerGroup: string.required(),
  clientId: string.optional(),
  brokerName: string.optional(),
})

export function askedConsumer(asked: BrokerRequestHandlers): Route<unknown>[] {
  const own = asked.member.group
  return [
    route({
      code: RequestCode.NOTIFY_CONSUMER_IDS_CHANGED,
      request: EmptyHeader,
      handle(_header, call) {
        asked.noticed(call.connection.remoteAddress)
        return { code: ResponseCode.SUCCESS }
      },
    }),
    route({
      code: RequestCode.GET_CONSUMER_RUNNING_INFO,
      request: runningHeader,
      handle({ consumerGroup }) {
        if (consumerGroup !== own) return noSuchGroup(consumerGroup)
        return { code: ResponseCode.SUCCESS, body: Buffer.from(runningInfo(asked)) }
      },
    }),
    route({
      code: RequestCode.CONSUME_MESSAGE_DIRECTLY,
      request: directHeader,
      async handle({ consumerGroup, brokerName }, call) {
        if (consumerGroup !== own) return noSuchGroup(consumerGroup)
        return consumeDirectly(asked, call.body, brokerName ?? '')
      },
    }),
  ]
}

/** Of a group that is not this consumer's. */
export function noSuchGroup(group: string): Reply {
  return { code: ResponseCode.SYSTEM_ERROR, remark: `The Consumer Group <${group}> not exist in this consumer` }
}

/** ConsumeMessageDirectlyResult. */
async function consumeDirectly(asked: BrokerRequestHandlers, body: Buffer, brokerName: string): Promise<Reply> {
  const { clock, ordered, namespace } = asked.member
  const startMs = clock.nowMs()
  let consumeResult = 'CR_SUCCESS'
  let remark: string | null = null
  try {
    const [message] = receivedMessages(body, { brokerName, namespace }, true)
    if (message === undefined) return { code: ResponseCode.SYSTEM_ERROR, remark: 'the request has no message' }
    await asked.handleDirectly(message)
  } catch (error) {
    consumeResult = 'CR_THROW_EXCEPTION'
    remark = errorMessage(error)
  }
  const spentTimeMills = Math.round(clock.nowMs() - startMs)
  const result = { order: ordered, autoCommit: true, consumeResult, remark, spentTimeMills }
  return { code: ResponseCode.SUCCESS, body: Buffer.from(JSON.stringify(result)) }
}

/** ConsumerRunningInfo, whose mqTable has objects for keys. */
function runningInfo(asked: BrokerRequestHandlers): string {
  const { namesrv, ordered, consumeType, clock } = asked.member
  const properties = {
    PROP_NAMESERVER_ADDR: `${namesrv.join(';')};`,
    PROP_CONSUME_TYPE: consumeType,
    PROP_CONSUME_ORDERLY: String(ordered),
    PROP_CLIENT_VERSION: 'V5_3_3',
    PROP_CONSUMER_START_TIMESTAMP: String(Math.round(asked.startMs)),
  }
  const subscriptions = asked.subscriptions()
  return toJson({
    jstack: null,
    mqPopTable: new Map(asked.popped().map((popped) => [keyOf(popped.queue), popQueueInfo(popped, clock)])),
    mqTable: new Map(asked.pulled()),
    properties,
    statusTable: asked.rates.status(subscriptions.map(({ topic }) => topic)),
    subscriptionSet: subscriptions,
    userConsumerInfo: {},
  })
}

/** PopProcessQueueInfo. */
function popQueueInfo({ unanswered, isDropped, lastPopMs }: PoppedQueue, clock: Clock): object {
  return { waitAckCount: unanswered, droped: isDropped, lastPopTimestamp: wallMs(clock, lastPopMs) }
}

/** A queue as the key of a map: its members in the order of Java's. */
export function keyOf({ topic, brokerName, queueId }: MessageQueue): object {
  return { brokerName, queueId, topic }
}

/** What a monotonic time was by the wall clock. */
export function wallMs(clock: Clock, monotonicMs: number): number {
  return Math.round(clock.nowMs() - (clock.monotonicMs() - monotonicMs))
}
