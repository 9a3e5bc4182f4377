import { type Guarded, isBoolean, isInteger, isString, maybe, shape } from '../../lib/guards.ts'
import { SubscriptionDefinition } from './destination-shapes.ts'
import { isSubscriptionGroup } from './shapes.ts'

/** A group that has offsets in a topic, and what another broker group needs to serve it. */
export const TopicConsumer = shape({
  group: isString,
  /** Who is charged for its offsets. */
  owner: maybe(isString),
  settings: maybe(isSubscriptionGroup),
  /** Present if the group has a retry topic. */
  retryTopic: maybe(shape({ sysFlag: isInteger, order: isBoolean })),
  /** Present for the group of a JMS queue or a durable subscription. */
  subscription: maybe(SubscriptionDefinition),
})
export type TopicConsumer = Guarded<typeof TopicConsumer>
