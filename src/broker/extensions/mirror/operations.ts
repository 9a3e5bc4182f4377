/**
 * The operations of mirrors (docs/operations/mirroring.md): those of the target, and those that it calls in a RaftMQ
 * source.
 */
import { isMirrorName, mirrorContracts, MirrorDefinition } from '../../../domain/contracts/mirrors.ts'
import * as field from '../../foundation/api/fields.ts'
import { arrayOf, isBoolean, isCount, isString, maybe, shape, tupleOf } from '../../../lib/guards.ts'
import { defineOperations, type Handlers, operation, query } from '../../foundation/api/operation.ts'
import { onCluster } from '../../foundation/api/permissions.ts'
import { noFields, none } from '../../foundation/api/shapes.ts'
import { QueueRows } from './tables.ts'

const toRead = { runsOn: 'leader', isPublic: true, permissions: onCluster('Get') } as const
/** Needs permission on the whole cluster, because a mirror can write any topic, and a fence can close and read any. */
const toChange = { ...toRead, permissions: onCluster('Update'), needsAdminAccount: true } as const
const named = { name: isMirrorName }
const ofFence = { id: field.keyword }
const topicNames = arrayOf(field.name, 500)

/** Has either `record` or `queue`. `record` is a timer, delayed or half message as it is stored, in base64. */
const PendingItem = shape({ record: maybe(isString), dueMs: maybe(isCount), queue: maybe(QueueRows) })

export const mirrorOperations = defineOperations({
  inspectMirrorSource: query({
    ...mirrorContracts.inspectMirrorSource,
    ...toChange,
    audit: () => undefined,
  }),
  setMirror: operation({
    ...mirrorContracts.setMirror,
    ...toChange,
    expires: 'withTerm',
    audit: ({ name, source, topics }) => ['mirror set', { mirror: name, source: source.namesrvs, topics }],
  }),
  deleteMirror: operation({
    ...mirrorContracts.deleteMirror,
    ...toChange,
    expires: 'withTerm',
    audit: ({ name }) => ['mirror deleted', { mirror: name }],
  }),
  listMirrors: query({ ...mirrorContracts.listMirrors, ...toRead }),
  checkMirrorPromotion: query({ ...mirrorContracts.checkMirrorPromotion, ...toRead }),
  promoteMirror: operation({
    ...mirrorContracts.promoteMirror,
    ...toChange,
    expires: 'withTerm',
    audit: ({ name, force = false }) => ['mirror promotion requested', { mirror: name, force }],
  }),
  cancelMirrorPromotion: operation({
    ...mirrorContracts.cancelMirrorPromotion,
    ...toChange,
    expires: 'withTerm',
    audit: ({ name }) => ['mirror promotion cancelled', { mirror: name }],
  }),
  resyncMirror: operation({
    ...mirrorContracts.resyncMirror,
    ...toChange,
    expires: 'withTerm',
    audit: ({ name, topic, isDryRun }) =>
      isDryRun === true ? undefined : ['mirror resynced', { mirror: name, topic }],
  }),

  /**
   * Describes this group as a source. `nonce` is unique to the leader. `fenceIds` are the mirrors that have fenced
   * topics here. `canPreview` means that `readFencedPending` accepts `unfenced`.
   */
  describeMirrorSource: query({
    request: noFields,
    result: shape({
      nonce: isString,
      staticTopics: arrayOf(isString),
      fenceIds: arrayOf(isString),
      canPreview: maybe(isBoolean),
      /** The mirrors that are promoted here, and whose sources have not dropped the pending messages yet. */
      unretiredIds: maybe(arrayOf(isString)),
      /** The topics that once had more queues, with that number. */
      reducedTopics: maybe(arrayOf(shape({ topic: isString, queues: isCount }))),
    }),
    ...toRead,
  }),
  /** The gaps of a queue (`Numbering.gapEnds`), including the one that its next message will leave. */
  getQueueGaps: query({
    request: shape({ topic: field.name, queueId: isCount }),
    result: arrayOf(tupleOf(isCount, isCount)),
    ...toRead,
  }),
  /**
   * Closes the topics to clients, and holds back their scheduled messages. Once it has returned, their queues no longer
   * change. With `isDryRun`, it makes the same checks and changes nothing.
   */
  fenceTopics: operation({
    request: shape({ ...ofFence, ...named, topics: topicNames, isDryRun: maybe(isBoolean) }),
    result: none,
    ...toChange,
    expires: 'withTerm',
    audit: ({ name, topics, isDryRun }) =>
      isDryRun === true ? undefined : ['topics fenced', { mirror: name, topics }],
    flushes: 'handler',
  }),
  unfenceTopics: operation({
    ...mirrorContracts.unfenceTopics,
    ...toChange,
    expires: 'withTerm',
    audit: ({ name }) => ['topics unfenced', { mirror: name }],
    flushes: 'handler',
  }),
  /**
   * A page of what is pending for the fenced topics or, as a preview, for those that `unfenced` selects. Pass `cursor`
   * to continue; it is absent on the last page.
   */
  readFencedPending: query({
    request: shape({
      ...ofFence,
      cursor: maybe(field.shortText),
      unfenced: maybe(MirrorDefinition.fields.topics),
    }),
    result: shape({ items: arrayOf(PendingItem), cursor: maybe(isString) }),
    ...toChange,
    audit: () => undefined,
  }),
  /** Drops what is pending for the fenced topics, because the standby has it. */
  retireFencedPending: operation({
    request: shape(ofFence),
    result: none,
    ...toChange,
    expires: 'withTerm',
    audit: ({ id }) => ['pending messages of fenced topics dropped', { fence: id }],
    flushes: 'handler',
  }),
})

export type MirrorHandlers = Handlers<typeof mirrorOperations>
