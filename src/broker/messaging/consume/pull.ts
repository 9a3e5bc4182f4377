/**
 * Serves pulls from the local log, up to the commit index that this node knows, on leaders and followers alike
 * (RocketMQ PullMessageProcessor, DefaultPullMessageResultHandler). A pull that finds nothing is parked in `LongPolls`
 * and runs again.
 */
import { BufferLoan } from '../../../lib/buffer-pool.ts'
import { GAP_STEP } from '../../../domain/queue-gaps.ts'
import { Perm } from '../../../domain/topic-flags.ts'
import { recordOffset } from '../../../message/record.ts'
import { topicNameError } from '../../../message/topic-name.ts'
import {
  emptyResult,
  type PullRequest as StorePull,
  type PullResult as StoreResult,
  type PullStatus,
} from '../../../store/index.ts'
import { fail } from '../../foundation/api/broker-api.ts'
import { type RequestContext, pollDeadline } from '../../foundation/api/context.ts'
import { type Callback, DEFERRED } from '../../foundation/api/operation.ts'
import type { PullRequest, PullResult } from '../../foundation/api/shapes.ts'
import { brokerError, busy } from '../../foundation/common/errors.ts'
import type { Foundation } from '../../foundation/foundation.ts'
import type { GroupServices } from '../../foundation/group/group-services.ts'
import type { LongPoll, LongPolls } from '../delivery/long-polls.ts'
import type { SubscriptionGroup } from '../../foundation/metadata/subscription-groups.ts'
import { consumableTopic, isReadable, type TopicConfig } from '../../foundation/metadata/topics.ts'
import { notLeader } from '../../foundation/replication/proposal-outcomes.ts'
import {
  type Subscription,
  checkExpressionType,
  classFilterError,
  parseSubscription,
  isTagExpression,
} from '../../foundation/sessions/subscription.ts'
import { ownerOf } from '../../foundation/limits/owner.ts'
import type { ConsumerPositions } from './consumer-positions.ts'
import type { DeliveryHistory } from './delivery-history.ts'
import { FilterCache } from './filter-cache.ts'
import type { GroupReader } from '../script-filters/group-reader.ts'
import { MEMBER_READ_MESSAGES_MAX, type MemberRead, memberRead, type StoppedRead } from './member-read.ts'
import type { OffsetCommits } from './offset-commits.ts'
import type { ConsumeHandlers } from './operations.ts'
import type { PullOffsets } from './pull-offsets.ts'
import type { Recoveries } from './recoveries.ts'
import { ownRetries } from './retry-topics.ts'
import type { TruncatedQueues } from './truncated-queues.ts'
import { limitsOf } from '../../foundation/metadata/topic-limits.ts'
import { LEADER_ID } from '../../../domain/rocketmq-constants.ts'

export interface PullDeps extends Foundation {
  readonly group: GroupServices
  readonly polls: LongPolls
  readonly pullOffsets: PullOffsets
  readonly deliveryHistory: DeliveryHistory
  readonly positions: ConsumerPositions
  readonly recoveries: Recoveries
  readonly truncatedQueues: TruncatedQueues
  readonly commits: OffsetCommits
  readonly reader: GroupReader
}

/** A validated pull that is running or parked. */
interface Pull {
  readonly request: PullRequest
  readonly context: RequestContext
  readonly done: Callback<PullResult>
  readonly topic: TopicConfig
  readonly group: SubscriptionGroup
  readonly subscription: Subscription
  /** Hash codes of the subscribed tags, or undefined if every tag matches. */
  readonly tagsCodes: ReadonlySet<number> | undefined
  /** A filter that needs the record: SQL92, or the owner of a retry. */
  readonly accept: ((record: Buffer) => boolean) | undefined
  readonly acceptUnits: StorePull['acceptUnits']
  readonly shared: MemberRead | undefined
  /** Where the next read starts. Messages that did not match are not read again. */
  readonly queueOffset: number
  /** The pull was parked before, so messages that do not match its filter do not end its wait. */
  readonly isResumed: boolean
  /** When the pull stops waiting for messages. Undefined if it may not wait. */
  readonly deadlineMs: number | undefined
  /** For a pull without `deadlineMs`: when it stops waiting for its group's quota. Set when it is first throttled. */
  readonly throttledUntilMs?: number | undefined
  readonly loan: BufferLoan
}

