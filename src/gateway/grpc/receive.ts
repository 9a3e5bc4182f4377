/** `ReceiveMessage`: pops messages for a push or simple consumer (RocketMQ ReceiveMessageActivity). */
import { randomUUID } from 'node:crypto'
import type { RequestContext } from '../../broker/foundation/api/context.ts'
import type { PopRequest, PopResult } from '../../broker/foundation/api/shapes.ts'
import { sumOf } from '../../broker/foundation/common/budgets.ts'
import { ownerOf } from '../../broker/foundation/limits/owner.ts'
import { isWildcard } from '../../broker/extensions/lite/groups.ts'
import { liteOperations } from '../../broker/extensions/lite/operations.ts'
import { popOperations } from '../../broker/messaging/pop/operations.ts'
import { sleep } from '../../lib/clock.ts'
import { CLIENT_TIMEOUT_MS, GATEWAY_HOLD_MS } from '../../domain/wait-limits.ts'
import { PREFETCH_MESSAGES_MAX, STOCK_POP_MESSAGES_MAX } from '../../message/pop-limits.ts'
import { retryFlag } from '../../message/pop-retries.ts'
import { decodeProperties, type Properties, PropertyName } from '../../message/properties.ts'
import { decodeRecords } from '../../message/record.ts'
import { isDlqTopic, STATIC_BROKER_NAME } from '../../message/topic-name.ts'
import { staticRouteOf } from '../../remoting/static-routes.ts'
import { Arrivals, type Search } from './arrivals.ts'
import { converterOf, needsGzip, responseBodies } from './bodies.ts'
import type { Client, Clients } from './clients.ts'
import { ack, deadLetter, invisibleMsOf } from './consume.ts'
import type { CallContext, HandlerDeps, MethodHandlers } from './context.ts'
import { callBroker, homeOf } from './broker-calls.ts'
import { header } from './sdk.ts'
import { filterOf, groupOf, topicOf } from './validation.ts'
import { ackRequest, encodeReceipt, type Popped } from './handles.ts'
import { bindTopicOf, popLite } from './lite.ts'
import { toMessage } from './messages.ts'
import { brokersOf, isUnavailable, type Metadata } from './metadata.ts'
import { longPoll, tagMatcher } from './polls.ts'
import { Code, fromMs, type Requests, toMs } from './protocol.ts'
import type { Recipients } from './recipients.ts'
import { release, type Renewals } from './renewals.ts'
import { ResponseRoom, type Room } from './response-room.ts'
import { readCount } from './routes.ts'
import { Session } from '../routing/session.ts'
import { OK, proxyError, StatusError, statusOf } from './status.ts'

interface ReceiveDeps extends HandlerDeps {
  readonly metadata: Metadata
  readonly clients: Clients
  readonly renewals: Renewals
  readonly recipients: Recipients
  /** How many gateways share `grpcMaxBufferBytes`. */
  readonly threads: number
}

/** A validated request. */
interface Receive {
  readonly context: CallContext
  /** The push consumer, whose messages the gateway renews. Undefined for a simple consumer. */
  readonly client: Client | undefined
  readonly pop: PopRequest
  readonly isLite: boolean
  readonly brokerName: string
  /** Present if the receive waits in several broker groups, instead of in `brokerName`. */
  readonly search: Pick<Search<Popped>, 'subscription' | 'brokerNames' | 'triesAll'> | undefined
  /** When the poll ends, on the monotonic clock. */
  readonly untilMs: number
  readonly matches: (properties: Properties) => boolean
  readonly retryMaxTimes: number
  /** The room of its pop, and then that of its response. */
  room?: Room | undefined
}

interface Taken extends Pick<PopResult, 'outcome' | 'neededBytes'> {
  readonly popped: Popped[]
  readonly remaining?: number
}

/** Assumed for a client that has sent its settings to another gateway. */
const REQUEST_TIMEOUT_MS = CLIENT_TIMEOUT_MS
const RETRY_MS = 50
const ROOM_MARGIN = 1.25
const NO_MESSAGES = { code: Code.MESSAGE_NOT_FOUND, message: 'no new message' }
const NO_MATCHES = { code: Code.MESSAGE_NOT_FOUND, message: 'no match message' }

