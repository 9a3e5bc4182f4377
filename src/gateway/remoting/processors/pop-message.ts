/** Pops: 200050, and what goes with them: 200052, 200054, 200055, 200056 (RocketMQ PopMessageProcessor and its kin). */
import { refusal } from '../../../broker/common/errors.ts'
import type { BrokerIdentity } from '../../../broker/common/identity.ts'
import { FilterCache } from '../../../broker/consume/filter-cache.ts'
import type { PullOffsets } from '../../../broker/consume/pull-offsets.ts'
import type { PullResets } from '../../../broker/consume/pull-resets.ts'
import type { AutoCreate } from '../../../broker/metadata/auto-create.ts'
import type { ConsumerOffsets } from '../../../broker/metadata/consumer-offsets.ts'
import type { GroupForbidden } from '../../../broker/metadata/group-forbidden.ts'
import type { SubscriptionGroups } from '../../../broker/metadata/subscription-groups.ts'
import { isReadable, type TopicConfig, type Topics } from '../../../broker/metadata/topics.ts'
import type { BrokerStats } from '../../../broker/metrics/broker-stats.ts'
import type { PopHold } from '../../../broker/pop/pop-hold.ts'
import type { PopRequest, PopResult, Pops } from '../../../broker/pop/pops.ts'
import { messageOffsetInfo, ORDER_REVIVE_QID, orderCountInfo, startOffsetInfo } from '../../../broker/pop/receipt.ts'
import { ownRetries } from '../../../broker/pop/retry-topics.ts'
import type { Leadership } from '../../../broker/replication/leadership.ts'
import { parseSubscription } from '../../../broker/sessions/subscription.ts'
import type { Clock } from '../../../lib/clock.ts'
import { popRetryTopics } from '../../../message/pop-retries.ts'
import { Perm } from '../../../message/topic-flags.ts'
import { RequestCode, ResponseCode } from '../../../remoting/codes.ts'
import { EmptyHeader } from '../../../remoting/header.ts'
import {
  NotificationRequestHeader,
  PeekMessageRequestHeader,
  PollingInfoRequestHeader,
  PopMessageRequestHeader,
} from '../../../remoting/headers/pop.ts'
import { type Call, type Reply, type Route, route } from '../../../remoting/route.ts'
import type { MessageStore } from '../../../store/message-store.ts'
import { fail, type Recover } from './failure.ts'
import { waitingTime } from './poll-timeout.ts'

export interface PopMessageDeps {
  readonly topics: Topics
  readonly groups: Pick<SubscriptionGroups, 'has'>
  readonly autoCreate: AutoCreate
  readonly offsets: ConsumerOffsets
  readonly forbidden: Pick<GroupForbidden, 'isReadForbidden'>
  readonly pops: Pops
  readonly popHold: PopHold
  readonly pullOffsets: Pick<PullOffsets, 'record'>
  readonly resets: Pick<PullResets, 'popped'>
  readonly store: Pick<MessageStore, 'pull' | 'queueBounds'>
  readonly leadership: Pick<Leadership, 'isReady'>
  readonly stats: Pick<BrokerStats, 'got' | 'getMissed'>
  readonly identity: BrokerIdentity
  readonly clock: Clock
  readonly recover: Recover
  readonly options: {
    readonly brokerPermission: number
    readonly maxTransferBytesOnMessageInMemory: number
  }
}

/** RocketMQ's limit of one pop. */
const MESSAGES_MAX = 32
const INVISIBLE_MIN_MS = 1
const INVISIBLE_MAX_MS = 365 * 86_400_000
/** A pop that finds something to look at and nothing to give looks again at once, so often. */
const ROUNDS_MAX = 8

interface Place {
  readonly topic: string
  readonly consumerGroup: string
  readonly queueId: number
}

