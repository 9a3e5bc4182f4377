import { isSubscriptionGroup } from '../../../domain/contracts/definitions.ts'
import { type Guarded, isBoolean, isInteger, isString, jsonOf, maybe, shape } from '../../../lib/guards.ts'

/** A group that has offsets in a topic, and what another broker group needs to serve it. */
export const TopicConsumer = shape({
  group: isString,
  /** Who is charged for its offsets. */
  owner: maybe(isString),
  settings: maybe(isSubscriptionGroup),
  /** Present if the group has a retry topic. */
  retryTopic: maybe(shape({ sysFlag: isInteger, order: isBoolean })),
  /** Only its provider interprets it (`GroupSubscriptions`). */
  subscription: maybe(jsonOf(Infinity)),
})
export type TopicConsumer = Guarded<typeof TopicConsumer>