export function receiveHandlers(deps: ReceiveDeps) {
  const validate = validator(deps)
  const poll = poller(deps)

  return {
    async ReceiveMessage(request, context) {
      const receive = await validate(request, context)
      context.call.onSent(() => receive.room?.release())
      const { ordered } = receive.pop
      context.exchange?.delivers({ isLite: receive.isLite, ...receive.pop }, [])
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
        responses = await deliver(deps, receive, popped)
        emptyStatus = NO_MATCHES
        if (ordered || context.call.closed) break
      }
      const status = responses.length === 0 ? emptyStatus : OK
      return [{ status }, ...responses, { deliveryTimestamp: fromMs(deps.clock.nowMs()) }]
    },
  } satisfies Partial<MethodHandlers>
}

function validator(deps: ReceiveDeps) {
  const { metadata, recipients, clock, options } = deps
  let turn = 0
  return validate

  /** Checks the request against its group's settings, and translates it into a pop. */
  async function validate(request: Requests['ReceiveMessage'], context: CallContext): Promise<Receive> {
    const untilMs = clock.monotonicMs() + pollingMs(deps, request, context)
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
    // Only push consumers ask for renewals, but the lite push consumer of the Go SDK does not.
    const isPush = request.autoRenew || undefined
    deps.clients.learnConsumer(context, {
      group,
      isPush,
      isLite,
      isOrdered: ordered,
      subscription: { topic, ...filter },
    })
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
      prefetchMaxCount: ordered ? undefined : client && Math.min(request.batchSize, PREFETCH_MESSAGES_MAX),
      invisibleMs,
      initMode: 'max',
      ordered,
      // Repeating an ordered pop with the same id returns the messages whose response was lost.
      attemptId: ordered ? request.attemptId?.slice(0, 128) || randomUUID() : undefined,
      holder,
      filter,
      decompresses: true,
    }
    // A push consumer has a receive in each group. A simple consumer has one in all, whichever group it names.
    const brokerNames = client === undefined ? await readableGroups(metadata, topic) : []
    const subscriber = isLite && !isWildcard(settings) ? context.clientId : ''
    const subscription = `${topic} ${group} ${ordered} ${subscriber}`
    // No watch reports the messages of an earlier attempt, and a receive that does not wait cannot wait for a watch.
    const triesAll = (ordered && Boolean(request.attemptId)) || untilMs - clock.monotonicMs() < RETRY_MS
    const search = brokerNames.length > 1 ? { subscription, brokerNames, triesAll } : undefined
    const { retryMaxTimes } = settings
    return { context, client, pop, isLite, brokerName, search, untilMs, matches, retryMaxTimes }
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
}

/** How long the request may wait for messages. Throws if its deadline leaves too little time to poll. */
function pollingMs(
  { clients, clock, options }: ReceiveDeps,
  { longPollingTimeout }: Requests['ReceiveMessage'],
  context: CallContext,
): number {
  const { remainingMs } = context.call
  const minMs = options.grpcClientConsumerMinLongPollingTimeoutMillis
  if (remainingMs < minMs) {
    const code = header(context.call, 'x-mq-client-version') < '5.0.3' ? 'BAD_REQUEST' : 'ILLEGAL_POLLING_TIME'
    throw new StatusError(code, 'The deadline time remaining is not enough for polling, please check network condition')
  }
  const requestedMs = longPollingTimeout
    ? toMs(longPollingTimeout)
    : remainingMs - (clients.find(context)?.registration?.requestTimeoutMs ?? REQUEST_TIMEOUT_MS) / 2
  const allowedMs = Math.min(Math.max(requestedMs, minMs), options.grpcClientConsumerMaxLongPollingTimeoutMillis)
  return Math.min(allowedMs, context.deadlineMs - clock.monotonicMs() - 2 * RETRY_MS)
}

