/** What `ReceiveMessage` and `PullMessage` share: long polling and filtering. */
import type { RequestContext } from '../../broker/api/context.ts'
import type { MessageFilter } from '../../broker/api/shapes.ts'
import { compileFilter, isTagExpression, parseSubscription } from '../../broker/sessions/subscription.ts'
import { type Properties, PropertyName } from '../../message/properties.ts'
import type { CallContext } from './context.ts'
import { Session } from './session.ts'

/**
 * Runs `poll` with a session that closes when the call is cancelled or the gateway stops. The broker never completes a
 * poll of a closed session, so this then resolves to undefined. A result that arrives too late goes to `abandoned`.
 */
export function longPoll<Result>(
  { call, principal, protocolRequest, deadlineMs }: CallContext,
  poll: (context: RequestContext) => Promise<Result>,
  abandoned: (result: Result) => void = () => {},
): Promise<Result | undefined> {
  const session = new Session(call)
  return new Promise((resolve, reject) => {
    session.onClose(() => resolve(undefined))
    call.interrupt = () => session.close()
    call.onClose(call.interrupt)
    if (session.closed) return
    poll({ principal, protocolRequest, deadlineMs, session }).then(
      (result) => (session.closed ? abandoned(result) : resolve(result)),
      reject,
    )
  })
}

/** The broker compares tags only by their hash codes. Throws `BROKER_SUBSCRIPTION_UNREADABLE`. */
export function tagMatcher({ type, expression }: MessageFilter): (properties: Properties) => boolean {
  if (expression === '*' || !isTagExpression(type)) return () => true
  const { tagsSet } = parseSubscription({ topic: '', type, expression, version: 0 }, compileFilter).data
  return (properties) => tagsSet.length === 0 || tagsSet.includes(properties.get(PropertyName.TAGS) ?? '')
}
