/** The operations of the MQTT gateway. */
import * as field from '../../foundation/api/fields.ts'
import {
  arrayOf,
  between,
  isBoolean,
  isCount,
  isInteger,
  isNumber,
  isString,
  maybe,
  shape,
} from '../../../lib/guards.ts'
import { defineOperations, type Handlers, operation } from '../../foundation/api/operation.ts'
import {
  byHandler,
  forAnyUser,
  noPermissions,
  onCluster,
  onMqttTopic,
  toConnectMqtt,
} from '../../foundation/api/permissions.ts'
import { bytes, none, pairs } from '../../foundation/api/shapes.ts'
import {
  MqttAction,
  mqttConnection,
  MqttEvents,
  MqttMessage,
  MqttRejection,
  MqttSessionState,
  MqttShards,
  MqttStart,
  positions,
  seconds,
} from './shapes.ts'
import { isTopicConfig } from '../../foundation/metadata/topics.ts'
import { Attempt } from '../protocol-state/shapes.ts'

const outcomes = {
  rejections: pairs(isCount, MqttRejection),
  /** The request's messages are before this queue offset. */
  end: isCount,
  /** Under a quota: how much the next request should publish at most. */
  batchLimit: maybe(shape({ messages: isCount, bytes: isCount })),
}
/** For a read of a shard other than the holder's. */
const ofShard = { shard: maybe(isCount) }

