/**
 * The bounds of request fields (docs/reference/limits.md). They limit what any request can make a node hold, and admit
 * everything that stock clients send. Features apply their own, stricter rules afterwards, with RocketMQ's error texts.
 */
import { bytesOf, recordOf, stringOf } from '../../../lib/guards.ts'
import { PROPERTIES_BYTES_MAX } from '../../../message/record.ts'

export const CLIENT_ID_LENGTH_MAX = 1_024
/** The names, tags or acknowledgements of one request. */
export const LIST_LENGTH_MAX = 65_536
/**
 * The most queues, subscriptions, topics or groups in one request. All of them are decoded, authorized and checked in
 * one event loop turn, so their number bounds how long a request blocks the node.
 */
export const ROWS_MAX = 16_384
/**
 * The most topics or groups that one request creates or changes. This is lower than `ROWS_MAX`, because each one is
 * also charged to a budget, and then applied by every replica.
 */
export const CONFIGS_MAX = 4_096

/** The name of a topic, group, broker, user or node. Valid topic names have up to 255 characters. */
export const name = stringOf(512)
/** One of a few words that the protocol defines, such as a message model. */
export const keyword = stringOf(64)
export const clientId = stringOf(CLIENT_ID_LENGTH_MAX)
/** An id, handle, address or password. */
export const shortText = stringOf(1_024)
/** A message key or tag, which has to fit the properties of a message. */
export const propertyValue = stringOf(PROPERTIES_BYTES_MAX)
/** Encoded properties, a filter, a script or a configuration. */
export const longText = stringOf(262_144)
/** A message body or a batch. The write path applies the configured `maxMessageSize` later. */
export const payload = bytesOf(16 * 1024 * 1024)
export const attributes = recordOf(shortText, 64, name)
/** The header of a request that is relayed to a client. */
export const headerFields = recordOf(shortText, 64, name)
/** The resource of an ACL rule. The longest are MQTT topics. */
export const resource = stringOf(65_535)
/** The key of a row in a replicated table. The longest are MQTT topics. */
export const rowKey = stringOf(70_000)
