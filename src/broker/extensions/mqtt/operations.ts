/** The operations of the MQTT gateway. */
import { mqttContracts } from '../../../domain/contracts/mqtt.ts'
import * as field from '../../foundation/api/fields.ts'
import { arrayOf, isBoolean, isCount, isInteger, maybe, shape } from '../../../lib/guards.ts'
import { MQTT_TOPIC } from '../../../message/topic-name.ts'
import { defineOperations, type Handlers, operation, query } from '../../foundation/api/operation.ts'
import {
  type Action,
  byHandler,
  forAnyUser,
  noPermissions,
  onCluster,
  onTopic,
  type Permission,
} from '../../foundation/api/permissions.ts'
import { bytes, none, pairs } from '../../foundation/api/shapes.ts'
import {
  MqttAction,
  mqttConnection,
  MqttEvents,
  MqttMessage,
  MqttRejection,
  MqttSessionState,
  MqttStart,
  mqttString,
  positions,
  recoveryTerm,
  seconds,
} from './shapes.ts'

/** The MQTT topic or filter `a/b` is the resource `Topic:MQTT/a/b`. */
export function onMqttTopic(topic: string, action: Action): Permission[] {
  return onTopic(`${MQTT_TOPIC}/${topic}`, action)
}

/** A session takes memory on every replica, so connecting requires access to at least one MQTT topic. */
const toConnectMqtt: Permission = {
  type: 'Topic',
  name: `${MQTT_TOPIC}/`,
  actions: ['Pub', 'Sub'],
  isPrefix: true,
}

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
    expires: 'withTerm',
    permissions: ({ will }) => (will === undefined ? [toConnectMqtt] : onMqttTopic(will.message.topic, 'Pub')),
  }),
  /**
   * Applies the actions of a connection atomically, and only once for each `sequence`. Each action is authorized
   * separately, and `rejections` refers to them by their position in `actions`. `starts` has one item for each
   * subscription. Fails with `BROKER_NOT_FOUND` if the session was taken over.
   */
  mqttUpdate: operation({
    request: shape({
      ...mqttConnection,
      sequence: isCount,
      actions: arrayOf(MqttAction, 4_096),
      recoveryTerm,
    }),
    result: shape({
      rejections: pairs(isCount, MqttRejection),
      starts: arrayOf(MqttStart),
      /** The request's messages are before this queue offset. */
      end: isCount,
      /** Under a quota: how much the next request should publish at most. */
      batchLimit: maybe(shape({ messages: isCount, bytes: isCount })),
    }),
    runsOn: 'leader',
    expires: 'never',
    ...byHandler('a session of the connection, and the permission for each action'),
  }),
  listMqttSessions: query({ ...mqttContracts.listMqttSessions, runsOn: 'leader', permissions: onCluster('Get') }),
  /** Whether the user may still subscribe to all `filters`. */
  mqttAuthorize: query({
    request: shape({ filters: arrayOf(mqttString, field.LIST_LENGTH_MAX) }),
    result: isBoolean,
    runsOn: 'node',
    ...forAnyUser("it only reports the user's own permissions"),
  }),
  mqttDisconnect: operation({
    request: shape({
      ...mqttConnection,
      discardsWill: maybe(isBoolean),
      expirySeconds: maybe(seconds),
      /** The session's cursor. See `Positions`. */
      cursors: maybe(positions),
      recoveryTerm,
    }),
    result: none,
    runsOn: 'leader',
    expires: 'never',
    isInternal: true,
    permissions: noPermissions,
  }),
  /**
   * Renews a gateway's lease and waits for its events. The sessions in `idle` have nothing to receive before `cursor`.
   */
  mqttPoll: operation({
    request: shape({
      gateway: field.name,
      receipt: maybe(field.shortText),
      waitMs: isInteger,
      idle: maybe(shape({ tokens: arrayOf(isCount, 1_048_576), cursor: isCount, recoveryTerm })),
    }),
    result: MqttEvents,
    runsOn: 'leader',
    expires: 'never',
    isInternal: true,
    permissions: noPermissions,
  }),
  /**
   * Reads the MQTT queue. At its end, waits up to `waitMs`. With `filters`, it may skip messages that match none of
   * them.
   */
  mqttRead: query({
    request: shape({
      queueOffset: isCount,
      waitMs: maybe(isInteger),
      filters: maybe(arrayOf(mqttString, field.LIST_LENGTH_MAX)),
    }),
    result: shape({ slices: arrayOf(bytes), nextQueueOffset: isCount, end: isCount }),
    runsOn: 'replica',
    isInternal: true,
    permissions: noPermissions,
  }),
  /** The records at the first few `queueOffsets`; undefined for one that no longer exists. */
  mqttFetch: query({
    request: shape({ queueOffsets: arrayOf(isCount, 1_024) }),
    result: shape({ records: arrayOf(maybe(bytes)) }),
    runsOn: 'leader',
    isInternal: true,
    permissions: noPermissions,
  }),
  /** A page of the queue offsets in `[from, to)` of the retained messages that match `filter`. `next` continues it. */
  mqttListRetained: query({
    request: shape({ filter: mqttString, from: isCount, to: isCount }),
    result: shape({ queueOffsets: arrayOf(isCount), next: maybe(isCount) }),
    runsOn: 'leader',
    isInternal: true,
    permissions: noPermissions,
  }),
})

export type MqttHandlers = Handlers<typeof mqttOperations>
