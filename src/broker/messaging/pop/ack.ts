/**
 * Acknowledges popped messages and changes their invisibility (RocketMQ AckMessageProcessor,
 * ChangeInvisibleTimeProcessor). As in RocketMQ, a receipt for a message that is no longer in flight succeeds without
 * effect, but only after this node has confirmed that it is still the leader.
 */
import { Batches } from '../../../lib/batches.ts'
import {
  BATCH_ACK_MESSAGES_MAX,
  POPPED_BATCH_MESSAGES_MAX,
  STOCK_POP_MESSAGES_MAX,
} from '../../../message/pop-limits.ts'
import type { RequestOf } from '../../foundation/api/operation.ts'
import type { Receipt } from '../../foundation/api/shapes.ts'
import { brokerError } from '../../foundation/common/errors.ts'
import { consumableTopic } from '../../foundation/metadata/topics.ts'
import { pace, workMeter } from '../../../lib/pacing.ts'
import { sumOf } from '../../foundation/common/budgets.ts'
import type { PopProposer } from './pop-proposer.ts'
import { poppedBatchKey, popChanges } from './popped-batches.ts'
import type { PopHandlers, popOperations } from './operations.ts'
import { orderChanges } from './ordered-pops.ts'
import { type PopQueue, queueKey } from './pop-queue.ts'
import type { Pops } from './pops.ts'
import { orderedAckKey, type PopBase, type PopPositions } from './positions.ts'
import type { Prefetch } from './prefetch.ts'
import { newVisibility } from './invisibility.ts'
import type { PopRenewals } from './renewals.ts'
import { ownerOf } from '../../foundation/limits/owner.ts'

export interface AckDeps extends PopBase {
  readonly proposer: PopProposer
  readonly pops: Pops
  readonly popPositions: PopPositions
  readonly popRenewals: PopRenewals
  readonly prefetch: Prefetch
}

/** Entries in one batch. */
export const ACKS_MAX = 1_000
const INVISIBLE_MAX_MS = 365 * 86_400_000

/** The work of proposing the acknowledgement of an ordered message, which is a change of its own (`pacing.ts`). */
const ORDERED_ACK_UNITS = 10

export function checkAckCount(messages: number): void {
  if (messages <= BATCH_ACK_MESSAGES_MAX) return
  throw brokerError(
    'BROKER_INVALID_PARAMETER',
    `a batch may acknowledge at most ${BATCH_ACK_MESSAGES_MAX} messages, got ${messages}; send smaller batches`,
  )
}

export function checkInvisibleTime(invisibleMs: number, minMs: number): void {
  if (invisibleMs >= minMs && invisibleMs <= INVISIBLE_MAX_MS) return
  throw brokerError(
    'BROKER_INVALID_PARAMETER',
    `invisibleTime must be ${minMs} to ${INVISIBLE_MAX_MS} ms, got ${invisibleMs}`,
  )
}

export function ackHandlers(deps: AckDeps): Pick<PopHandlers, 'ack' | 'ackBatch'> {
  const { clock } = deps
  const acknowledge = acknowledger(deps)
  /** Stock clients acknowledge messages one by one. Those of a popped batch that arrive together share one change. */
  const singleAcks = new Batches<number>(POPPED_BATCH_MESSAGES_MAX)

  return {
    ack(request, context) {
      const queue = checkedQueue(deps, request)
      const { receipt, queueOffset } = request
      const owner = ownerOf(context)
      if (receipt.ordered) return acknowledge(queue, receipt, [queueOffset], owner)
      const key = `${poppedBatchKey(queue, receipt.start, receipt.popTimeMs)} ${owner}`
      return singleAcks.add(key, queueOffset, (offsets) => acknowledge(queue, receipt, offsets, owner))
    },

    async ackBatch({ acks }, context) {
      if (acks.length === 0) throw brokerError('BROKER_NO_MESSAGE', 'the batch has no acknowledgements')
      if (acks.length > ACKS_MAX || acks.some(({ queueOffsets }) => queueOffsets.length > POPPED_BATCH_MESSAGES_MAX)) {
        throw brokerError(
          'BROKER_INVALID_PARAMETER',
          `a batch may contain at most ${ACKS_MAX} acknowledgements of ${POPPED_BATCH_MESSAGES_MAX} messages each; ` +
            'send smaller batches',
        )
      }
      checkAckCount(sumOf(acks, ({ queueOffsets }) => queueOffsets.length))
      const owner = ownerOf(context)
      const spend = workMeter(clock, owner)
      const outcomes: Promise<unknown>[] = []
      for (const { topic, group, queueId, receipt, queueOffsets } of acks) {
        const queue = { topic, group, queueId }
        noteDelivered(deps, queue, queueOffsets.at(-1) ?? 0)
        const outcome = acknowledge(queue, receipt, queueOffsets, owner)
        // Prevents an unhandled rejection: the promise may fail before it is awaited below.
        outcome.catch(() => undefined)
        outcomes.push(outcome)
        const changes = receipt.ordered ? Math.min(queueOffsets.length, STOCK_POP_MESSAGES_MAX) : 0
        const turn = spend(queueOffsets.length / 16 + changes * ORDERED_ACK_UNITS)
        if (turn !== undefined) await turn
      }
      await Promise.all(outcomes)
    },
  }
}

