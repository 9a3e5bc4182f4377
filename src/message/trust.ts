/**
 * Who may set each part of a message. The broker trusts only what it wrote, so the write path removes from a client's
 * message whatever is not the client's to set. `test/message/trust.test.ts` fails if code reads a property or field
 * that is not listed here.
 */
import { AMQP_SECTIONS, JmsProperty } from './jms-properties.ts'
import {
  MQTT_AFTER_PROPERTY,
  MQTT_CLIENT_ID_PROPERTY,
  MQTT_HEADER_PROPERTY,
  MQTT_TOPIC_PROPERTY,
} from './mqtt-names.ts'
import { PropertyName as Name } from './properties.ts'
import type { StoredMessage } from './record.ts'
import { SysFlag } from './sys-flag.ts'

/**
 * - `client`: stored as it was sent. It is a claim, which may affect only the message that carries it.
 * - `request`: asks the write path for something, which that validates and, if it names a resource, authorizes.
 * - `returned`: written by the broker, and kept only in the copy that a consumer sends to a retry or dead-letter topic.
 * - `mqtt`: like `returned`, and written by the broker for an MQTT connection.
 * - `broker`: never taken from a client.
 */
export type Source = 'client' | 'request' | 'returned' | 'mqtt' | 'broker'

const PROPERTIES: Readonly<Record<Source, readonly string[]>> = {
  client: [
    Name.KEYS,
    Name.TAGS,
    Name.WAIT,
    Name.UNIQ_KEY,
    Name.EXTEND_UNIQ_INFO,
    Name.IDEMPOTENCY_KEY,
    Name.SHARDING_KEY,
    Name.PGROUP,
    Name.CHECK_IMMUNITY_TIME_IN_SECONDS,
    Name.CORRELATION_ID,
    Name.REPLY_TO_CLIENT,
    Name.MSG_TYPE,
    Name.TTL,
    Name.ARRIVE_TIME,
    Name.TRACE_CONTEXT,
    Name.BORN_HOST,
    Name.BORN_TIMESTAMP,
    Name.ORIGIN_MESSAGE_ID,
    Name.MIN_OFFSET,
    Name.MAX_OFFSET,
    Name.CONSUME_START_TIME,
    Name.RECONSUME_TIME,
    Name.MAX_RECONSUME_TIMES,
    Name.BUYER_ID,
    Name.INSTANCE_ID,
    Name.TRANSFER_FLAG,
    Name.CORRECTION_FLAG,
    Name.MQ2_FLAG,
    Name.DUP_INFO,
    Name.FORWARD_QUEUE_ID,
    Name.REDIRECT,
    Name.PROPERTIES_DROPPED,
    JmsProperty.types,
    JmsProperty.domain,
    JmsProperty.origin,
    JmsProperty.correlationId,
    JmsProperty.deliveryMode,
    JmsProperty.expiration,
    JmsProperty.priority,
    JmsProperty.groupId,
    AMQP_SECTIONS,
    'AMQP_BODY',
    'TOMBSTONE',
    'RAFTMQ_RESEND',
    MQTT_TOPIC_PROPERTY,
    MQTT_HEADER_PROPERTY,
    'MQTT_QOS',
    'MQTT_RETAIN',
    'MQTT_EXPIRY_SECONDS',
    'MQTT_UTF8',
    'MQTT_CONTENT_TYPE',
    'MQTT_RESPONSE_TOPIC',
    'MQTT_CORRELATION_DATA',
    'MQTT_USER_PROPERTIES',
  ],
  request: [
    Name.DELAY,
    Name.TIMER_DELAY_SEC,
    Name.TIMER_DELAY_MS,
    Name.TIMER_DELIVER_MS,
    Name.TRAN_MSG,
    Name.PRIORITY,
    Name.LITE_TOPIC,
    Name.INNER_MULTI_DISPATCH,
    JmsProperty.timeToLiveMs,
  ],
  returned: [
    Name.RETRY_TOPIC,
    Name.FIRST_POP_TIME,
    Name.FIRST_STORE_MS,
    Name.INNER_MULTI_QUEUE_OFFSET,
    Name.RETURNED_BY,
  ],
  mqtt: [MQTT_CLIENT_ID_PROPERTY, 'MQTT_USER', MQTT_AFTER_PROPERTY],
  broker: [
    Name.REAL_TOPIC,
    Name.REAL_QID,
    Name.TRANSACTION_ID,
    Name.TRANSACTION_CHECK_TIMES,
    Name.TRAN_PREPARED_QUEUE_OFFSET,
    Name.TRAN_BEGIN_MS,
    Name.TRAN_USER,
    Name.TIMER_OUT_MS,
    Name.TIMER_ENQUEUE_MS,
    Name.TIMER_DEQUEUE_MS,
    Name.TIMER_ROLL_TIMES,
    Name.TIMER_DEL_UNIQKEY,
    Name.TIMER_DELAY_LEVEL,
    'RAFTMQ_HELD_UNTIL_MS',
    Name.POP_CK,
    Name.POP_CK_OFFSET,
    Name.ORIGIN_GROUP,
    Name.DLQ_ORIGIN_TOPIC,
    Name.DLQ_ORIGIN_MESSAGE_ID,
    Name.INNER_NUM,
    Name.INNER_BASE,
    Name.MSG_REGION,
    Name.TRACE_ON,
    Name.CLUSTER,
    Name.PUSH_REPLY_TIME,
    Name.CRC32,
    JmsProperty.expiresAtMs,
  ],
}

