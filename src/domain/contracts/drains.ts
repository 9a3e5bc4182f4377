/** Draining and removing a broker group (docs/operations/scaling.md). */
import { arrayOf, type Guarded, isBoolean, isCount, isString, maybe, shape } from '../../lib/guards.ts'
import { defineContracts, noFields, none, strings } from './contract.ts'
import * as field from './fields.ts'

export const Remainder = shape({
  /** Such as `unread messages`, `scheduled messages` or `static queues`. */
  kind: isString,
  /** Which of them, such as a topic and a consumer group. */
  name: isString,
  /** How many. A broker group leaves out what it has none of. */
  count: isCount,
  /** What an operator must do. Absent if it leaves a draining group by itself. */
  remedy: maybe(isString),
})
/** Something that a broker group still holds, and that its removal would lose. */
export interface Remainder extends Guarded<typeof Remainder> {}

const DrainStatus = shape({
  /** `active`, `draining` or `removed`. */
  state: isString,
  /** A draining group can be removed once this is empty. */
  remains: arrayOf<Remainder>(Remainder),
  /** What the group cannot know, such as the offsets of broadcasting consumers. */
  notes: strings,
})
/** The progress of a drain. */
export interface DrainStatus extends Guarded<typeof DrainStatus> {}

export const DrainPlan = shape({
  /** The writable topics that no active group has. */
  soleTopics: strings,
  orderedTopics: strings,
  /** The active groups that did not respond. */
  unreachable: strings,
})

const forcible = shape({ brokerName: field.name, force: maybe(isBoolean) })
const Warnings = shape({ warnings: strings })
const Losses = shape({ lost: arrayOf(Remainder) })

export const drainContracts = defineContracts({
  /** Without `force`, refuses to take away the last active group, or the only group of a topic. */
  drainBrokerGroup: { request: forcible, result: Warnings },
  undrainBrokerGroup: { request: shape({ brokerName: field.name }), result: none },
  /** Without `force`, refuses unless the group is draining and nothing remains. */
  removeBrokerGroup: { request: forcible, result: Losses },
  /**
   * Makes the checks of `drainBrokerGroup`, and changes nothing. `createsTopics`: the caller will create the sole
   * topics elsewhere.
   */
  checkDrain: { request: shape({ ...forcible.fields, createsTopics: maybe(isBoolean) }), result: Warnings },
  /** Makes the checks of `removeBrokerGroup`, and changes nothing. */
  checkRemoval: { request: forcible, result: Losses },
  /** What the removal of this group would lose now. Long lists of one kind end with a total. */
  describeDrain: { request: noFields, result: DrainStatus },
  /** How a drain of this group would affect its topics. */
  planDrain: { request: noFields, result: DrainPlan },
})