type Status = Pick<PullResult, 'outcome' | 'reason'>

const STATUSES: Readonly<Record<PullStatus, Status>> = {
  found: { outcome: 'found', reason: 'FOUND' },
  noMatched: { outcome: 'retry', reason: 'NO_MATCHED_MESSAGE' },
  removing: { outcome: 'retry', reason: 'MESSAGE_WAS_REMOVING' },
  offsetFoundNull: { outcome: 'empty', reason: 'OFFSET_FOUND_NULL' },
  overflowOne: { outcome: 'empty', reason: 'OFFSET_OVERFLOW_ONE' },
  overflowBadly: { outcome: 'offsetMoved', reason: 'OFFSET_OVERFLOW_BADLY' },
  tooSmall: { outcome: 'offsetMoved', reason: 'OFFSET_TOO_SMALL' },
  noMessageInQueue: { outcome: 'offsetMoved', reason: 'NO_MESSAGE_IN_QUEUE' },
  noSuchQueue: { outcome: 'offsetMoved', reason: 'NO_MATCHED_LOGIC_QUEUE' },
}

/** Offset 0 is valid in an empty queue. */
const STATUSES_AT_START: Readonly<Partial<Record<PullStatus, Status>>> = {
  noMessageInQueue: { outcome: 'empty', reason: 'NO_MESSAGE_IN_QUEUE' },
  noSuchQueue: { outcome: 'empty', reason: 'NO_MATCHED_LOGIC_QUEUE' },
}

/** The pull has examined every message up to the next offset. */
const READS: ReadonlySet<PullStatus> = new Set(['found', 'noMatched', 'overflowOne'])
/** The queue ends before the requested offset. */
const BEYOND_END: ReadonlySet<PullStatus> = new Set(['overflowBadly', 'noMessageInQueue', 'noSuchQueue'])
/**
 * Replaces `BEYOND_END` on a node that may lag, and in a gap that no message has opened yet. `offsetMoved` would make
 * the client pause, rewind and consume messages again.
 */
const LAGGING: Status = { outcome: 'empty', reason: 'OFFSET_OVERFLOW_ONE' }
const OFFSET_RESET: Status = { outcome: 'offsetMoved', reason: 'OFFSET_RESET' }

/**
 * While this many pulls wait for the disk, further ones read at most `SMALL_READ_BYTES`, because `responses.isBackedUp`
 * does not count reads that are still in progress.
 */
const LARGE_READS_MAX = 16
const SMALL_READ_BYTES = 256 * 1024
/** How long a pull without long polling waits for its group's quota. Well below the client timeout of such a pull. */
const THROTTLED_MS = 1_000
const HELD_BACK_POLL_MS = 200
/**
 * After a failover, a stock client pulls from the new leader before it sends a heartbeat. Rejecting that pull would
 * delay the consumer by a second (ClientConfig.pullTimeDelayMillsWhenException), so it waits this long for the
 * heartbeat.
 */
const HEARTBEAT_WAIT_MS = 500
/**
 * The default `pullBatchSize` of a stock push consumer, and the larger count that a busy node returns instead
 * (docs/internals/messaging.md).
 */
const DEFAULT_PUSH_COUNT = 32
const BUSY_PUSH_COUNT = 256
/**
 * The pseudo-topic on which pulls wait for a heartbeat. They are woken when the members or topics of their group
 * change.
 */
export const SUBSCRIPTIONS = '@subscriptions'