export const mqttOperations = defineOperations({
  /** Creates, resumes or takes over the user's session of `clientId`. `BROKER_REJECTED`: a quota is exceeded. */
  mqttConnect: operation({
    request: shape({
      ...mqttConnection,
      clientId: field.clientId,
      isClean: isBoolean,
      /** The client's Maximum Packet Size. */
      packetBytesMax: maybe(isCount),
      expirySeconds: seconds,
      will: maybe(shape({ message: MqttMessage, delaySeconds: seconds })),
    }),
    result: MqttSessionState,
    runsOn: 'leader',
    permissions: ({ will }) => (will === undefined ? [toConnectMqtt] : onMqttTopic(will.message.topic, 'Pub')),
  }),
  /**
   * Applies the actions of a connection atomically, and only once for each `sequence`. Each action is authorized separately, and
   * `rejections` refers to them by their position in `actions`. `starts` has one item for each subscription. `after` has the positions in
   * other shards that subscribers must read before these publishes. Fails with `BROKER_NOT_FOUND` if the session was taken over.
   */
  mqttUpdate: operation({
    request: shape({
      ...mqttConnection,
      sequence: isCount,
      actions: arrayOf(MqttAction, 4_096),
      after: maybe(positions),
    }),
    result: shape({ ...outcomes, starts: arrayOf(MqttStart), shards: maybe(MqttShards) }),
    runsOn: 'leader',
    ...byHandler('a session of the connection, and the permission for each action'),
  }),
  /**
   * Stores publishes in a shard, only once for each `sendId`. Fails with `BROKER_QUEUE_MOVED`, without storing them, if the shard accepts
   * no more messages, and with `BROKER_NOT_FOUND` if a later connection of the client (`generation`) has published here.
   */
  mqttPublish: operation({
    request: shape({
      shard: isCount,
      clientId: field.clientId,
      generation: Attempt,
      sendId: field.name,
      after: positions,
      messages: arrayOf(MqttMessage, 4_096),
    }),
    result: shape(outcomes),
    runsOn: 'leader',
    ...byHandler('the permission for each message'),
  }),
  /**
   * The holder asks a shard for the end of its queue, and waits up to `waitMs` while that is still `queueOffset`. With `closing`, it also
   * asks whether the end is final, and whether `groups` or the shard's own consumer groups have unread messages. The shard shows `remedy`
   * to an operator who asks why it has not closed yet.
   */
  mqttPollShard: operation({
    request: shape({
      shard: isCount,
      queueOffset: isCount,
      waitMs: isInteger,
      /** The holder's topic, whose settings a new shard gets. */
      config: maybe(isTopicConfig),
      closing: maybe(shape({ groups: arrayOf(field.name, field.LIST_LENGTH_MAX), remedy: maybe(field.shortText) })),
    }),
    result: shape({ start: isCount, end: isCount, isSealed: isBoolean, isUnread: isBoolean }),
    runsOn: 'leader',
    isInternal: true,
    permissions: noPermissions,
  }),
  /**
   * A page of the sessions whose key contains `search`, in any case. Absent unless this group holds the sessions. `key` names a row of
   * the budget `mqttSessions`. `filters` are the starts of the first few subscriptions.
   */
  listMqttSessions: operation({
    request: shape({ search: field.shortText, offset: isCount, limit: between(0, 200) }),
    result: maybe(
      shape({
        total: isCount,
        connected: isCount,
        sessions: arrayOf(
          shape({
            key: isString,
            clientId: isString,
            username: isString,
            disconnectedAtMs: maybe(isNumber),
            expiresAtMs: maybe(isNumber),
            subscriptions: isCount,
            filters: arrayOf(isString),
            unacknowledged: isCount,
            hasWill: isBoolean,
          }),
        ),
      }),
    ),
    runsOn: 'leader',
    isPublic: true,
    permissions: onCluster('Get'),
  }),
  /** Whether the user may still subscribe to all `filters`. */
  mqttAuthorize: operation({
    request: shape({ filters: arrayOf(field.mqttString, field.LIST_LENGTH_MAX) }),
    result: isBoolean,
    runsOn: 'node',
    ...forAnyUser("it only reports the user's own permissions"),
  }),
  mqttDisconnect: operation({
    request: shape({
      ...mqttConnection,
      discardsWill: maybe(isBoolean),
      expirySeconds: maybe(seconds),
      /** One for each shard, the holder's included. */
      cursors: maybe(positions),
    }),
    result: none,
    runsOn: 'leader',
    isInternal: true,
    permissions: noPermissions,
  }),
  /** Renews a gateway's lease and waits for its events. The sessions in `idle` have nothing to receive before `cursor`. */
  mqttPoll: operation({
    request: shape({
      gateway: field.name,
      receipt: maybe(field.shortText),
      waitMs: isInteger,
      idle: maybe(shape({ tokens: arrayOf(isCount, 1_048_576), cursor: isCount })),
    }),
    result: MqttEvents,
    runsOn: 'leader',
    isInternal: true,
    permissions: noPermissions,
  }),
  /** Reads the MQTT queue. At its end, waits up to `waitMs`. With `filters`, it may skip messages that match none of them. */
  mqttRead: operation({
    request: shape({
      ...ofShard,
      queueOffset: isCount,
      waitMs: maybe(isInteger),
      filters: maybe(arrayOf(field.mqttString, field.LIST_LENGTH_MAX)),
    }),
    result: shape({ slices: arrayOf(bytes), nextQueueOffset: isCount, end: isCount }),
    runsOn: 'replica',
    isInternal: true,
    permissions: noPermissions,
  }),
  /** The records at the first few `queueOffsets`; undefined for one that no longer exists. */
  mqttFetch: operation({
    request: shape({ ...ofShard, queueOffsets: arrayOf(isCount, 1_024) }),
    result: shape({ records: arrayOf(maybe(bytes)) }),
    runsOn: 'leader',
    isInternal: true,
    permissions: noPermissions,
  }),
  /** A page of the queue offsets in `[from, to)` of the retained messages that match `filter`. `next` continues it. */
  mqttListRetained: operation({
    request: shape({ filter: field.mqttString, from: isCount, to: isCount }),
    result: shape({ queueOffsets: arrayOf(isCount), next: maybe(isCount) }),
    runsOn: 'leader',
    isInternal: true,
    permissions: noPermissions,
  }),
})

export type MqttHandlers = Handlers<typeof mqttOperations>
