/** What `ReceiveMessage` and `PullMessage` share: long polling and filtering. */
import type { RequestContext } from '../../broker/foundation/api/context.ts'
import type { MessageFilter } from '../../broker/foundation/api/shapes.ts'
import { compileFilter, isTagExpression, parseSubscription } from '../../broker/foundation/sessions/subscription.ts'
import { errorCode } from '../../lib/errors.ts'
import { type Properties, PropertyName } from '../../message/properties.ts'
import type { CallContext } from './context.ts'
import { Session } from '../routing/session.ts'
import { StatusError } from './status.ts'

/**
 * Runs `poll` with a session that closes when the call is cancelled or the gateway stops. The broker never completes a
 * poll of a closed session, so this then resolves to undefined. A result that arrives too late goes to `abandoned`.
 */
export function longPoll<Result>(
  { call, principal, protocolRequest, deadlineMs, arrival }: CallContext,
  poll: (context: RequestContext) => Promise<Result>,
  abandoned: (result: Result) => void = () => {},
): Promise<Result | undefined> {
  const session = new Session(call)
  return new Promise((resolve, reject) => {
    session.onClose(() => resolve(undefined))
    call.interrupt = () => session.close()
    call.onClose(call.interrupt)
    if (session.closed) return
    poll({ principal, protocolRequest, deadlineMs, arrival, session }).then(
      (result) => (session.closed ? abandoned(result) : resolve(result)),
      reject,
    )
  })
}

/**
 * Throws `ILLEGAL_FILTER_EXPRESSION` with the text `problem` if the tags are invalid. The caller supplies the text,
 * because RocketMQ's proxy has a different one for each method.
 */
export function parseFilter(source: Parameters<typeof parseSubscription>[0], problem: string) {
  try {
    return parseSubscription(source, compileFilter).data
  } catch (error) {
    throw errorCode(error) === 'BROKER_SUBSCRIPTION_UNREADABLE'
      ? new StatusError('ILLEGAL_FILTER_EXPRESSION', problem)
      : error
  }
}

/**
 * Returns an exact test of a message's tag, because the broker compares tags only by their hash codes. Throws
 * `ILLEGAL_FILTER_EXPRESSION`.
 */
export function tagMatcher({ type, expression }: MessageFilter): (properties: Properties) => boolean {
  if (expression === '*' || !isTagExpression(type)) return () => true
  const { tagsSet } = parseFilter({ topic: '', type, expression, version: 0 }, 'subString split error')
  const tags = new Set(tagsSet)
  return (properties) => tags.size === 0 || tags.has(properties.get(PropertyName.TAGS) ?? '')
}