/** Returns the function that acknowledges messages of one receipt. */
function acknowledger(deps: AckDeps) {
  const { poppedBatches, proposer, leadership, clock } = deps
  /** The number of messages in unfinished acknowledgements, by queue key. */
  const acknowledging = new Map<string, number>()
  return acknowledge

  /**
   * Proposes changes only for the messages that are still in flight. However many offsets a client lists, its receipt
   * then costs no more than the pop that issued it.
   */
  async function acknowledge(
    queue: PopQueue,
    { ordered, start, popTimeMs }: Receipt,
    offsets: readonly number[],
    owner: string,
  ): Promise<void> {
    const key = poppedBatchKey(queue, start, popTimeMs)
    const inFlight = (): readonly number[] => {
      if (ordered) {
        return (poppedBatches.ordered.flightOf(queue, popTimeMs)?.offsets ?? []).filter((one) => offsets.includes(one))
      }
      const pending = poppedBatches.get(key)?.pending
      return pending === undefined ? [] : offsets.filter((offset) => pending.has(offset))
    }
    let left = inFlight()
    // A deposed leader does not know the messages that its successor delivered.
    if (left.length < offsets.length) {
      await leadership.readBarrier()
      left = inFlight()
    }
    if (ordered) {
      if (left.length === 0) return
      deps.pops.acknowledging(queue.group, poppedBatches.ordered.flightOf(queue)?.attemptId)
      // All receipts of a batch that have waited for the barrier continue in the same turn, so their work is paced
      // here.
      if (left.length < offsets.length) await pace(clock, left.length * ORDERED_ACK_UNITS, owner)
      const { topic, group, queueId } = queue
      deps.deliveryHistory.finished(group, poppedBatches.ordered.flightOf(queue))
      const acknowledged = deps.acks.during(orderedAckKey(queue, popTimeMs), left, () =>
        Promise.all(
          left.map((offset) =>
            proposer.proposeFor(owner, orderChanges.ack({ topic, group, queueId, popTimeMs, offset })),
          ),
        ),
      )
      // The next pop then follows the last acknowledgement in the same round of replication.
      if (deps.popPositions.isUnblocking(queue)) deps.polls.wake(queue.topic, queue.group)
      await acknowledged
      deps.deliveryHistory.acknowledged(queue)
      // The acknowledgement may have unblocked the queue for the next ordered pop.
      return deps.polls.wake(queue.topic, queue.group)
    }
    if (left.length > 0) await remove(queue, key, left, owner)
    // A renewal that preceded the acknowledgement in the log has moved its message to another popped batch. Such
    // popped batches are therefore looked up last.
    const renewed = poppedBatches.renewedAmong(queue, popTimeMs, offsets)
    if (renewed.length > 0) await Promise.all(renewed.map((row) => remove(queue, row.key, [row.start], owner)))
  }

  async function remove(queue: PopQueue, key: string, left: readonly number[], owner: string): Promise<void> {
    deps.prefetch.settled(poppedBatches.get(key), left.length)
    const keyOfQueue = queueKey(queue)
    countAcknowledging(keyOfQueue, left.length)
    try {
      await deps.acks.during(key, left, () => proposer.proposeFor(owner, popChanges.ack({ key, offsets: left })))
      // Waiting pops were blocked by the in-flight limit, so no new message would wake them.
      if (hasLeftLimit(queue)) deps.polls.wake(queue.topic, queue.group)
    } finally {
      countAcknowledging(keyOfQueue, -left.length)
    }
  }

  function countAcknowledging(key: string, messages: number): void {
    const count = (acknowledging.get(key) ?? 0) + messages
    if (count === 0) acknowledging.delete(key)
    else acknowledging.set(key, count)
  }

  /**
   * Whether the unfinished acknowledgements may have taken the queue below its in-flight limit. The count at the time
   * of a proposal cannot tell, because a pop that precedes it in the log can still fill the queue.
   */
  function hasLeftLimit(queue: PopQueue): boolean {
    const room = deps.options.popInflightMessageThreshold - poppedBatches.inFlight(queue)
    return room > 0 && room <= (acknowledging.get(queueKey(queue)) ?? 0)
  }
}

