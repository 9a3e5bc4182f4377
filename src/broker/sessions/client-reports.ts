/** Validation of what a follower reports about its clients. */
import {
  arrayOf,
  either,
  type Guard,
  isBoolean,
  isCount,
  isInteger,
  isString,
  literal,
  maybe,
  struct,
} from '../../lib/guards.ts'
import type { ConsumerData, SubscriptionData } from '../../remoting/bodies/client.ts'
import type { ClientReport, Heartbeat } from './clients.ts'

const isSubscription = struct<SubscriptionData>({
  classFilterMode: isBoolean,
  codeSet: arrayOf(isInteger),
  expressionType: isString,
  subString: isString,
  subVersion: isInteger,
  tagsSet: arrayOf(isString),
  topic: isString,
})

const isConsumer = struct<ConsumerData>({
  consumeFromWhere: maybe(isString),
  consumeType: isString,
  groupName: isString,
  messageModel: isString,
  subscriptionDataSet: arrayOf(isSubscription),
  unitMode: isBoolean,
})

const isHeartbeat = struct<Heartbeat>({
  clientId: isString,
  language: isInteger,
  version: isInteger,
  address: isString,
  producerGroups: arrayOf(isString),
  consumers: arrayOf(isConsumer),
  withoutSubscriptions: isBoolean,
})

type Report<Kind> = Extract<ClientReport, { kind: Kind }>

export const isClientReport: Guard<ClientReport> = either(
  struct<Report<'heartbeat'>>({ kind: literal('heartbeat'), connectionId: isCount, heartbeat: isHeartbeat }),
  either(
    struct<Report<'closed'>>({ kind: literal('closed'), connectionId: isCount }),
    struct<Report<'unregister'>>({
      kind: literal('unregister'),
      connectionId: isCount,
      clientId: isString,
      producerGroup: maybe(isString),
      consumerGroup: maybe(isString),
    }),
  ),
)
