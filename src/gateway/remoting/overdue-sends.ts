/**
 * Refuses the sends that an overloaded server cannot take: those that have waited too long (`net/input-wait.ts`), and
 * the excess of their connection (`remoting/send-window.ts`). That comes before they are authenticated or decoded,
 * because the server can only catch up if a refusal costs much less than a send.
 */
import { busy, BUSY_CAUSES } from '../../broker/foundation/common/errors.ts'
import type { BrokerOptions } from '../../broker/foundation/config/options.ts'
import type { UnknownOutcomes } from '../../broker/messaging/produce/unknown-outcomes.ts'
import { INPUT_WAIT_MAX_MS, RESPONSE_DEADLINE_MS } from '../../domain/wait-limits.ts'
import { present } from '../../lib/assert.ts'
import { OVERDUE } from '../../net/input-wait.ts'
import type { Fields } from '../../remoting/fields.ts'
import type { Call, Reply } from '../../remoting/route.ts'
import type { Overload, Refuse } from '../../remoting/send-window.ts'
import { errorReply } from './bindings/response-codes.ts'
import { bindingOf } from './routes.ts'

const REFUSALS = new Map<string, { readonly error: Error; readonly reply: Reply }>(
  BUSY_CAUSES.map((cause) => {
    const error = busy(cause === 'inputWait' ? OVERDUE : 'too many sends of this connection are waiting', cause)
    return [cause, { error, reply: errorReply(error) }]
  }),
)

export const refusalFor = (cause: string) => present(REFUSALS.get(cause), 'the refusal for a cause')

/** `b` and `i` are the names in the short header. */
export const propertiesOf = (fields: Fields): string => fields.get('i') ?? fields.get('properties') ?? ''

/** `outcomes` keeps a refused retry from hiding an unknown outcome. */
export function refusalReply(fields: Fields, cause: string, outcomes?: UnknownOutcomes): Reply {
  const { error, reply } = refusalFor(cause)
  if (outcomes === undefined || outcomes.isEmpty) return reply
  return errorReply(outcomes.errorFor(fields.get('b') ?? fields.get('topic') ?? '', propertiesOf(fields), error))
}

/** Nobody waits for a one-way send, and a request without a body is a probe or is rejected anyway. */
const bornMsOf = (code: number, isOneway: boolean, body: Buffer) =>
  isOneway || body.length === 0 ? undefined : bindingOf(code)?.bornMs

/** Responds and returns true if `call` is overdue. */
export function refuseOverdue(call: Call, refuse: Refuse = (fields, cause) => refusalReply(fields, cause)): boolean {
  const { inputWait, remoteHost } = call.connection
  // A request that has waited through a pause says nothing about its client's clock.
  if (inputWait === undefined || !(call.arrival?.hasWaited ? inputWait.isBehind : inputWait.needsTimestamp)) {
    return false
  }
  const bornMs = bornMsOf(call.code, call.oneway, call.body)?.(call)
  const reply =
    bornMs !== undefined && inputWait.isOverdue(bornMs) ? refuse(call.fields, 'inputWait', remoteHost) : undefined
  if (reply === undefined) return false
  call.respond(reply)
  call.release?.()
  return true
}

export type OverloadOptions = Pick<
  BrokerOptions,
  'brokerFastFailureEnable' | 'waitTimeMillsInSendQueue' | 'proposalTimeoutMs'
>

/** The getters follow live options. */
export const sendOverload = (options: OverloadOptions, refuse: Refuse): Overload => ({
  limits: {
    get waitMinMs() {
      return options.brokerFastFailureEnable ? options.waitTimeMillsInSendQueue : Infinity
    },
    /** Less than `BACKLOG_MAX_MS`, so that the log stays open to the other connections of the same owner. */
    get targetMs() {
      const scaledMs = (INPUT_WAIT_MAX_MS * options.proposalTimeoutMs) / RESPONSE_DEADLINE_MS
      return Math.max(scaledMs, options.waitTimeMillsInSendQueue)
    },
  },
  isSend: ({ code, isOneway, body }) => bornMsOf(code, isOneway, body) !== undefined,
  refuse,
})
