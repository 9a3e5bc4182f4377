/** Static topics: a fixed number of queues, which can move between broker groups (docs/operations/scaling.md). */
import {
  arrayOf,
  between,
  type Guarded,
  isBoolean,
  isCount,
  isInteger,
  isString,
  maybe,
  shape,
} from '../../lib/guards.ts'
import { defineContracts, noFields, none } from './contract.ts'
import * as field from './fields.ts'

export const STATIC_QUEUES_MAX = 4_096

export const queueId = between(0, STATIC_QUEUES_MAX - 1)
export const settings = {
  perm: maybe(between(0, 15)),
  order: maybe(isBoolean),
  /** Changes, as in `updateTopics`. */
  attributes: maybe(field.attributes),
}

const StaticTopicDescription = shape({
  topic: isString,
  /** By queue id. */
  queues: arrayOf(shape({ brokerName: isString, movingTo: maybe(isString) })),
})
export type StaticTopicDescription = Guarded<typeof StaticTopicDescription>

const Update = shape({
  topic: field.name,
  queueCount: maybe(isInteger),
  brokerNames: maybe(arrayOf(field.name, field.BROKER_GROUPS_MAX)),
  /**
   * If set, the request is refused unless the topic has this many queues now. 0 means that the topic must not exist.
   */
  expectedQueueCount: maybe(isCount),
  ...settings,
})
export type StaticTopicUpdate = Guarded<typeof Update>

const QueueMove = shape({
  /** The topic name. */
  topic: field.name,
  /** The queue's number within its topic. */
  queueId,
  /** The broker group to move it to. */
  brokerName: field.name,
})
/** A queue, and the broker group in which it belongs. */
export interface QueueMove extends Guarded<typeof QueueMove> {}

const MoveProgress = shape({
  /** The topic name. */
  topic: isString,
  /** Absent if `problem` concerns the whole topic. */
  queueId: maybe(isCount),
  /** The number of messages that the new home has. Absent unless the move is running. */
  copied: maybe(isCount),
  /** The number of messages in the queue. */
  total: maybe(isCount),
  /** Why the last attempt failed. The group keeps trying. */
  problem: maybe(isString),
})
/** A move that a broker group is working on, or a static topic or queue with which it cannot proceed. */
export interface MoveProgress extends Guarded<typeof MoveProgress> {}

export const staticTopicContracts = defineContracts({
  /**
   * Creates a static topic, converts an ordinary topic that one group has, or changes the settings of a static one. New
   * queues are spread over `brokerNames`, by default over all active groups.
   */
  updateStaticTopic: { request: Update, result: StaticTopicDescription },
  /** Makes the checks of `updateStaticTopic`, and changes nothing. */
  checkStaticTopic: { request: Update, result: none },
  /** Records where queues belong. Their groups then move them. Naming a queue's present home cancels its move. */
  moveQueues: { request: shape({ moves: arrayOf(QueueMove, STATIC_QUEUES_MAX) }), result: none },
  /** One topic, or a page of all of them, as this group knows them. Pass `next` as `after` to continue. */
  listStaticTopics: {
    request: shape({ topic: maybe(field.name), after: maybe(field.name) }),
    result: shape({ topics: arrayOf(StaticTopicDescription), next: maybe(isString) }),
  },
  /** The moves out of this group that are running, and the topics and queues with which it cannot proceed. */
  listQueueMoves: { request: noFields, result: arrayOf(MoveProgress) },
})
