/** The operations of static topics: those of administrators, and those with which groups move a queue. */

import { QueueRow } from '../../../domain/contracts/queue-rows.ts'
import { isTopicConfig } from '../../../domain/contracts/definitions.ts'
import {
  queueId,
  settings,
  STATIC_QUEUES_MAX,
  staticTopicContracts,
  type StaticTopicUpdate,
} from '../../../domain/contracts/static-topics.ts'
import {
  arrayOf,
  type Guarded,
  isBoolean,
  isCount,
  isInteger,
  isString,
  maybe,
  shape,
  tupleOf,
} from '../../../lib/guards.ts'
import * as field from '../../foundation/api/fields.ts'
import { defineOperations, type Handlers, operation, query } from '../../foundation/api/operation.ts'
import { noPermissions, onCluster, onNamed, onTopic } from '../../foundation/api/permissions.ts'
import { none, ofTopic } from '../../foundation/api/shapes.ts'
import { CopyPosition } from '../../foundation/replication/queue-copier.ts'
import { toSetLimits } from '../../foundation/metadata/topic-limits.ts'

/** The maximum number of `QueueRow`s in one request, and thus in one log entry. */
export const ROWS_PER_PAGE = 1_000

/** `id` is the id of the static topic, and `generation` the one that the queue will have at the target. */
const move = { topic: field.name, id: isCount, queueId, generation: isCount }
const Move = shape(move)
export type Move = Guarded<typeof Move>
/** What the target must have: the messages before `end`, and the pages of `attempt`. */
const delivered = { ...move, end: isCount, attempt: field.shortText }
const betweenGroups = { runsOn: 'leader', isInternal: true, permissions: noPermissions } as const
const update = {
  runsOn: 'cluster',
  permissions: (request: StaticTopicUpdate, cluster: string) => [
    ...onNamed('Create')(request),
    ...toSetLimits(request.attributes, cluster),
  ],
} as const

export const staticTopicOperations = defineOperations({
  updateStaticTopic: operation({
    ...staticTopicContracts.updateStaticTopic,
    ...update,
    expires: 'withTerm',
    audit: (request) => ['static topic created or updated', request],
  }),
  checkStaticTopic: query({ ...staticTopicContracts.checkStaticTopic, ...update }),
  /**
   * The request that mqadmin sends to each group: the topic has `queueCount` queues, and some of them belong in these
   * groups.
   */
  applyQueueMapping: operation({
    request: shape({
      topic: field.name,
      queueCount: isInteger,
      brokerName: field.name,
      homes: arrayOf(tupleOf<[number, string]>(queueId, field.name), STATIC_QUEUES_MAX),
    }),
    result: none,
    runsOn: 'cluster',
    expires: 'withTerm',
    permissions: (request, name) => [...onTopic(request.topic, 'Create'), ...onCluster('Update')(request, name)],
    audit: ({ topic, queueCount, homes }) => ['static topic mapped', { topic, queueCount, queues: homes.length }],
  }),
  moveQueues: operation({
    ...staticTopicContracts.moveQueues,
    runsOn: 'cluster',
    expires: 'withTerm',
    // A move copies all messages of a queue, so owning the topic is not enough.
    permissions: onCluster('Update'),
    targets: ({ moves }) => moves.map(({ topic, queueId }) => [`Topic:${topic}`, `queue ${queueId}`]),
    audit: ({ moves }) => ['queue moves started', { queues: moves.length, first: moves[0] }],
  }),
  listStaticTopics: query({
    ...staticTopicContracts.listStaticTopics,
    runsOn: 'replica',
    permissions: (request, name) =>
      request.topic === undefined ? onCluster('Get')(request, name) : onTopic(request.topic, 'Get'),
  }),
  listQueueMoves: query({ ...staticTopicContracts.listQueueMoves, runsOn: 'leader', permissions: onCluster('Get') }),

  /**
   * These two execute `updateTopics` and `deleteTopic` for a static topic, after the receiving group has authorized the
   * request.
   */
  changeStaticTopic: operation({
    ...betweenGroups,
    request: shape({ topic: field.name, ...settings }),
    result: none,
    runsOn: 'cluster',
    expires: 'never',
  }),
  deleteStaticTopic: operation({
    ...betweenGroups,
    expires: 'never',
    request: ofTopic,
    result: none,
    runsOn: 'cluster',
  }),
  confirmQueueHome: operation({
    ...betweenGroups,
    request: shape({ ...move, brokerName: field.name }),
    result: none,
    runsOn: 'cluster',
    expires: 'never',
    flushes: 'caller',
  }),
  /**
   * Makes a group apply the current definition of a static topic. Returns the group's ordinary topic of that name, if
   * it has one, and the `highest` position in any topic of that name. The next such topic is to begin at `start`.
   */
  syncStaticTopic: operation({
    ...betweenGroups,
    expires: 'never',
    request: shape({ ...ofTopic.fields, start: maybe(isCount) }),
    result: shape({ ordinary: maybe(isTopicConfig), obstacle: maybe(isString), highest: maybe(isCount) }),
    flushes: 'handler',
  }),
  /**
   * Checks whether this group can keep the messages of a topic for the maximum age that `attributes` set. `problem`
   * says why it cannot.
   */
  checkStaticRetention: query({
    ...betweenGroups,
    request: shape({ topic: field.name, attributes: field.attributes }),
    result: shape({ problem: maybe(isString) }),
  }),
  /** Applies a recall that another group has accepted. */
  recallStaticMessage: operation({
    ...betweenGroups,
    expires: 'never',
    request: shape({ topic: field.name, dueMs: isInteger, uniqueKey: field.shortText, owner: field.name }),
    result: none,
  }),
  /**
   * Returns the position of the target's copy, or none if there is no copy yet. With `start`, the copy is emptied and
   * restarts at that queue offset. `outlivesLog` means that the queue has messages older than the source's log, so the
   * target must be able to keep such messages too.
   */
  openQueueCopy: operation({
    ...betweenGroups,
    expires: 'never',
    request: shape({ ...move, start: maybe(isCount), outlivesLog: maybe(isBoolean) }),
    result: shape({ isActive: isBoolean, position: maybe(CopyPosition) }),
    flushes: 'handler',
  }),
  /** Returns the queue offset that the copy needs next. */
  copyQueueRecords: operation({
    ...betweenGroups,
    expires: 'never',
    request: shape({ ...move, from: isCount, next: isCount, body: field.payload }),
    result: isCount,
  }),
  copyQueueState: operation({
    ...betweenGroups,
    expires: 'never',
    /** `base` is that of `Recoveries.baseToHandOver`. */
    request: shape({ ...delivered, page: isCount, rows: arrayOf(QueueRow, ROWS_PER_PAGE), base: maybe(isCount) }),
    result: none,
  }),
  activateQueue: operation({
    ...betweenGroups,
    expires: 'never',
    request: shape({ ...delivered, pages: isCount }),
    result: none,
    flushes: 'both',
  }),
})

export type StaticTopicHandlers = Handlers<typeof staticTopicOperations>