async function readableGroups(metadata: Metadata, topic: string): Promise<string[]> {
  const { queueDatas } = await metadata.route(topic)
  return queueDatas.filter((data) => readCount(data) > 0).map(({ brokerName }) => brokerName)
}

function poller(deps: ReceiveDeps) {
  const { clock, options } = deps
  const arrivals = new Arrivals(clock)
  const responseRoom = new ResponseRoom(options.grpcMaxBufferBytes / deps.threads)
  return poll

  /** Waits for messages. Resolves with undefined if the call is cancelled or the gateway stops. */
  function poll(receive: Receive): Promise<Popped[] | undefined> {
    const { context, pop, search, untilMs } = receive
    const inAnyGroup = (polling: RequestContext, groups: NonNullable<typeof search>) =>
      arrivals.find({
        context: polling,
        untilMs,
        wait: (name, watching, waitMs) => waitForMessages(receive, name, watching, waitMs),
        pop(name, maxCount) {
          // The pop is held through an election, but a group that stays down must not keep it from the others.
          const holdUntilMs = clock.monotonicMs() + GATEWAY_HOLD_MS
          const held = { isObsolete: () => clock.monotonicMs() >= holdUntilMs, ...polling }
          return popWithRoom(receive, name, held, { ...pop, maxCount: Math.min(pop.maxCount, maxCount), waitMs: 0 })
        },
        ...groups,
      })
    return longPoll(
      context,
      (polling) => (search === undefined ? popUntil(receive, polling) : inAnyGroup(polling, search)),
      (popped) => releaseAll(deps, context, popped),
    )
  }

  async function waitForMessages(receive: Receive, name: string, context: RequestContext, waitMs: number) {
    const { topic, group, queueId, ordered, invisibleMs } = receive.pop
    if (receive.isLite) {
      const { clientId } = receive.context
      const request = { topic, group, clientId, maxCount: 1, invisibleMs, waitMs, onlyWaits: true }
      return void (await callBroker(deps, [name, liteOperations.popLite], context, request))
    }
    const request = { topic, group, queueId, ordered, waitMs }
    return (await callBroker(deps, [name, popOperations.waitForMessages], context, request)).unread
  }

  /** Pops once. If the messages need more room than the pop has, it waits for that room and pops again. */
  async function popWithRoom(receive: Receive, name: string, polling: RequestContext, pop: PopRequest): Promise<Taken> {
    const { context, isLite, untilMs } = receive
    const owner = ownerOf(context)
    let room: Room | undefined = responseRoom.lend()
    for (let { waitMs } = pop; room !== undefined; waitMs = 0) {
      occupy(receive, room)
      const request = { ...pop, waitMs, roomBytes: room.bytes }
      const popping: Promise<Taken> = isLite
        ? popLite(deps, { call: context, polling }, name, request)
        : popQueues(name, polling, request)
      const taken = await popping.catch((error: unknown) => {
        occupy(receive, undefined)
        throw error
      })
      const bytes = sumOf(taken.popped, ({ stored }) => stored.body.length + stored.properties.length)
      occupy(receive, bytes === 0 ? undefined : responseRoom.hold(owner, bytes))
      if (taken.neededBytes === undefined) return taken
      const waiting = new Session(polling.session)
      const timer = clock.after(Math.max(0, untilMs - clock.monotonicMs()), () => waiting.close())
      polling.session.onClose(() => waiting.close())
      // More messages may arrive meanwhile. The margin keeps the pop from chasing them.
      room = await responseRoom.reserve(owner, Math.ceil(taken.neededBytes * ROOM_MARGIN), waiting)
      timer.cancel()
    }
    return { outcome: 'empty', popped: [] }
  }

  async function popQueues(name: string, context: RequestContext, pop: PopRequest): Promise<Taken> {
    const result = await callBroker(deps, [name, popOperations.pop], context, pop)
    const { outcome, neededBytes, remaining } = result
    return { outcome, neededBytes, remaining, popped: poppedOf(name, pop, result) }
  }

  /**
   * A forwarded poll returns early, and a change of leader ends it, so it is repeated. An ordered one is repeated only
   * here, once its consumer has answered a ping. That consumer may have moved to another gateway while this one was cut
   * off, and messages that are popped for its dead connection would block their queue.
   */
  async function popUntil(receive: Receive, polling: RequestContext) {
    const { brokerName, pop, untilMs } = receive
    const context = pop.ordered === true ? { isObsolete: () => true, ...polling } : polling
    for (;;) {
      const startMs = clock.monotonicMs()
      const waitMs = Math.max(0, Math.floor(untilMs - startMs))
      const isOver = (): boolean => context.session.closed || clock.monotonicMs() + RETRY_MS >= untilMs
      const result = await popWithRoom(receive, brokerName, context, { waitMs, ...pop }).catch((error: unknown) => {
        if (!isUnavailable(error) || isOver()) throw error
      })
      if (result?.outcome === 'found') return result.popped
      if (result?.outcome === 'tooManyWaiters') throw new StatusError('TOO_MANY_REQUESTS', 'polling full')
      if (clock.monotonicMs() - startMs < RETRY_MS && !isOver()) await sleep(clock, RETRY_MS)
      if (isOver()) return []
      if (pop.ordered === true && (!(await receive.context.call.connection.ping()) || isOver())) return []
    }
  }
}

