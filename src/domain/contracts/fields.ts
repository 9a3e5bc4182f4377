/**
 * The bounds of request fields (docs/reference/limits.md). They limit what any request can make a node hold, and admit
 * everything that stock clients send. Features apply their own, stricter rules afterwards, with RocketMQ's error texts.
 */
import { arrayOf, literal, maybe, recordOf, stringOf } from '../../lib/guards.ts'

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
export const BROKER_GROUPS_MAX = 1_024

/** The name of a topic, group, broker, user or node. Valid topic names have up to 255 characters. */
export const name = stringOf(512)
/** One of a few words that the protocol defines, such as a message model. */
export const keyword = stringOf(64)
export const clientId = stringOf(CLIENT_ID_LENGTH_MAX)
/** An id, handle, address or password. */
export const shortText = stringOf(1_024)
/** Encoded properties, a filter, a script or a configuration. */
export const longText = stringOf(262_144)
export const attributes = recordOf(shortText, 64, name)
/** The key of a row in a replicated table. The longest are MQTT topics. */
export const rowKey = stringOf(70_000)
/** The names of the settings that a request changes. */
export const changed = maybe(arrayOf(shortText, 64))
/** Limits a request that stores a row to creating it, or to changing it. */
export const only = maybe(literal('create', 'update'))
