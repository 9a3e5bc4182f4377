/** `ReceiveMessage`: pops messages for a push or simple consumer (RocketMQ ReceiveMessageActivity). */
import { randomUUID } from 'node:crypto'
import type { RequestContext } from '../../broker/foundation/api/context.ts'
import type { PopRequest, PopResult } from '../../broker/foundation/api/shapes.ts'
import { popOperations } from '../../broker/messaging/pop/operations.ts'
import { sleep } from '../../lib/clock.ts'
import { CLIENT_TIMEOUT_MS } from '../../domain/wait-limits.ts'
import { STOCK_POP_MESSAGES_MAX } from '../../message/pop-limits.ts'
import { retryFlag } from '../../message/pop-retries.ts'
import { decodeProperties, type Properties, PropertyName } from '../../message/properties.ts'
import { decodeRecords } from '../../message/record.ts'
import { STATIC_BROKER_NAME } from '../../message/topic-name.ts'
import { staticRouteOf } from '../../remoting/static-routes.ts'
import type { Client, Clients } from './clients.ts'
import { ack, deadLetter, invisibleMsOf } from './consume.ts'
import {
  type CallContext,
  callBroker,
  filterOf,
  groupOf,
  homeOf,
  type HandlerDeps,
  header,
  type MethodHandlers,
  topicOf,
} from './context.ts'
import { encodeReceipt, type Popped } from './handles.ts'
import { bindTopicOf, popLite } from './lite.ts'
import { responseBodies, toMessage } from './messages.ts'
import { brokersOf, isUnavailable, type Metadata } from './metadata.ts'
import { longPoll, pollInTurn, tagMatcher } from './polls.ts'
import { Code, fromMs, type Requests, toMs } from './protocol.ts'
import type { Recipients } from './recipients.ts'
import { release, type Renewals } from './renewals.ts'
import { readCount } from './routes.ts'
import { OK, proxyError, StatusError, statusOf } from './status.ts'

interface ReceiveDeps extends HandlerDeps {
  readonly metadata: Metadata
  readonly clients: Clients
  readonly renewals: Renewals
  readonly recipients: Recipients
}

/** A validated request. */
interface Receive {
  readonly context: CallContext
  /** The push consumer, whose messages the gateway renews. Undefined for a simple consumer. */
  readonly client: Client | undefined
  readonly pop: PopRequest
  readonly isLite: boolean
  readonly brokerName: string
  /** The broker groups to poll in turn. */
  readonly polledGroups: readonly string[]
  /** When the poll ends, on the monotonic clock. */
  readonly untilMs: number
  readonly matches: (properties: Properties) => boolean
  readonly retryMaxTimes: number
}

type PopOnce = (waitMs: number) => Promise<{ readonly outcome: PopResult['outcome']; readonly popped: Popped[] }>

/** Assumed for a client that has sent its settings to another gateway. */
const REQUEST_TIMEOUT_MS = CLIENT_TIMEOUT_MS
const RETRY_MS = 50
const NO_MESSAGES = { code: Code.MESSAGE_NOT_FOUND, message: 'no new message' }
const NO_MATCHES = { code: Code.MESSAGE_NOT_FOUND, message: 'no match message' }

