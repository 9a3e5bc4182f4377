/** Requests and results of the MQTT operations (`broker/extensions/mqtt`). */
import { SHARDS_MAX } from '../../../old-formats/mqtt-shards.ts'
import {
  arrayOf,
  between,
  bytesOf,
  type Guarded,
  isBoolean,
  isCount,
  isNumber,
  isString,
  literal,
  either,
  maybe,
  shape,
  stringOf,
  tupleOf,
} from '../../../lib/guards.ts'
import { PropertyName } from '../../../message/properties.ts'
import * as field from '../../foundation/api/fields.ts'

/** MQTT 5 §1.5.4. */
export const mqttString = stringOf(65_535)
const qos = literal(0, 1, 2)
export type Qos = Guarded<typeof qos>
const packetId = between(0, 65_535)
export const seconds = between(0, 2 ** 32 - 1)

/** See `Positions`. */
export const positions = arrayOf(isCount, SHARDS_MAX + 1)

/** Identifies a connection: one run of a gateway, and a number that this run never uses again. */
export const mqttConnection = { gateway: field.name, token: isCount }

/**
 * The term of the group's latest recovery (`recoveries.ts`), or 0. A gateway repeats the one that it was told, and the
 * leader believes its positions only if there has been none since.
 */
export const recoveryTerm = maybe(isCount)

/** Whether there has been a recovery since `known` was the latest one. */
export const hasRecovered = (known: number | undefined, latest = 0): boolean =>
  known !== undefined && latest !== 0 && latest !== known

/** An Application Message (MQTT 5 §1.2). */
export const MqttMessage = shape({
  topic: mqttString,
  payload: field.payload,
  qos,
  retain: isBoolean,
  expirySeconds: maybe(seconds),
  isUtf8: maybe(isBoolean),
  contentType: maybe(mqttString),
  responseTopic: maybe(mqttString),
  correlationData: maybe(bytesOf(65_535)),
  userProperties: maybe(arrayOf(tupleOf(mqttString, mqttString), 4_096)),
})
export type MqttMessage = Guarded<typeof MqttMessage>

export const hasIdempotencyKey = (userProperties: MqttMessage['userProperties']): boolean =>
  userProperties?.some(([name]) => name === PropertyName.IDEMPOTENCY_KEY) === true

/** A subscription matches the messages from the queue offset `from` on. `starts` is left from former shards. */
export const MqttStart = shape({ from: isCount, starts: maybe(positions) })
export type MqttStart = Guarded<typeof MqttStart>

/** `id` is the Subscription Identifier, or 0. */
const subscriptionOptions = {
  filter: mqttString,
  qos,
  noLocal: isBoolean,
  retainAsPublished: isBoolean,
  id: isCount,
}

export const MqttSubscription = shape({ ...subscriptionOptions, ...MqttStart.fields })
export type MqttSubscription = Guarded<typeof MqttSubscription>

/**
 * A message on its way to a subscriber. `share` is the filter of a shared subscription. `packetId` is 0 if no
 * acknowledgement follows. Here and in assignments, `queueOffset` is a position (`mqtt-positions.ts`).
 */
export const MqttDelivery = shape({
  packetId,
  queueOffset: isCount,
  qos,
  retain: isBoolean,
  ids: arrayOf(isCount, field.LIST_LENGTH_MAX),
  share: maybe(mqttString),
  /** The client has sent PUBREC. */
  isReceived: maybe(isBoolean),
})
export type MqttDelivery = Guarded<typeof MqttDelivery>

/** A message of a shared subscription that the leader gave to a session. `serial` increases within the session. */
export const MqttAssignment = shape({ serial: isCount, queueOffset: isCount, subscription: MqttSubscription })
export type MqttAssignment = Guarded<typeof MqttAssignment>

/** With `mustRetain`, a message that cannot be retained is refused instead of being only delivered. */
const Publish = shape({ kind: literal('publish'), packetId, message: MqttMessage, mustRetain: maybe(isBoolean) })
const Subscribe = shape({ kind: literal('subscribe'), subscription: shape(subscriptionOptions) })
const Unsubscribe = shape({ kind: literal('unsubscribe'), filter: mqttString })
/** Recorded before the message is sent. It advances the session's cursor, or uses up an assignment. */
const Deliver = shape({
  kind: literal('deliver'),
  delivery: MqttDelivery,
  cursor: maybe(isCount),
  serial: maybe(isCount),
  /** The assigned message was not sent, because a packet of this size exceeds the client's limit. */
  oversizeBytes: maybe(isCount),
})
/** From the client: `release` is PUBREL, `received` is PUBREC, and `complete` is PUBACK or PUBCOMP. */
const Acknowledge = shape({ kind: literal('release', 'received', 'complete'), packetId })

export const MqttAction = either(Publish, either(Acknowledge, either(Deliver, either(Subscribe, Unsubscribe))))
export type MqttAction = Guarded<typeof MqttAction>

/** `notRetained`: the message is stored and delivered, but its owner has no room to retain it. */
export const MqttRejection = literal('notAuthorized', 'quotaExceeded', 'notRetained')
export type MqttRejection = Guarded<typeof MqttRejection>

export const MqttSessionState = shape({
  /** The user in whose namespace the client id is. Empty without access control. */
  username: isString,
  isResumed: isBoolean,
  expirySeconds: seconds,
  subscriptions: arrayOf(MqttSubscription),
  /** Matching messages before this queue offset are acknowledged or in `inflight`. */
  cursor: isCount,
  inflight: arrayOf(MqttDelivery),
  /** The end of the queue. */
  end: isCount,
  recoveryTerm,
})
export type MqttSessionState = Guarded<typeof MqttSessionState>

export const MqttEvents = shape({
  /**
   * To be sent with the next poll. If it is not the leader's latest receipt, events may have been lost, so the leader
   * returns `owned`.
   */
  receipt: isString,
  /** Connections whose session another connection has taken over, or wants to. */
  evicted: arrayOf(isCount),
  /** By token, all assignments that are not delivered yet. */
  assignments: arrayOf(tupleOf(isCount, arrayOf(MqttAssignment))),
  /** All connections of the gateway that hold a session. */
  owned: maybe(arrayOf(isCount)),
  end: isCount,
  /** The group's time, by which messages expire. */
  nowMs: isNumber,
  recoveryTerm,
})
export type MqttEvents = Guarded<typeof MqttEvents>
