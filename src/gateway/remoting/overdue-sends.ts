/**
 * Refuses the sends that have waited too long on an overloaded server (`net/input-wait.ts`). That comes before they
 * are authenticated or decoded, because the server can only catch up if a refusal costs much less than a send.
 */
import { busy } from '../../broker/foundation/replication/proposal-outcomes.ts'
import type { UnknownOutcomes } from '../../broker/messaging/produce/unknown-outcomes.ts'
import { OVERDUE } from '../../net/input-wait.ts'
import type { Call, Reply } from '../../remoting/route.ts'
import { errorReply } from './bindings/response-codes.ts'
import { bindingOf } from './routes.ts'

const overdue = busy(OVERDUE, 'inputWait')
const overdueReply = errorReply(overdue)

/** Responds and returns true if `call` is overdue. `outcomes` keeps a refused retry from hiding an unknown outcome. */
export function refuseOverdue(call: Call, outcomes?: UnknownOutcomes): boolean {
  const { inputWait } = call.connection
  // A request that has waited through a pause says nothing about its client's clock.
  if (inputWait === undefined || !(call.arrival?.hasWaited ? inputWait.isBehind : inputWait.needsTimestamp)) {
    return false
  }
  // Nobody waits for a one-way send, and a request without a body is a probe or is rejected anyway.
  const bornMs = call.oneway || call.body.length === 0 ? undefined : bindingOf(call.code)?.bornMs?.(call)
  if (bornMs === undefined || !inputWait.isOverdue(bornMs)) return false
  call.respond(outcomes === undefined || outcomes.isEmpty ? overdueReply : replyTo(call, outcomes))
  call.release?.()
  return true
}

/** `b` and `i` are the names in the short header. */
function replyTo({ fields }: Call, outcomes: UnknownOutcomes): Reply {
  const topic = fields.get('b') ?? fields.get('topic') ?? ''
  return errorReply(outcomes.errorFor(topic, fields.get('i') ?? fields.get('properties') ?? '', overdue))
}