export function receiveHandlers(deps: ReceiveDeps) {
  const { metadata, renewals, recipients, clock, options } = deps
  let turn = 0
  let liteTurn = 0

  return {
    async ReceiveMessage(request, context) {
      const receive = await validate(request, context)
      const { ordered } = receive.pop
      let responses: object[] = []
      let emptyStatus = NO_MESSAGES
      // If every popped message is filtered out or dead-lettered, an unordered consumer polls again.
      while (responses.length === 0) {
        const popped = await poll(receive)
        // SDKs repeat the attempt id only after this status. That recovers what the interrupted pop may have taken.
        if (popped === undefined && ordered && request.attemptId) {
          context.call.end('DEADLINE_EXCEEDED', 'the gateway is stopping; repeat the request')
        }
        if (popped === undefined || popped.length === 0) break
        responses = await deliver(receive, popped)
        emptyStatus = NO_MATCHES
        if (ordered || context.call.closed) break
      }
      const status = responses.length === 0 ? emptyStatus : OK
      return [{ status }, ...responses, { deliveryTimestamp: fromMs(clock.nowMs()) }]
    },
  } satisfies Partial<MethodHandlers>

  /** Checks the request against its group's settings, and translates it into a pop. */
  async function validate(request: Requests['ReceiveMessage'], context: CallContext): Promise<Receive> {
    const untilMs = clock.monotonicMs() + pollingMs(request, context)
    const topic = topicOf(request.messageQueue?.topic)
    const group = groupOf(request.group)
    const client = request.autoRenew ? deps.clients.touch(context) : undefined
    const invisibleMs =
      client === undefined
        ? invisibleMsOf(request.invisibleDuration, options.minInvisibleTimeMillsForRecv)
        : options.defaultInvisibleTimeMills
    const filter = filterOf(request.filterExpression)
    const matches = tagMatcher(filter)
    const brokerName = await selectBroker(topic, request.messageQueue?.broker?.name)
    const settings = await metadata.group({ group, topic }, context, 'cached')
    if (!settings.consumeEnable) throw new StatusError('FORBIDDEN', `subscription group no permission, ${group}`)
    const isLite = bindTopicOf(settings) !== undefined
    if (isLite && filter.type !== 'TAG') {
      throw new StatusError('ILLEGAL_FILTER_EXPRESSION', 'a lite consumer cannot filter with SQL')
    }
    const ordered = settings.consumeMessageOrderly || isLite
    // The consumer may hold messages of any broker group of the topic from a gateway that has failed.
    const holder =
      ordered && client !== undefined
        ? recipients.add(context, client, brokersOf(await metadata.route(topic)))
        : undefined
    // A push consumer recovers a lost response by repeating its request, which must find the queue even if it has
    // moved. Otherwise the queue would stay blocked for as long as this gateway renews the delivery.
    const isPinned = ordered && client !== undefined && request.messageQueue?.broker?.name === STATIC_BROKER_NAME
    const pop: PopRequest = {
      group,
      topic,
      queueId: isPinned ? (request.messageQueue?.id ?? -1) : -1,
      maxCount: Math.min(request.batchSize, STOCK_POP_MESSAGES_MAX),
      prefetchMaxCount: ordered ? undefined : client && Math.min(request.batchSize, client.responseMessagesMax),
      invisibleMs,
      initMode: 'max',
      ordered,
      // Repeating an ordered pop with the same id returns the messages whose response was lost.
      attemptId: ordered ? request.attemptId?.slice(0, 128) || randomUUID() : undefined,
      holder,
      filter,
    }
    // The lite simple consumers of the SDKs always name the first queue of the route, but their keys may be in any
    // group.
    const polledGroups = isLite && client === undefined ? await groupsInTurn(topic) : [brokerName]
    const { retryMaxTimes } = settings
    return { context, client, pop, isLite, brokerName, polledGroups, untilMs, matches, retryMaxTimes }
  }

  /** Waits for messages. Resolves with undefined if the call is cancelled or the gateway stops. */
  function poll({ context, pop, isLite, polledGroups, untilMs }: Receive): Promise<Popped[] | undefined> {
    const abandoned = (popped: readonly Popped[]): void => releaseAll(context, popped)
    const pollGroups = (polling: RequestContext) =>
      pollInTurn(clock, polling.session, { groups: polledGroups, untilMs, abandoned }, (name, endMs) =>
        popUntil(endMs, polling, async (waitMs) => {
          if (isLite) return popLite(deps, { call: context, polling }, name, { waitMs, ...pop })
          const result = await callBroker(deps, [name, popOperations.pop], polling, { waitMs, ...pop })
          return { outcome: result.outcome, popped: poppedOf(name, pop, result) }
        }),
      )
    return longPoll(context, pollGroups, abandoned)
  }

  /**
   * Returns a response for each message that the consumer is to receive. The other messages are acknowledged if their
   * tag does not match, dead-lettered if they have no retry left, and released if the response is full.
   */
  async function deliver(receive: Receive, popped: readonly Popped[]): Promise<object[]> {
    const { context, client, pop } = receive
    const { topic, group, holder } = pop
    const responses: object[] = []
    const renewed: (() => boolean)[] = []
    if (holder !== undefined) {
      const isSettled = (): boolean => renewed.length > 0 && !renewed.some((isRenewed) => isRenewed())
      void recipients.follow(context, homeOf(deps, receive.brokerName, pop), holder, isSettled)
    }
    if (client !== undefined && popped.length >= client.responseMessagesMax) client.responseMessagesMax++
    const bodyOf = responseBodies(deps, context)
    for (const [at, message] of popped.entries()) {
      const { stored, handle, deliveries } = message
      const properties = decodeProperties(stored.properties)
      // If the acknowledgement or the dead-lettering fails, the message reappears and is handled here again.
      if (!receive.matches(properties)) ack(deps, background(context), message).catch(statusOf)
      else if (deliveries > receive.retryMaxTimes) {
        deadLetter(deps, background(context), message, properties.get(PropertyName.UNIQ_KEY)).catch(statusOf)
      } else {
        const converted = bodyOf(stored)
        const body = converted instanceof Promise ? await converted : converted
        if (body === undefined) {
          if (client !== undefined) client.responseMessagesMax = at
          releaseAll(context, popped.slice(at))
          break
        }
        const receiptHandle = encodeReceipt(handle)
        if (client !== undefined) renewed.push(renewals.add(context, client, { topic, group, handle }, receiptHandle))
        responses.push({ message: toMessage(stored, properties, { topic, receiptHandle, deliveries }, body) })
      }
    }
    return responses
  }

  function releaseAll(context: CallContext, popped: readonly Popped[]): void {
    for (const message of popped) release(deps, background(context), message, true)
  }

  /** How long the request may wait for messages. Throws if its deadline leaves too little time to poll. */
  function pollingMs({ longPollingTimeout }: Requests['ReceiveMessage'], context: CallContext): number {
    const { remainingMs } = context.call
    const minMs = options.grpcClientConsumerMinLongPollingTimeoutMillis
    if (remainingMs < minMs) {
      const code = header(context.call, 'x-mq-client-version') < '5.0.3' ? 'BAD_REQUEST' : 'ILLEGAL_POLLING_TIME'
      throw new StatusError(
        code,
        'The deadline time remaining is not enough for polling, please check network condition',
      )
    }
    const requestedMs = longPollingTimeout
      ? toMs(longPollingTimeout)
      : remainingMs - (deps.clients.find(context)?.registration?.requestTimeoutMs ?? REQUEST_TIMEOUT_MS) / 2
    const allowedMs = Math.min(Math.max(requestedMs, minMs), options.grpcClientConsumerMaxLongPollingTimeoutMillis)
    return Math.min(allowedMs, context.deadlineMs - clock.monotonicMs() - 2 * RETRY_MS)
  }

  /** The group that the client named, or else each readable group in turn. */
  async function selectBroker(topic: string, named: string | undefined): Promise<string> {
    const route = await metadata.route(topic)
    const readable = route.queueDatas.filter((data) => readCount(data) > 0)
    // Every group has a static topic, but a poll in one that has none of its queues would wait in vain.
    const homes = staticRouteOf(route)?.homes
    const useful = readable.filter(({ brokerName }) => homes?.includes(brokerName) !== false)
    const selected = readable.find(({ brokerName }) => brokerName === named) ?? useful[turn++ % useful.length]
    if (selected === undefined) throw proxyError('FORBIDDEN', 'no readable queue')
    return selected.brokerName
  }

  /** The readable groups, starting with another one each time, so that a busy group does not starve the others. */
  async function groupsInTurn(topic: string): Promise<string[]> {
    const { queueDatas } = await metadata.route(topic)
    const names = queueDatas.filter((data) => readCount(data) > 0).map(({ brokerName }) => brokerName)
    const first = liteTurn++ % names.length
    return [...names.slice(first), ...names.slice(0, first)]
  }

  /** A forwarded poll returns early, and a change of leader ends it, so it is repeated. */
  async function popUntil(untilMs: number, context: RequestContext, popOnce: PopOnce) {
    for (;;) {
      const startMs = clock.monotonicMs()
      const waitMs = Math.max(0, Math.floor(untilMs - startMs))
      const isOver = (): boolean => context.session.closed || clock.monotonicMs() + RETRY_MS >= untilMs
      const result = await popOnce(waitMs).catch((error: unknown) => {
        if (!isUnavailable(error) || isOver()) throw error
      })
      if (result?.outcome === 'found') return result.popped
      if (result?.outcome === 'tooManyWaiters') throw new StatusError('TOO_MANY_REQUESTS', 'polling full')
      if (clock.monotonicMs() - startMs < RETRY_MS && !isOver()) await sleep(clock, RETRY_MS)
      if (isOver()) return []
    }
  }
}

/** For work that outlives the call. */
const background = ({ principal, session }: CallContext): RequestContext => ({ principal, session })

function poppedOf(brokerName: string, pop: PopRequest, { popTimeMs, queues, slices }: PopResult): Popped[] {
  const { topic, group, invisibleMs, ordered = false } = pop
  const records = slices.flatMap(decodeRecords)
  let next = 0
  return queues.flatMap(({ topic: source, queueId, start, offsets, counts }) => {
    const receipt = { start, popTimeMs, ordered }
    const retry = source === topic ? '0' : retryFlag(source)
    const first = next
    next += offsets.length
    return records.slice(first, next).map((stored, at) => {
      const { queueOffset, offset } = stored
      const handle = { brokerName, receipt, invisibleMs, retry, queueId, queueOffset, offset }
      return { topic, group, handle, stored, deliveries: counts?.[at] || stored.reconsumeTimes }
    })
  })
}
