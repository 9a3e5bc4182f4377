/** The bounds of request fields: those that contracts use, and those of messages and ACL rules. */
import { name, shortText } from '../../../domain/contracts/fields.ts'
import { bytesOf, recordOf, stringOf } from '../../../lib/guards.ts'

export * from '../../../domain/contracts/fields.ts'
export { propertyValue } from '../../../domain/contracts/messages.ts'

/** A message body or a batch. The write path applies the configured `maxMessageSize` later. */
export const payload = bytesOf(16 * 1024 * 1024)
/** The header of a request that is relayed to a client. */
export const headerFields = recordOf(shortText, 64, name)
/** The resource of an ACL rule. The longest are MQTT topics. */
export const resource = stringOf(65_535)