export function invisibilityHandler(deps: AckDeps): Pick<PopHandlers, 'changeInvisibility'> {
  const { poppedBatches, proposer, leadership, store, clock, popRenewals: renewals } = deps
  return {
    async changeInvisibility(request, context) {
      const queue = checkedQueue(deps, request)
      const { queueOffset: offset, invisibleMs, receipt, isUncounted = false } = request
      // `checkedQueue` accepts the end of the queue, as RocketMQ does for an acknowledgement.
      if (offset === store.queue(queue.topic, queue.queueId).max) {
        throw brokerError('BROKER_NO_MESSAGE', `there is no message at ${offset}, which is the end of the queue`)
      }
      checkInvisibleTime(invisibleMs, 0)
      const { popTimeMs } = receipt
      const nowMs = clock.nowMs()
      const renewal = { invisibleMs, owner: ownerOf(context) }
      const unchanged = { receipt, invisibleMs: Math.max(0, nowMs - popTimeMs) + invisibleMs }
      if (request.isTakeover === true) {
        await leadership.readBarrier()
        if (renewals.takeOver(queue, receipt, offset, renewal)) return unchanged
        throw brokerError('BROKER_NO_MESSAGE', `the message at ${offset} is no longer in flight with this receipt`)
      }
      if (receipt.ordered) {
        const { isRenewal } = request
        const visibility = newVisibility(deps, popTimeMs, invisibleMs)
        const moved = orderChanges.move(queue, popTimeMs, { offset, isUncounted, isRenewal, ...visibility })
        poppedBatches.ordered.flightOf(queue, popTimeMs)?.extend(offset, invisibleMs)
        await proposer.proposeFor(ownerOf(context), moved)
        // The queue may be unblocked sooner than its waiters expect.
        deps.polls.wake(queue.topic, queue.group)
        return unchanged
      }
      const find = () => renewals.find(queue, receipt, offset)
      if (find() === undefined) await leadership.readBarrier()
      if (request.isRenewal === true) {
        const poppedBatch = find()
        if (poppedBatch !== undefined) await renewals.renew(poppedBatch, offset, renewal)
        const renewed = find()
        if (renewed === undefined) return unchanged
        return {
          receipt: { start: renewed.start, popTimeMs: renewed.popTimeMs, ordered: false },
          invisibleMs: renewed.invisibleMs,
        }
      }
      // A popped batch's key contains its time. The new key must differ from that of the old popped batch and, if the
      // message was renewed, from that of the original pop.
      let movedMs = Math.max(nowMs, popTimeMs + 1)
      if (poppedBatches.get(poppedBatchKey(queue, offset, movedMs)) !== undefined) movedMs++
      let isMoved = false
      deps.prefetch.settled(find(), 1)
      // A renewal that precedes this change in the log can move the message to another popped batch, so that the change
      // misses it. A message moves that way only once, so two attempts are enough.
      for (let attempt = 0; attempt < 2 && !isMoved; attempt++) {
        const key = find()?.key
        if (key === undefined) break
        const change = popChanges.move({ key, offset, popTimeMs: movedMs, invisibleMs, uncounted: Number(isUncounted) })
        isMoved = (await deps.acks.during(key, [offset], () => proposer.propose(change, ownerOf(context)))) === true
      }
      const created = isMoved ? poppedBatches.get(poppedBatchKey(queue, offset, movedMs)) : undefined
      const holder = { address: context.session.remoteAddress, isPostponed: true }
      if (created !== undefined) deps.deliveryHistory.holders.set(created, holder)
      // A repeated request must return the receipt that the first one produced. After a recovery, the popped batch at
      // that queueOffset may hold another message, which the client would then acknowledge.
      const mayBeRepeated = !isMoved && popTimeMs >= (deps.recoveries.latest?.atMs ?? 0)
      const moved = (mayBeRepeated ? poppedBatches.movedTo(queue, offset, popTimeMs) : undefined) ?? {
        popTimeMs: movedMs,
        invisibleMs,
      }
      return { receipt: { start: offset, popTimeMs: moved.popTimeMs, ordered: false }, invisibleMs: moved.invisibleMs }
    },
  }
}

/** Detects a queue that has become shorter than what a consumer has seen. */
function noteDelivered({ truncatedQueues }: AckDeps, queue: PopQueue, queueOffset: number): void {
  truncatedQueues.observe({ topic: queue.topic, queueId: queue.queueId, queueOffset: queueOffset + 1 })
}

function checkedQueue(
  deps: AckDeps,
  { topic, group, queueId, queueOffset }: RequestOf<typeof popOperations.ack>,
): PopQueue {
  const { topics, store, poppedBatches } = deps
  const config = consumableTopic(topics, topic)
  if (config === undefined) {
    throw brokerError('BROKER_TOPIC_NOT_EXIST', `topic[${topic}] not exist, apply first please! `)
  }
  if (queueId < 0 || queueId >= config.readQueueNums) {
    throw brokerError(
      'BROKER_MESSAGE_ILLEGAL',
      `queueId[${queueId}] is illegal, topic:[${topic}] topicConfig.readQueueNums:[${config.readQueueNums}]`,
    )
  }
  const queue = { topic, group, queueId }
  noteDelivered(deps, queue, queueOffset)
  const { min, max } = store.queue(topic, queueId)
  // An offset below the minimum is accepted while its message is in flight. The message may have been removed while a
  // consumer processed it, and an ordered queue stays blocked until it is acknowledged.
  if ((queueOffset < min && poppedBatches.popTimeOf(queue, queueOffset) === undefined) || queueOffset > max) {
    throw brokerError(
      'BROKER_NO_MESSAGE',
      `offset is illegal, key:${topic}@${queueId}, commit:${queueOffset}, store:${min}~${max}`,
    )
  }
  return queue
}