export function popMessage(deps: PopMessageDeps): Route<unknown>[] {
  const { topics, offsets, pops, popHold, store, identity, clock, options } = deps
  const filters = new FilterCache()

  return [
    route({ code: RequestCode.POP_MESSAGE, request: PopMessageRequestHeader, handle: pop }),
    route({ code: RequestCode.PEEK_MESSAGE, request: PeekMessageRequestHeader, handle: peek }),
    route({ code: RequestCode.NOTIFICATION, request: NotificationRequestHeader, handle: notify }),
    route({
      code: RequestCode.POLLING_INFO,
      request: PollingInfoRequestHeader,
      handle: waiting,
    }),
    // RocketMQ moves pop records from RocksDB back to its revive topic: here is nothing to move.
    route({ code: RequestCode.POP_ROLLBACK, request: EmptyHeader, handle: () => ({ code: ResponseCode.SUCCESS }) }),
  ]

  /** RocketMQ PollingInfoProcessor. */
  function waiting(header: PollingInfoRequestHeader): Reply {
    checkPlace(header)
    const { topic, consumerGroup, queueId } = header
    return { code: ResponseCode.SUCCESS, header: { pollingNum: popHold.count(topic, consumerGroup, queueId) } }
  }

  function pop(header: PopMessageRequestHeader, call: Call): undefined {
    const request = popRequest(header)
    const deadlineMs = clock.monotonicMs() + waitingTime(header.pollTime, call)
    attempt(request, call, { deadlineMs, mayWait: header.pollTime > 0, round: 0 })
    return undefined
  }

  function attempt(
    request: PopRequest,
    call: Call,
    how: { readonly deadlineMs: number; readonly mayWait: boolean; readonly round: number },
  ): void {
    if (!deps.leadership.isReady)
      return fail(deps.recover, call, refusal('BROKER_NOT_LEADER', 'this node stepped down'))
    pops.pop(request).then(
      (result) => {
        if (result.count > 0) return given(request, call, result)
        // Nothing awaits between this look and the wait: what arrives later finds it waiting.
        const isMore = pops.isWorthwhile(request)
        if (isMore && how.round < ROUNDS_MAX) return attempt(request, call, { ...how, round: how.round + 1 })
        nothing(request, call, { isMore, ...how })
      },
      (error: unknown) => fail(deps.recover, call, error),
    )
  }

  function given(request: PopRequest, call: Call, result: PopResult): void {
    const { topic, group, invisibleMs, ordered } = request
    deps.stats.got(topic, group, result.count, result.bytes)
    for (const { topic: source, queueId, start, offsets: popped } of result.queues) {
      deps.resets.popped(source, group, queueId)
      deps.pullOffsets.record({ topic: source, group, queueId, queueOffset: (popped.at(-1) ?? start) + 1 })
    }
    // The queues it took from were closed to others meanwhile.
    if (result.rest > 0) popHold.wake(topic, group)
    call.respond({
      code: ResponseCode.SUCCESS,
      remark: 'FOUND',
      header: {
        popTime: result.popTimeMs,
        invisibleTime: invisibleMs,
        reviveQid: ordered ? ORDER_REVIVE_QID : 0,
        restNum: result.rest,
        startOffsetInfo: startOffsetInfo(result.queues),
        msgOffsetInfo: messageOffsetInfo(result.queues),
        orderCountInfo: ordered ? orderCountInfo(result.queues) : undefined,
      },
      body: result.slices,
    })
  }

  function nothing(
    request: PopRequest,
    call: Call,
    how: { readonly deadlineMs: number; readonly mayWait: boolean; readonly isMore: boolean },
  ): void {
    const isTime = how.mayWait && how.deadlineMs > clock.monotonicMs()
    const isWaiting =
      isTime &&
      popHold.wait({
        deadlineMs: how.deadlineMs,
        ...waitingFor(request),
        // What is left may hold something far behind: others have their turn first.
        againMs: how.isMore ? clock.monotonicMs() : againMs(request),
        resume: (mayWait) => {
          // Who is gone would take messages to nobody: the next one that waits has its turn (PopLongPollingService.wakeUp).
          if (call.connection.closed) popHold.wake(request.topic, request.group)
          else attempt(request, call, { deadlineMs: how.deadlineMs, mayWait, round: 0 })
        },
      })
    if (isWaiting) return
    deps.stats.getMissed()
    call.respond({
      code: isTime ? ResponseCode.POLLING_FULL : ResponseCode.POLLING_TIMEOUT,
      remark: 'NO_MESSAGE_IN_QUEUE',
      header: { popTime: clock.nowMs(), invisibleTime: request.invisibleMs, reviveQid: 0, restNum: 0 },
    })
  }

  function notify(header: NotificationRequestHeader, call: Call): undefined {
    checkPlace(header)
    const { topic, exp, expType } = header
    parseSubscription({ topic, expression: exp, type: expType, version: 0 }, filters.compile)
    const request = { ...plain(header, header.order ?? false), attemptId: header.attemptId }
    const deadlineMs = clock.monotonicMs() + waitingTime(header.pollTime, call)
    const look = (mayWait: boolean): void => {
      const hasMsg = pops.isWorthwhile(request)
      const isTime = mayWait && deadlineMs > clock.monotonicMs()
      const waiting = { deadlineMs, ...waitingFor(request), againMs: againMs(request), isNotice: true, resume: look }
      if (!hasMsg && isTime && popHold.wait(waiting)) return
      call.respond({ code: ResponseCode.SUCCESS, header: { hasMsg, pollingFull: !hasMsg && isTime } })
    }
    look(header.pollTime > 0)
    return undefined
  }

  /** RocketMQ enableNotifyAfterPopOrderLockRelease. */
  function againMs(request: PopRequest): number | undefined {
    const inMs = pops.opensInMs(request)
    return inMs === undefined ? undefined : clock.monotonicMs() + inMs
  }

  async function peek(header: PeekMessageRequestHeader): Promise<Reply> {
    checkPlace(header)
    const { topic, consumerGroup, maxMsgNums } = header
    const own = queuesOf(topic).filter(({ queueId }) => header.queueId < 0 || header.queueId === queueId)
    const again = popRetryTopics(topic, consumerGroup).flatMap((retry) => queuesOf(retry))
    const slices: Buffer[] = []
    let [left, rest, maxBytes] = [Math.min(maxMsgNums, MESSAGES_MAX), 0, options.maxTransferBytesOnMessageInMemory]
    for (const queue of [...own, ...again]) {
      const { min, max } = store.queueBounds(queue.topic, queue.queueId) ?? { min: 0, max: 0 }
      const from = Math.max(min, offsets.get(queue.topic, consumerGroup, queue.queueId) ?? min)
      rest += Math.max(0, max - from)
      if (left <= 0) continue
      const accept = ownRetries(deps.groups, { topic: queue.topic, group: consumerGroup })
      const result = await store.pull({ queueOffset: from, maxCount: left, maxBytes, accept, ...queue })
      // As with a pop: one message always goes, of the first queue that has any.
      const isFit = result.bytes <= maxBytes || slices.length === 0
      if (isFit) slices.push(...result.slices)
      left = isFit ? left - result.count : 0
      maxBytes -= result.bytes
    }
    const isFound = slices.length > 0
    return {
      code: isFound ? ResponseCode.SUCCESS : ResponseCode.PULL_NOT_FOUND,
      remark: isFound ? 'FOUND' : 'NO_MESSAGE_IN_QUEUE',
      header: { popTime: clock.nowMs(), invisibleTime: 0, reviveQid: 0, restNum: rest },
      body: isFound ? slices : undefined,
    }
  }

  function queuesOf(topic: string): { readonly topic: string; readonly queueId: number }[] {
    return Array.from({ length: topics.get(topic)?.readQueueNums ?? 0 }, (_, queueId) => ({ topic, queueId }))
  }

  function popRequest(header: PopMessageRequestHeader): PopRequest {
    if (header.maxMsgNums > MESSAGES_MAX || header.maxMsgNums < 1) {
      throw refusal(
        'BROKER_INVALID_PARAMETER',
        `the broker[${identity.ip}] pop message's num is greater than ${MESSAGES_MAX}`,
      )
    }
    if (!(header.invisibleTime >= INVISIBLE_MIN_MS && header.invisibleTime <= INVISIBLE_MAX_MS)) {
      throw refusal('BROKER_INVALID_PARAMETER', `invisibleTime ${header.invisibleTime} is impossible`)
    }
    checkPlace(header)
    const { topic, exp, expType } = header
    const { tagsCodes, filter } = parseSubscription(
      { topic, expression: exp, type: expType, version: 0 },
      filters.compile,
    )
    return {
      ...plain(header, header.order ?? false),
      maxCount: header.maxMsgNums,
      invisibleMs: header.invisibleTime,
      initMode: header.initMode === 1 ? 'max' : 'min',
      attemptId: header.attemptId,
      tagsCodes,
      accept: filter?.accepts,
    }
  }

  function checkPlace({ topic: name, consumerGroup, queueId }: Place): TopicConfig {
    if ((options.brokerPermission & Perm.read) === 0) {
      throw refusal('BROKER_NO_PERMISSION', `the broker[${identity.ip}] pop message is forbidden`)
    }
    const topic = topics.get(name)
    if (topic === undefined) throw refusal('BROKER_TOPIC_NOT_EXIST', `topic[${name}] not exist, apply first please! `)
    if (!isReadable(topic)) throw refusal('BROKER_NO_PERMISSION', `the topic[${name}] peeking message is forbidden`)
    if (queueId >= topic.readQueueNums) {
      throw refusal(
        'BROKER_INVALID_PARAMETER',
        `queueId[${queueId}] is illegal, topic:[${name}] topicConfig.readQueueNums:[${topic.readQueueNums}]`,
      )
    }
    const group = deps.autoCreate.group(consumerGroup)
    if (group === undefined) {
      throw refusal('BROKER_GROUP_NOT_EXIST', `subscription group [${consumerGroup}] does not exist, `)
    }
    if (group instanceof Promise) group.catch(() => undefined)
    else if (!group.consumeEnable) {
      throw refusal('BROKER_NO_PERMISSION', `subscription group no permission, ${consumerGroup}`)
    }
    if (deps.forbidden.isReadForbidden(consumerGroup, name)) {
      throw refusal('BROKER_NO_PERMISSION', `the consumer group[${consumerGroup}] is forbidden for topic[${name}]`)
    }
    return topic
  }
}

function plain({ topic, consumerGroup, queueId }: Place, ordered: boolean): PopRequest {
  return {
    topic,
    group: consumerGroup,
    queueId,
    maxCount: MESSAGES_MAX,
    invisibleMs: 0,
    initMode: 'min',
    ordered,
    attemptId: undefined,
    tagsCodes: undefined,
    accept: undefined,
  }
}

function waitingFor({ topic, group, queueId, ordered }: PopRequest) {
  const again = ordered ? [] : popRetryTopics(topic, group)
  return { topics: [topic, ...again], group, queueId }
}
