/**
 * Acknowledges popped messages and changes their invisibility (RocketMQ AckMessageProcessor, ChangeInvisibleTimeProcessor).
 * As in RocketMQ, a receipt for a message that is no longer in flight succeeds without effect, but only after this node has
 * confirmed that it is still the leader.
 */
import type { Clock } from '../../../lib/clock.ts'
import { CHECKPOINT_MESSAGES_MAX } from '../../../message/pop-limits.ts'
import type { MessageStore } from '../../../store/index.ts'
import type { RequestOf } from '../../foundation/api/operation.ts'
import type { Receipt } from '../../foundation/api/shapes.ts'
import { brokerError } from '../../foundation/common/errors.ts'
import type { TruncatedQueues } from '../consume/truncated-queues.ts'
import type { LongPolls } from '../delivery/long-polls.ts'
import { consumableTopic, type Topics } from '../../foundation/metadata/topics.ts'
import type { Leadership } from '../../foundation/replication/leadership.ts'
import type { AcksInFlight } from './acks-in-flight.ts'
import type { PopProposer } from './checkpoint-proposer.ts'
import { type PopCheckpoints, checkpointKey, popChanges } from './checkpoints.ts'
import type { PopHandlers, popOperations } from './operations.ts'
import { orderChanges } from './ordered-pops.ts'
import { type PopQueue, queueKey } from './pop-queue.ts'
import { ownerOf } from '../../foundation/limits/owner.ts'
import type { Change } from '../../foundation/common/commands.ts'

export interface AckDeps {
  readonly topics: Topics
  readonly checkpoints: PopCheckpoints
  readonly proposer: PopProposer
  readonly acks: AcksInFlight
  readonly polls: LongPolls
  readonly truncatedQueues: Pick<TruncatedQueues, 'observe'>
  readonly leadership: Pick<Leadership, 'readBarrier'>
  readonly store: Pick<MessageStore, 'queueBounds'>
  readonly clock: Clock
  readonly options: { readonly popInflightMessageThreshold: number }
}

/** Entries in one batch. */
export const ACKS_MAX = 1_000
const INVISIBLE_MAX_MS = 365 * 86_400_000

export function checkInvisibleTime(invisibleMs: number, minMs: number): void {
  if (invisibleMs >= minMs && invisibleMs <= INVISIBLE_MAX_MS) return
  throw brokerError(
    'BROKER_INVALID_PARAMETER',
    `invisibleTime must be ${minMs} to ${INVISIBLE_MAX_MS} ms, got ${invisibleMs}`,
  )
}

