/** How pops, peeks and notifications wait: for their turn, and for messages. */
import { pace } from '../../../lib/pacing.ts'
import { popRetryTopics } from '../../../message/pop-retries.ts'
import type { RequestContext } from '../../foundation/api/context.ts'
import type { PopRequest } from '../../foundation/api/shapes.ts'
import type { Foundation } from '../../foundation/foundation.ts'
import type { LongPoll } from '../delivery/long-polls.ts'
import { type PopRequest as Selection, type Pops, retryTopicsOf } from './pops.ts'
import type { PopBase } from './positions.ts'

/** RocketMQ popPollingSize. */
const GROUP_POLLS_MAX = 1_024
/** A request visits every queue of its topics, even the empty ones. In the units of `pace`. */
const UNITS_PER_QUEUE = 4
/**
 * Up to this many queues, a request is not paced: visiting them costs no more than the fixed charge for a request or a
 * wake-up.
 */
const FREE_QUEUES_MAX = 64

export function turnFor(
  { topics, clock }: Foundation,
  { topic, group, owner }: Pick<Selection, 'topic' | 'group' | 'owner'>,
): Promise<void> | undefined {
  let queues = topics.get(topic)?.readQueueNums ?? 0
  for (const retry of popRetryTopics(topic, group)) queues += topics.get(retry)?.readQueueNums ?? 0
  return queues > FREE_QUEUES_MAX ? pace(clock, UNITS_PER_QUEUE * queues, owner) : undefined
}

export function hold(
  { polls }: PopBase,
  poll: LongPoll & { readonly group: string },
  context: RequestContext,
  filter: PopRequest['filter'],
): boolean {
  return polls.count(poll.topics[0] ?? '', poll.group) < GROUP_POLLS_MAX && polls.hold(poll, context, filter)
}

/** When a queue that an ordered pop blocks becomes available (RocketMQ enableNotifyAfterPopOrderLockRelease). */
export function unblockedMs(
  { pops, clock }: Foundation & { readonly pops: Pops },
  selection: Selection,
): number | undefined {
  const inMs = pops.unblocksInMs(selection)
  return inMs === undefined ? undefined : clock.monotonicMs() + inMs
}

export function awaitedQueues(selection: Selection) {
  const { topic, group, queueId, member } = selection
  return {
    topics: [topic, ...retryTopicsOf(selection), ...(member === undefined ? [] : [member.event])],
    group,
    queueId,
  }
}
