/** The operations of lite topics, whose terms `domain/contracts/lite.ts` explains. */
import { clientFields, liteContracts } from '../../../domain/contracts/lite.ts'
import { arrayOf, type Guarded, isBoolean, isInteger, isString, literal, maybe, shape } from '../../../lib/guards.ts'
import * as field from '../../foundation/api/fields.ts'
import { defineOperations, type Handlers, operation, query } from '../../foundation/api/operation.ts'
import {
  noPermissions,
  onCluster,
  onGroup,
  onSubscription,
  onTopic,
  toConsume,
} from '../../foundation/api/permissions.ts'
import { bytes, int32, PopRecipient, strings } from '../../foundation/api/shapes.ts'

/** `reconsumeTimes` is the number of earlier deliveries that failed. */
export const LiteDelivery = shape({ liteTopic: isString, queueOffset: isInteger, reconsumeTimes: isInteger })
export type LiteDelivery = Guarded<typeof LiteDelivery>

export const LitePopResult = shape({
  outcome: literal('found', 'empty', 'tooManyWaiters'),
  popTimeMs: isInteger,
  /** One for each record of `slices`. Those of a lite topic are adjacent and in order. */
  deliveries: arrayOf(LiteDelivery),
  /** Stored records of the parent topic. A slice may hold several. */
  slices: arrayOf(bytes),
  /** The exclusive subscriptions that the client has lost to another one. The gateway must notify it. */
  unsubscribed: strings,
  /** As in `PopResult`. */
  neededBytes: maybe(isInteger),
})
export type LitePopResult = Guarded<typeof LitePopResult>

export const liteOperations = defineOperations({
  syncLiteSubscription: operation({
    ...liteContracts.syncLiteSubscription,
    runsOn: 'leader',
    expires: 'withTerm',
    permissions: toConsume,
  }),
  /**
   * Takes messages from the client's lite topics in turn. A lite topic is blocked until they are acknowledged or
   * visible again, and then continues at its first unacknowledged message. Never completes if the session closes while
   * it waits.
   */
  popLite: operation({
    request: shape({
      ...clientFields,
      /** 1 to 1,024. */
      maxCount: int32,
      /**
       * The most messages of one lite topic, 1 to 32. The default is 1, unless the group has `consumeMessageOrderly`:
       * other SDK consumers process the messages of a response in parallel. The lite topics that are ready always share
       * `maxCount`.
       */
      maxPerKey: maybe(int32),
      invisibleMs: isInteger,
      /** Default 0. */
      waitMs: maybe(isInteger),
      /** Identifies retries of one pop, which return the same messages. */
      attemptId: maybe(field.shortText),
      holder: maybe(PopRecipient),
      /** As in `PopRequest`. */
      roomBytes: maybe(isInteger),
      /** As in `PopRequest`. */
      decompresses: maybe(isBoolean),
      /** Only waits until a pop would return something. The next pop reports `unsubscribed` again. */
      onlyWaits: maybe(isBoolean),
    }),
    result: LitePopResult,
    runsOn: 'leader',
    expires: 'atDeadline',
    isUnsafeToRetry: true,
    permissions: toConsume,
  }),
  ackLite: operation({
    ...liteContracts.ackLite,
    runsOn: 'leader',
    expires: 'never',
    permissions: toConsume,
  }),
  changeLiteInvisibility: operation({
    ...liteContracts.changeLiteInvisibility,
    runsOn: 'leader',
    expires: 'atDeadline',
    permissions: toConsume,
  }),
  deadLetterLite: operation({
    ...liteContracts.deadLetterLite,
    runsOn: 'leader',
    expires: 'atDeadline',
    permissions: toConsume,
  }),

  getBrokerLiteInfo: query({
    ...liteContracts.getBrokerLiteInfo,
    runsOn: 'leader',
    permissions: onCluster('Get'),
  }),
  getParentTopicInfo: query({
    ...liteContracts.getParentTopicInfo,
    runsOn: 'leader',
    permissions: ({ topic }) => onTopic(topic, 'Get'),
  }),
  getLiteTopicInfo: query({
    ...liteContracts.getLiteTopicInfo,
    runsOn: 'leader',
    permissions: ({ topic }) => onTopic(topic, 'Get'),
  }),
  getLiteClientInfo: query({
    ...liteContracts.getLiteClientInfo,
    runsOn: 'leader',
    permissions: (request) => onSubscription(request, 'Get'),
  }),
  getLiteGroupInfo: query({
    ...liteContracts.getLiteGroupInfo,
    runsOn: 'leader',
    permissions: ({ group }) => onGroup(group, 'Get'),
  }),
  triggerLiteDispatch: operation({
    ...liteContracts.triggerLiteDispatch,
    runsOn: 'leader',
    expires: 'atDeadline',
    permissions: ({ group }) => onGroup(group, 'Sub', 'Update'),
  }),

  /**
   * Asks whether this group has a key that the group `from` is about to store. `name` is its logical queue. `unknown`:
   * this group has yet to learn that `from` has the topic. `queues` counts the topic's write queues here.
   */
  claimLiteKey: operation({
    request: shape({ topic: field.name, name: field.shortText, from: field.name }),
    result: shape({ state: literal('held', 'free', 'unknown'), queues: isInteger }),
    runsOn: 'leader',
    expires: 'never',
    isInternal: true,
    permissions: noPermissions,
  }),
})

export type LiteHandlers = Handlers<typeof liteOperations>
