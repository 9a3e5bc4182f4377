/** The operations that a mirror calls in a RaftMQ source (docs/operations/mirroring.md). */
import { arrayOf, isBoolean, isCount, isString, maybe, shape, tupleOf } from '../../lib/guards.ts'
import { defineContracts, noFields, none } from './contract.ts'
import * as field from './fields.ts'
import { isMirrorName, MirrorDefinition } from './mirrors.ts'
import { QueueRows } from './queue-rows.ts'

const ofFence = { id: field.keyword }
const topicNames = arrayOf(field.name, 500)

/** Has either `record` or `queue`. `record` is a timer, delayed or half message as it is stored, in base64. */
const PendingItem = shape({ record: maybe(isString), dueMs: maybe(isCount), queue: maybe(QueueRows) })

export const mirrorSourceContracts = defineContracts({
  /**
   * Describes this group as a source. `nonce` is unique to the leader. `fenceIds` are the mirrors that have fenced
   * topics here. `canPreview` means that `readFencedPending` accepts `unfenced`.
   */
  describeMirrorSource: {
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
  },
  /** The gaps of a queue (`Numbering.gapEnds`), including the one that its next message will leave. */
  getQueueGaps: {
    request: shape({ topic: field.name, queueId: isCount }),
    result: arrayOf(tupleOf(isCount, isCount)),
  },
  /**
   * Closes the topics to clients, and holds back their scheduled messages. Once it has returned, their queues no longer
   * change. With `isDryRun`, it makes the same checks and changes nothing.
   */
  fenceTopics: {
    request: shape({ ...ofFence, name: isMirrorName, topics: topicNames, isDryRun: maybe(isBoolean) }),
    result: none,
  },
  /**
   * A page of what is pending for the fenced topics or, as a preview, for those that `unfenced` selects. Pass `cursor`
   * to continue; it is absent on the last page.
   */
  readFencedPending: {
    request: shape({
      ...ofFence,
      cursor: maybe(field.shortText),
      unfenced: maybe(MirrorDefinition.fields.topics),
    }),
    result: shape({ items: arrayOf(PendingItem), cursor: maybe(isString) }),
  },
  /** Drops what is pending for the fenced topics, because the standby has it. */
  retireFencedPending: {
    request: shape(ofFence),
    result: none,
  },
})
