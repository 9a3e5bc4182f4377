/**
 * Requests that name a message by its place in the log, held against what lies there. RocketMQ goes by the topic that the
 * request names, if it names one: whoever is let in reads all messages so, and ends the transactions of others.
 */
import { type AskedRight, ofPopped, ofTopic } from '../../gateway/remoting/required-permissions.ts'
import { findProperty, PropertyName } from '../../message/properties.ts'
import { realPlace } from '../../message/real-destination.ts'
import { decodeRecord, type StoredMessage } from '../../message/record.ts'
import { isClosedForSend, isRetryTopic } from '../../message/topic-name.ts'
import { AccessField } from '../../remoting/signature.ts'
import { refusal } from '../common/errors.ts'
import type { AccessCheckDeps, AccessOptions } from './access-check.ts'
import { Authorizer, type AuthorizerDeps, type UsersCall } from './authorizer.ts'

export interface MessagePermissionsDeps extends Partial<Pick<AccessCheckDeps, 'authThrottle' | 'plainAcl'>> {
  readonly access: AuthorizerDeps
  readonly options: Pick<AccessOptions, 'authorizationEnabled' | 'authorizationWhitelist'>
}

/** All throw BROKER_NO_PERMISSION. */
export class MessagePermissions {
  readonly #deps: MessagePermissionsDeps
  readonly #rights: Authorizer

  constructor(deps: MessagePermissionsDeps) {
    this.#deps = deps
    this.#rights = new Authorizer(deps.access)
  }

  /** False if no check can fail, so the message need not be read. */
  get isEnforced(): boolean {
    return this.#deps.options.authorizationEnabled || this.#deps.plainAcl !== undefined
  }

  /** Of whoever looks at it. */
  checkView(call: UsersCall, record: Buffer): void {
    this.#check(call, record, (message) => [ofTopic(sentTo(message), ['Get'])])
  }

  /** Of whoever has it consumed by a group: it comes again, or a consumer is handed it. */
  checkConsumption(call: UsersCall, record: Buffer, group: string): void {
    this.#check(call, record, ({ topic, properties }) => {
      // By the name of a retry topic alone, that of the group `a_b` is one of the group `a`, too.
      const from = isRetryTopic(topic) ? findProperty(properties, PropertyName.RETRY_TOPIC) : undefined
      return ofPopped(from ?? topic, group)
    })
  }

  /** Of whoever ends the transaction of a half. */
  checkEnd(call: UsersCall, record: Buffer): void {
    this.#check(call, record, (half) => [ofTopic(sentTo(half), ['Pub'])])
  }

  #check(call: UsersCall, record: Buffer, asked: (message: StoredMessage) => readonly AskedRight[]): void {
    const { options, plainAcl, authThrottle } = this.#deps
    const rights = (): readonly AskedRight[] => asked(decodeRecord(record, 0))
    const isAuthorizing = options.authorizationEnabled && !options.authorizationWhitelist.includes(String(call.code))
    const why =
      plainAcl?.current.forbiddenBecause(call, rights) ??
      (isAuthorizing ? this.#rights.forbiddenBecause(call, rights) : undefined)
    if (why === undefined) return
    authThrottle?.record(
      'denied',
      { request: String(call.code), connection: call.connection },
      call.fields.get(AccessField.accessKey) ?? '',
      why,
    )
    throw refusal('BROKER_NO_PERMISSION', why)
  }
}

/** Its sender's topic: what waits, and what comes again, lies under another one. */
function sentTo(message: StoredMessage): string {
  const { topic, properties } = message
  if (isClosedForSend(topic)) return realPlace(message)?.topic ?? topic
  return isRetryTopic(topic) ? (findProperty(properties, PropertyName.RETRY_TOPIC) ?? topic) : topic
}
