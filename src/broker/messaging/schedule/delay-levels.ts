/**
 * Delay levels (RocketMQ messageDelayLevel). A delayed message is stored in a system topic, with its destination in
 * properties.
 */
import { errorCode } from '../../../lib/errors.ts'
import { checkPropertiesBytes, EditedProperties } from '../../../message/properties.ts'
import { draftFrom, realDestination, withRealDestination } from '../../../message/real-destination.ts'
import type { RecordDraft } from '../../../message/record.ts'
import { SystemTopic } from '../../../message/topic-name.ts'

/** Space reserved for the due time property, which is added if a pending message is rewritten. */
const GROWTH_BYTES = 32

export interface DelayLevels {
  /** Levels are 1 to `max`. */
  readonly max: number
  /** The delay of a level. */
  delayMs(level: number): number
}

/** `messageDelayLevel[0]` is the delay of level 1. It is read on every use, because the group can change it. */
export function delayLevels(options: { readonly messageDelayLevel: readonly number[] }): DelayLevels {
  // As in RocketMQ ScheduleMessageService.computeDeliverTimestamp, a level that is no longer configured delays by 1 s.
  return {
    get max() {
      return options.messageDelayLevel.length
    },
    delayMs: (level) => options.messageDelayLevel[level - 1] ?? 1_000,
  }
}

/** The highest level that may have pending messages, including levels that are no longer configured. */
export function highestLevel(levels: DelayLevels, store: { queueIds(topic: string): readonly number[] }): number {
  return Math.max(levels.max, ...store.queueIds(SystemTopic.schedule).map((queueId) => queueId + 1))
}

/** The SCHEDULE_TOPIC_XXXX queue of a level. */
export function delayQueueId(level: number): number {
  return level - 1
}

/**
 * Converts `draft` to a delayed message, moving its topic and queue into properties (RocketMQ
 * HookUtils.transformDelayLevelMessage). `own` replaces the draft's properties. Throws `MESSAGE_BAD_PROPERTIES` if the
 * destination does not fit.
 */
export function delayedDraft(
  draft: RecordDraft,
  level: number,
  own = EditedProperties.of(draft.properties),
): RecordDraft {
  const properties = withRealDestination(own, draft)
  checkPropertiesBytes(properties.length + GROWTH_BYTES)
  return { ...draft, topic: SystemTopic.schedule, queueId: delayQueueId(level), properties }
}

/**
 * Like `delayedDraft`, but returns `draft` undelayed if the properties do not fit. Delivering a retry at once is better
 * than losing it or one of its properties.
 */
export function delayedIfFits(draft: RecordDraft, level: number): RecordDraft {
  try {
    return delayedDraft(draft, level)
  } catch (error) {
    if (errorCode(error) === 'MESSAGE_BAD_PROPERTIES') return draft
    throw error
  }
}

/**
 * The message to deliver when `pending` is due (RocketMQ messageTimeUp), or undefined if it has no destination. The
 * delay level property is kept, because RocketMQ removes it only after encoding the properties.
 */
export function deliveredDraft(pending: RecordDraft): RecordDraft | undefined {
  const destination = realDestination(pending)
  if (destination === undefined) return undefined
  return draftFrom(pending, { preparedTransactionOffset: 0, properties: pending.properties, ...destination })
}