export function ackHandlers(deps: AckDeps): Pick<PopHandlers, 'ack' | 'ackBatch' | 'changeInvisibility'> {
  const { topics, checkpoints, proposer, leadership, store, clock } = deps
  /** The number of messages in unfinished acknowledgements, by queue key. */
  const acknowledging = new Map<string, number>()

  return {
    ack: (request) => acknowledge(checkedQueue(request), request.receipt, [request.queueOffset]),

    async ackBatch({ acks }) {
      if (acks.length === 0) throw brokerError('BROKER_NO_MESSAGE', 'the batch has no acknowledgements')
      if (acks.length > ACKS_MAX || acks.some(({ queueOffsets }) => queueOffsets.length > CHECKPOINT_MESSAGES_MAX)) {
        throw brokerError(
          'BROKER_INVALID_PARAMETER',
          `a batch may contain at most ${ACKS_MAX} acknowledgements of ${CHECKPOINT_MESSAGES_MAX} messages each`,
        )
      }
      await Promise.all(
        acks.map(({ topic, group, queueId, receipt, queueOffsets }) => {
          const queue = { topic, group, queueId }
          noteDelivered(queue, queueOffsets.at(-1) ?? 0)
          return acknowledge(queue, receipt, queueOffsets)
        }),
      )
    },

    async changeInvisibility(request, context) {
      const queue = checkedQueue(request)
      const { queueOffset: offset, invisibleMs, receipt, isUncounted = false } = request
      // `checkedQueue` accepts the end of the queue, as RocketMQ does for an acknowledgement.
      if (offset === boundsOf(queue).max) throw brokerError('BROKER_NO_MESSAGE', `there is no message at ${offset}`)
      checkInvisibleTime(invisibleMs, 0)
      const { popTimeMs } = receipt
      const nowMs = clock.nowMs()
      if (receipt.ordered) {
        const visibleMs = nowMs + invisibleMs
        const { isRenewal } = request
        await proposer.propose(orderChanges.move(queue, popTimeMs, { offset, visibleMs, isUncounted, isRenewal }))
        // The queue may be unblocked sooner than its waiters expect.
        deps.polls.wake(queue.topic, queue.group)
        return { receipt, invisibleMs: visibleMs - popTimeMs }
      }
      const key = checkpointKey(queue, receipt.start, popTimeMs)
      const isInFlight = (): boolean => checkpoints.get(key)?.pending.has(offset) === true
      if (!isInFlight()) await leadership.readBarrier()
      // The new checkpoint needs a key that differs from the old one.
      const movedMs = Math.max(nowMs, popTimeMs + 1)
      const isMoved =
        isInFlight() &&
        (await change(
          key,
          [offset],
          popChanges.move(key, offset, movedMs, invisibleMs, isUncounted),
          ownerOf(context),
        )) === true
      // A repeated request must return the receipt that the first one produced.
      const moved = (isMoved ? undefined : checkpoints.movedTo(queue, offset, popTimeMs)) ?? {
        popTimeMs: movedMs,
        invisibleMs,
      }
      return { receipt: { start: offset, popTimeMs: moved.popTimeMs, ordered: false }, invisibleMs: moved.invisibleMs }
    },
  }

  async function acknowledge(queue: PopQueue, receipt: Receipt, offsets: readonly number[]): Promise<void> {
    if (receipt.ordered) {
      await Promise.all(offsets.map((offset) => proposer.propose(orderChanges.ack(queue, receipt.popTimeMs, offset))))
      // The acknowledgement may have unblocked the queue for the next ordered pop.
      deps.polls.wake(queue.topic, queue.group)
      return
    }
    const key = checkpointKey(queue, receipt.start, receipt.popTimeMs)
    const inFlight = (): readonly number[] => {
      const pending = checkpoints.get(key)?.pending
      return offsets.filter((offset) => pending?.has(offset) === true)
    }
    // A deposed leader does not know the messages that its successor delivered.
    if (inFlight().length < offsets.length) await leadership.readBarrier()
    const left = inFlight()
    if (left.length === 0) return
    countAcknowledging(queue, left.length)
    try {
      await change(key, left, popChanges.ack(key, left))
      // Waiting pops were blocked by the in-flight limit, so no new message would wake them.
      if (hasLeftLimit(queue)) deps.polls.wake(queue.topic, queue.group)
    } finally {
      countAcknowledging(queue, -left.length)
    }
  }

  function countAcknowledging(queue: PopQueue, messages: number): void {
    const key = queueKey(queue)
    const count = (acknowledging.get(key) ?? 0) + messages
    if (count === 0) acknowledging.delete(key)
    else acknowledging.set(key, count)
  }

  /**
   * Whether the unfinished acknowledgements may have taken the queue below its in-flight limit. The count at the time of
   * a proposal cannot tell, because a pop that precedes it in the log can still fill the queue.
   */
  function hasLeftLimit(queue: PopQueue): boolean {
    const room = deps.options.popInflightMessageThreshold - checkpoints.inFlight(queue)
    return room > 0 && room <= (acknowledging.get(queueKey(queue)) ?? 0)
  }

  function change(key: string, offsets: readonly number[], popChange: Change, owner?: string): Promise<unknown> {
    return deps.acks.during(key, offsets, () => proposer.propose(popChange, owner))
  }

  function boundsOf({ topic, queueId }: PopQueue) {
    return store.queueBounds(topic, queueId) ?? { min: 0, max: 0 }
  }

  /** Detects a queue that has become shorter than what a consumer has seen. */
  function noteDelivered(queue: PopQueue, queueOffset: number): void {
    deps.truncatedQueues.observe({
      topic: queue.topic,
      queueId: queue.queueId,
      consumedQueueOffset: queueOffset + 1,
      end: boundsOf(queue).max,
    })
  }

  function checkedQueue({ topic, group, queueId, queueOffset }: RequestOf<typeof popOperations.ack>): PopQueue {
    const config = consumableTopic(topics, topic)
    if (config === undefined)
      throw brokerError('BROKER_TOPIC_NOT_EXIST', `topic[${topic}] not exist, apply first please! `)
    if (queueId < 0 || queueId >= config.readQueueNums) {
      throw brokerError(
        'BROKER_MESSAGE_ILLEGAL',
        `queueId[${queueId}] is illegal, topic:[${topic}] topicConfig.readQueueNums:[${config.readQueueNums}]`,
      )
    }
    const queue = { topic, group, queueId }
    noteDelivered(queue, queueOffset)
    const { min, max } = boundsOf(queue)
    // A message may be removed while a consumer processes it, and an ordered queue stays blocked until it is acknowledged.
    if ((queueOffset < min && checkpoints.popTimeOf(queue, queueOffset) === undefined) || queueOffset > max) {
      throw brokerError(
        'BROKER_NO_MESSAGE',
        `offset is illegal, key:${topic}@${queueId}, commit:${queueOffset}, store:${min}~${max}`,
      )
    }
    return queue
  }
}