/**
 * Returns a response for each message that the consumer is to receive. The other messages are acknowledged if their
 * tag does not match, and dead-lettered if they have no retry left or a body that cannot be decompressed.
 */
async function deliver(deps: ReceiveDeps, receive: Receive, popped: readonly Popped[]): Promise<object[]> {
  const { renewals, recipients } = deps
  const { context, client, pop } = receive
  const { topic, group, holder } = pop
  const responses: object[] = []
  const renewed: string[] = []
  if (holder !== undefined) {
    const isSettled = (): boolean => renewed.length > 0 && !renewed.some((key) => renewals.has(key))
    // Messages that the consumer may not have must reappear, but not before their invisible time has passed.
    void recipients
      .follow(context, homeOf(deps, receive.brokerName, pop), holder, isSettled)
      .then((hasArrived) => hasArrived || renewed.forEach((key) => renewals.delete(key)))
  }
  const converting = responseBodies(
    popped.map(({ stored }) => stored),
    converterOf(deps, context),
    needsGzip(context.call),
  )
  const bodies =
    converting instanceof Promise ? await converting.then((done) => (context.call.closed ? [] : done)) : converting
  // Messages remain only if the call has ended meanwhile.
  releaseAll(deps, context, popped.slice(bodies.length))
  for (const [at, message] of popped.entries()) {
    const { stored, handle, deliveries } = message
    const body = bodies[at]
    if (body === undefined) break
    const properties = decodeProperties(stored.properties)
    // The reader of dead letters gets such a body as it is stored, because it has nowhere else to go.
    const isUnreadable = body.compression !== undefined && !isDlqTopic(topic)
    // If the acknowledgement or the dead-lettering fails, the message reappears and is handled here again.
    if (!receive.matches(properties)) ack(deps, background(context), message).catch(statusOf)
    else if (deliveries > receive.retryMaxTimes || isUnreadable) {
      deadLetter(deps, background(context), message, properties.get(PropertyName.UNIQ_KEY)).catch(statusOf)
    } else {
      const receiptHandle = encodeReceipt(handle)
      context.exchange?.delivers({ isLite: receive.isLite, ...pop }, [{ ...stored, ...ackRequest(message) }])
      if (client !== undefined) renewed.push(renewals.add(context, client, { topic, group, handle }, receiptHandle))
      responses.push({ message: toMessage(stored, properties, { topic, receiptHandle, deliveries }, body) })
    }
  }
  return responses
}

function releaseAll(deps: ReceiveDeps, context: CallContext, popped: readonly Popped[]): void {
  for (const message of popped) release(deps, background(context), message, true)
}

/** Replaces the room of a receive. The last one is released when the response has been sent. */
function occupy(receive: Receive, room: Room | undefined): void {
  receive.room?.release()
  receive.room = room
  if (receive.context.call.closed) room?.release()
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