export function pullHandlers(deps: PullDeps): Pick<ConsumeHandlers, 'pull'> {
  const { topics, groups, clients, store, polls, leadership, clock, options } = deps
  const filters = new FilterCache()
  let diskReads = 0

  return {
    pull(request, context, done) {
      if (!needsHeartbeat(request)) start(request, context, done)
      else awaitHeartbeat(request, context, done)
      return DEFERRED
    },
  }

  /** Whether the pull may wait and relies on a subscription that its client's heartbeat has not delivered yet. */
  function needsHeartbeat({ waitMs, filter, group, topic }: PullRequest): boolean {
    if (waitMs === undefined || filter !== undefined) return false
    return consumableTopic(topics, topic) !== undefined && clients.subscription(group, topic) === undefined
  }

  function awaitHeartbeat(request: PullRequest, context: RequestContext, done: Callback<PullResult>): void {
    const deadlineMs = clock.monotonicMs() + HEARTBEAT_WAIT_MS
    const poll = { topics: [SUBSCRIPTIONS], group: request.group, deadlineMs, isNotification: true, resume }
    function resume(mayWait: boolean): void {
      try {
        const hasRoom = polls.count(SUBSCRIPTIONS, request.group) < options.maxHeldPulls
        if (!mayWait || !hasRoom || !needsHeartbeat(request) || !polls.hold(poll, context)) {
          start(request, context, done)
        }
      } catch (error) {
        fail(done, error)
      }
    }
    resume(true)
  }

  function start(request: PullRequest, context: RequestContext, done: Callback<PullResult>): void {
    const pull = validate(request, context, done)
    const { topic, group, queueId, commitOffset = -1 } = request
    // Only the leader takes this offset, because one relayed by a follower could arrive out of order. Dropping it is
    // harmless: consumers also commit every few seconds.
    if (commitOffset >= 0 && leadership.isReady && !context.session.isForwarded && deps.commits.isOpen) {
      const offset = { topic, group, queueId, queueOffset: commitOffset, owner: ownerOf(context) }
      if (!deps.positions.isStaleCommit(offset, context.session)) deps.commits.offer(offset)
    }
    run(pull, pull.deadlineMs !== undefined)
  }

  /** A parked pull is validated again: its topic may have been deleted or its subscription changed. */
  function unpark(parked: Pull, mayPark: boolean): void {
    const { request, context, done, deadlineMs, throttledUntilMs, queueOffset } = parked
    // Messages read for a disconnected client would count as pulled.
    if (context.session.closed) return
    let pull: Pull
    try {
      pull = validate(request, context, done)
    } catch (error) {
      return fail(done, error)
    }
    run({ ...pull, deadlineMs, throttledUntilMs, queueOffset, isResumed: true }, mayPark)
  }

  function run(pull: Pull, mayPark: boolean): void {
    // The client's offset is checked, not the position after skipped messages.
    const checked = deps.positions.checkPull(pull.request, pull.context)
    if (!(checked instanceof Promise)) return serve(pull, mayPark, checked)
    checked.then((resetTo) => serve(pull, mayPark, resetTo)).catch((error: unknown) => fail(pull.done, error))
  }

  function serve(pull: Pull, mayPark: boolean, redirectTo: number | undefined): void {
    const { request, tagsCodes, accept } = pull
    const { topic, queueId } = request
    const resetTo = redirectTo ?? resumeTarget(request)
    if (resetTo !== undefined) {
      const { min, max } = store.queueBounds(topic, queueId) ?? { min: 0, max: 0 }
      deps.truncatedQueues.observe(request)
      if (resetTo < request.queueOffset && deps.positions.ignoresRedirect(request, pull.context.session)) {
        return run({ ...pull, request: { ...request, queueOffset: resetTo }, queueOffset: resetTo }, mayPark)
      }
      return complete(pull, emptyResult('tooSmall', resetTo, min, max), OFFSET_RESET)
    }
    const wanted = pull.shared === undefined ? countFor(request) : Math.min(request.maxCount, MEMBER_READ_MESSAGES_MAX)
    const limit = deps.positions.limitOf(request, pull.context.session)
    const allowed = limit === Infinity ? limit : store.countIn(topic, queueId, pull.queueOffset, limit)
    if (allowed === 0 && pull.queueOffset >= limit && holdBack(pull)) return
    const maxCount = Math.max(1, Math.min(wanted, allowed, options.maxTransferCountOnMessageInMemory))
    const grant = deps.deliveryThrottle.grant(request.group, maxCount)
    if (grant?.messages === 0 && (store.queueBounds(topic, queueId)?.max ?? 0) > pull.queueOffset) return throttle(pull)
    // Reads that wait for a script filter stay small, and do not use up the large reads of other groups.
    const isFiltered = deps.reader.hasFilter(request.group)
    const mayBeLarge = !isFiltered && diskReads < LARGE_READS_MAX
    // A limit of 1 byte still makes progress, because the store always returns at least one message.
    const spareBytes = deps.responses.isBackedUp ? 1 : mayBeLarge ? Infinity : SMALL_READ_BYTES
    const maxBytes = Math.min(spareBytes, options.maxTransferBytesOnMessageInMemory, grant?.bytes ?? Infinity)
    const read: StorePull = {
      topic,
      queueId,
      queueOffset: pull.queueOffset,
      maxCount: Math.max(1, grant?.messages ?? maxCount),
      maxBytes: Math.min(request.maxBytes ?? maxBytes, maxBytes),
      tagsCodes,
      accept,
      acceptUnits: pull.acceptUnits,
      keepsBatches: request.acceptsBatches === true && !isFiltered && grant === undefined && pull.shared === undefined,
      loan: pull.loan,
      owner: ownerOf(pull.context),
    }
    const startedMs = deps.stats.started()
    const all = deps.reader.pull(request.group, read)
    const result = pull.shared === undefined ? all : pull.shared.stop(all)
    if (!(result instanceof Promise)) {
      deps.stats.finished('read', startedMs)
      grant?.settle(result)
      return finish(pull, result, mayPark)
    }
    // Reads from tiered storage have limits of their own, and a slow store must not make the reads from the log small.
    const isCounted = !isFiltered && pull.queueOffset >= store.localMin(topic, queueId)
    if (isCounted) diskReads++
    result
      .finally(() => isCounted && diskReads--)
      .then(
        (value) => {
          deps.stats.finished('read', startedMs)
          grant?.settle(value)
          finish(pull, value, mayPark)
        },
        (error: unknown) => {
          grant?.settle()
          fail(pull.done, error)
        },
      )
  }

  /**
   * Raises the default count of a stock push consumer while the node is busy. Such a consumer has one pull in flight
   * per queue, so it gets one response per event loop turn, while the same turn stores hundreds of sends. It buffers
   * whatever it receives, unlike an application that pulls by itself.
   *
   * The consumer gets its usual count plus twice the messages that have arrived since its previous pull. That is enough
   * to catch up, and it keeps the reader of an old backlog from taking the node's time away from sends.
   */
  function countFor(request: PullRequest): number {
    const { maxCount, group, topic, queueId } = request
    if (maxCount !== DEFAULT_PUSH_COUNT || !deps.responses.isBusy) return maxCount
    const consumers = clients.consumerGroup(group)
    if (consumers?.consumeType !== 'CONSUME_PASSIVELY') return maxCount
    // In a broadcasting group, the previous pull may have been another member's.
    const lastMax = consumers.messageModel === 'BROADCASTING' ? undefined : deps.pullOffsets.lastMaxQueueOffset(request)
    const arrived = Math.max(0, (store.queueBounds(topic, queueId)?.max ?? 0) - (lastMax ?? 0))
    return Math.min(BUSY_PUSH_COUNT, maxCount + 2 * arrived)
  }

  /** Lets a pull wait at its limit (`fences.ts`). False if it may not wait. */
  function holdBack(pull: Pull): boolean {
    if (pull.deadlineMs === undefined) return false
    const { queueOffset, deadlineMs } = pull
    const nowMs = clock.monotonicMs()
    if (nowMs >= deadlineMs || !hold(pull, Infinity, nowMs + HELD_BACK_POLL_MS, () => unpark(pull, true))) {
      complete(pull, emptyResult('overflowOne', queueOffset, 0, queueOffset), STATUSES.overflowOne)
    }
    return true
  }

  /** Holds a pull that has messages to read until its group's quota allows some. */
  function throttle(pull: Pull): void {
    const { request, queueOffset, deadlineMs } = pull
    const { topic, queueId, group } = request
    const nowMs = clock.monotonicMs()
    const untilMs = deadlineMs ?? pull.throttledUntilMs ?? nowMs + THROTTLED_MS
    const dueMs = Math.min(untilMs, nowMs + deps.deliveryThrottle.delay(group))
    const giveUp = (): void => {
      // A client without long polling gets an error, because it would take an empty result for the end of the queue.
      if (deadlineMs === undefined) return pull.done(deps.deliveryThrottle.rejection(group))
      const { min, max } = store.queueBounds(topic, queueId) ?? { min: 0, max: 0 }
      complete(pull, emptyResult('overflowOne', queueOffset, min, max), STATUSES.overflowOne)
    }
    const resume = (mayPark: boolean): void => {
      if (mayPark || clock.monotonicMs() >= dueMs) {
        unpark({ ...pull, throttledUntilMs: untilMs }, deadlineMs !== undefined)
      } else giveUp()
    }
    if (nowMs >= untilMs) return giveUp()
    // The pull waits for the quota, so its queue offset is Infinity, which no new message reaches.
    if (!hold(pull, Infinity, dueMs, resume)) pull.done(deps.deliveryThrottle.rejection(group))
  }

  /**
   * Redirects a pull at -1 to the group's offset. An ordered Java 4 consumer pulls at -1 if its offset query has
   * failed, and commits the offset that it is redirected to, so the start of the queue would rewind its group.
   */
  function resumeTarget({ topic, group, queueId, queueOffset }: PullRequest): number | undefined {
    if (queueOffset !== -1) return undefined
    return deps.commits.pending(topic, group, queueId) ?? deps.offsets.get(topic, group, queueId)
  }

  function finish(pull: Pull, result: StoppedRead, mayPark: boolean): void {
    const { topic, queueId, group } = pull.request
    if (READS.has(result.status)) recordRead(pull, result)
    if (result.status !== 'overflowBadly' && clients.consumerGroup(group)?.messageModel === 'BROADCASTING') {
      const position = { topic, group, queueId, queueOffset: pull.queueOffset, owner: ownerOf(pull.context) }
      deps.pullOffsets.recordMember(position, pull.context.session.remoteAddress)
    }
    const isBeyondEnd = BEYOND_END.has(result.status)
    // A stock consumer pauses for 10 s or more after `offsetMoved`. By then a topic limit would have removed more
    // messages, and the consumer would never catch up. `removing` makes it retry at once.
    const found = result.status === 'tooSmall' && limitsOf(pull.topic).discards ? 'removing' : result.status
    const next = isBeyondEnd ? deps.recoveries.nextOffset(topic, result.maxQueueOffset) : 0
    const status =
      (pull.queueOffset === 0 && leadership.isReady ? STATUSES_AT_START[found] : undefined) ??
      (isBeyondEnd && (!leadership.isReady || pull.queueOffset <= next) ? LAGGING : STATUSES[found])
    const isInGap = isBeyondEnd || result.nextQueueOffset - pull.queueOffset > GAP_STEP
    if (isInGap && leadership.isReady) deps.truncatedQueues.observe(pull.request)
    // Such a position follows a base that was lost itself, so the consumer has missed the messages since this one.
    if (status !== LAGGING && isBeyondEnd && pull.queueOffset - next > GAP_STEP) {
      const nextQueueOffset = Math.min(result.maxQueueOffset, deps.recoveries.nextOffset(topic, 1))
      if (nextQueueOffset > 1) return complete(pull, { ...result, nextQueueOffset }, status)
    }
    if (status.outcome === 'empty' && mayPark && park(pull)) return
    const skippedAll = result.status === 'noMatched' && result.nextQueueOffset >= result.maxQueueOffset
    // If the topic's limits reject sends, unconsumed messages take up room. The pull then returns at once, so that the
    // consumer can commit past the skipped messages.
    const maySkip = pull.isResumed && skippedAll && !limitsOf(pull.topic).rejects
    if (maySkip && park({ ...pull, queueOffset: result.nextQueueOffset })) return
    if (status.outcome === 'found') deps.stats.got(topic, group, result, pull.context)
    else deps.stats.getMissed()
    complete(pull, result, status)
  }

  function recordRead({ request, context, subscription, queueOffset: from }: Pull, result: StoreResult): void {
    const { topic, group, queueId, subscriptionVersion = 0 } = request
    const isOutdated = subscription.data.subVersion < subscriptionVersion
    const reader = { address: context.session.remoteAddress, subscription: isOutdated ? undefined : subscription }
    const { nextQueueOffset: next, slices } = result
    const committed = deps.offsets.get(topic, group, queueId)
    deps.deliveryHistory.record(request, reader, { from, next, slices, committed, owner: ownerOf(context) })
  }

  function complete(pull: Pull, result: StoppedRead, status: Status): void {
    const { topic, group, queueId } = pull.request
    const isLagging = status === LAGGING
    const nextQueueOffset = isLagging ? pull.queueOffset : result.nextQueueOffset
    const { maxQueueOffset } = result
    const owner = ownerOf(pull.context)
    deps.pullOffsets.record({ topic, group, queueId, queueOffset: nextQueueOffset, maxQueueOffset, owner })
    pull.done(undefined, {
      outcome: status.outcome,
      reason: status.reason,
      slices: result.status === 'found' ? result.slices : [],
      loan: pull.loan,
      nextQueueOffset,
      minQueueOffset: result.minQueueOffset,
      maxQueueOffset: isLagging ? Math.max(pull.queueOffset, result.maxQueueOffset) : result.maxQueueOffset,
      suggestedBrokerId: suggestBroker(pull, result),
      topicSysFlag: pull.topic.topicSysFlag,
      groupSysFlag: pull.group.groupSysFlag,
      wantedBy: result.wantedBy,
    })
  }

  /** Parks the pull, or runs it again if a message arrived during the disk read. False: it may not wait. */
  function park(pull: Pull): boolean {
    const { request, deadlineMs, queueOffset } = pull
    if (deadlineMs === undefined || deadlineMs <= clock.monotonicMs()) return false
    // Releases the records that were read and did not match.
    pull.loan.end()
    if ((store.queueBounds(request.topic, request.queueId)?.max ?? 0) > queueOffset) {
      run(pull, false)
      return true
    }
    const isParked = hold(pull, queueOffset, deadlineMs, (mayPark) => unpark(pull, mayPark))
    // BROKER_BUSY makes clients back off; an empty result would cause immediate retries.
    if (!isParked) {
      pull.done(
        busy(`too many held pulls (${polls.readerCount}); retry later or raise maxHeldPulls`, 'pendingRequests'),
      )
    }
    return true
  }

  function hold(pull: Pull, queueOffset: number, deadlineMs: number, resume: LongPoll['resume']): boolean {
    const { topic, queueId, filter } = pull.request
    const poll = { topics: [topic] as const, queueId, queueOffset, deadlineMs, resume }
    return polls.readerCount < options.maxHeldPulls && polls.hold(poll, pull.context, filter)
  }

  /**
   * Consumers that are far behind are sent to a follower, which keeps the leader's page cache for those that keep up.
   */
  function suggestBroker({ group, request, context }: Pull, { slices: [first] }: StoreResult): number {
    // While the queue may have stale positions, a position is accepted only on the connection of its reader, so the
    // consumer is not sent to a follower.
    if (!options.slaveReadEnable || deps.positions.isFenced(request, context.session)) return LEADER_ID
    const isFarBehind = first !== undefined && store.endOffset - recordOffset(first, 0) > options.slowPullBytes
    const brokerId = isFarBehind ? group.whichBrokerWhenConsumeSlowly : group.brokerId
    return brokerId === LEADER_ID ? brokerId : deps.group.followerFor(brokerId)
  }

  function validate(request: PullRequest, context: RequestContext, done: Callback<PullResult>): Pull {
    const { queueId, queueOffset, waitMs } = request
    if ((options.brokerPermission & Perm.read) === 0) {
      throw brokerError('BROKER_NO_PERMISSION', `the broker[${deps.identity.ip}] pulling message is forbidden`)
    }
    const group = groupOf(request.group)
    if (!group.consumeEnable) {
      throw brokerError('BROKER_NO_PERMISSION', `subscription group no permission, ${request.group}`)
    }
    const topic = consumableTopic(topics, request.topic)
    if (topic === undefined) {
      if (leadership.isCatchingUp) throw notLeader(`this node must catch up with a leader to find ${request.topic}`)
      if (leadership.isReady && !topicNameError(request.topic)) deps.recoveries.suspectLost(request.topic, queueOffset)
      throw brokerError('BROKER_TOPIC_NOT_EXIST', `topic[${request.topic}] not exist, apply first please! `)
    }
    if (!isReadable(topic)) {
      throw brokerError('BROKER_NO_PERMISSION', `the topic[${request.topic}] pulling message is forbidden`)
    }
    if (queueId < 0 || queueId >= topic.readQueueNums) {
      throw brokerError(
        'BROKER_INVALID_PARAMETER',
        `queueId[${queueId}] is illegal, topic:[${request.topic}] topicConfig.readQueueNums:` +
          `[${topic.readQueueNums}] consumer:[${context.session.remoteAddress}]`,
      )
    }
    const subscription = subscriptionFor(request, group)
    const { tagsCodes, filter } = subscription
    // Creation fails on a follower. The consumer's heartbeat creates the group on the leader.
    if (!groups.has(request.group)) {
      Promise.resolve(deps.autoCreate.group(request.group, ownerOf(context))).catch(() => undefined)
    }
    const shared = request.member && memberRead(clients, request, { member: request.member, subscription })
    const accept = ownRetries(groups, request, shared?.accept ?? filter?.accepts)
    const deadlineMs =
      waitMs === undefined
        ? undefined
        : pollDeadline(context, options.longPollingEnable ? waitMs : options.shortPollingTimeMills, clock.monotonicMs())
    return {
      request,
      context,
      done,
      topic,
      group,
      subscription,
      tagsCodes: shared === undefined ? tagsCodes : undefined,
      accept,
      acceptUnits: shared?.acceptUnits ?? filter?.units,
      shared,
      queueOffset,
      isResumed: false,
      deadlineMs,
      loan: new BufferLoan(),
    }
  }

  /** A pull does not wait for its group to be created; it uses the default settings meanwhile. */
  function groupOf(name: string): SubscriptionGroup {
    const group = deps.autoCreate.groupOrDefault(name)
    if (group === undefined) {
      throw brokerError('BROKER_GROUP_NOT_EXIST', `subscription group [${name}] does not exist, `)
    }
    return group
  }

  function subscriptionFor(request: PullRequest, group: SubscriptionGroup): Subscription {
    const { topic, filter, subscriptionVersion: version = 0 } = request
    if (filter !== undefined) {
      checkExpressionType(filter.type, options)
      return parseSubscription({ topic, expression: filter.expression, type: filter.type, version }, filters.compile)
    }
    const members = clients.consumerGroup(request.group)
    if (members === undefined) throw brokerError('BROKER_SUBSCRIPTION_NOT_EXIST', "the consumer's group info not exist")
    if (!group.consumeBroadcastEnable && members.messageModel === 'BROADCASTING') {
      throw brokerError('BROKER_NO_PERMISSION', `the consumer group[${request.group}] can not consume by broadcast way`)
    }
    if (deps.forbidden.isReadForbidden(request.group, topic)) {
      throw brokerError('BROKER_NO_PERMISSION', `the consumer group[${request.group}] is forbidden for topic[${topic}]`)
    }
    const known = members.subscriptions.get(topic)
    if (known === undefined) throw brokerError('BROKER_SUBSCRIPTION_NOT_EXIST', "the consumer's subscription not exist")
    if (known.data.classFilterMode) throw classFilterError()
    if (known.data.subVersion < version) {
      if (request.clientFiltersTags === true) return { data: known.data, tagsCodes: undefined, filter: undefined }
      throw brokerError('BROKER_SUBSCRIPTION_NOT_LATEST', "the consumer's subscription not latest")
    }
    checkExpressionType(known.data.expressionType, options)
    if (known.filter === undefined && !isTagExpression(known.data.expressionType)) {
      throw brokerError(
        'BROKER_FILTER_NOT_EXIST',
        "The broker's consumer filter data is not exist!Your expression may be wrong!",
      )
    }
    return known
  }
}