/** The fields of a record. `bornTimestampMs` is by the client's clock, so no deadline may depend on it. */
export const FIELD_SOURCES: Readonly<Record<keyof StoredMessage, Source>> = {
  topic: 'request',
  queueId: 'request',
  reconsumeTimes: 'request',
  sysFlag: 'request',
  properties: 'request',
  flag: 'client',
  body: 'client',
  bornTimestampMs: 'client',
  bornHost: 'broker',
  storeHost: 'broker',
  storeTimestampMs: 'broker',
  offset: 'broker',
  queueOffset: 'broker',
  preparedTransactionOffset: 'broker',
  size: 'broker',
  bodyCrc: 'broker',
  summed: 'broker',
  originalStoreTimestampMs: 'broker',
  survivorQueueOffset: 'broker',
  minQueueOffset: 'broker',
}

const SYS_FLAG_SOURCES: Readonly<Record<keyof typeof SysFlag, Source>> = {
  compressed: 'client',
  compressionLz4: 'client',
  compressionZstd: 'client',
  compressionZlib: 'client',
  multiTags: 'client',
  needUnwrap: 'request',
  innerBatch: 'request',
  transactionPrepared: 'broker',
  transactionCommit: 'broker',
  transactionRollback: 'broker',
  bornHostV6: 'broker',
  storeHostV6: 'broker',
  listed: 'broker',
  survivor: 'broker',
  fromMqtt: 'broker',
}

const brokerFlags = new Set(Object.entries(SYS_FLAG_SOURCES).flatMap(([name, by]) => (by === 'broker' ? name : [])))

/** The bits of `sysFlag` that are never taken from a client. */
export const BROKER_SYS_FLAGS = Object.entries(SysFlag).reduce(
  (bits, [name, bit]) => (brokerFlags.has(name) ? bits | bit : bits),
  0,
)

export const propertiesFrom = (...sources: readonly Source[]): string[] =>
  sources.flatMap((source) => PROPERTIES[source])

/** How a message arrives: from a producer, from an MQTT connection, or from a consumer that returns it. */
export type Sender = 'producer' | 'mqtt' | 'consumer'

const UNTRUSTED: Readonly<Record<Sender, ReadonlySet<string>>> = {
  producer: new Set(propertiesFrom('broker', 'mqtt', 'returned')),
  mqtt: new Set(propertiesFrom('broker', 'returned')),
  consumer: new Set(propertiesFrom('broker')),
}

/** Removes the properties that `sender` may not set. */
export function removeUntrusted(properties: Map<string, string>, sender: Sender): void {
  for (const name of properties.keys()) if (UNTRUSTED[sender].has(name)) properties.delete(name)
}
