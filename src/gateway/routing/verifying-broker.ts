/** A `BrokerApi` for principals that are only claimed: it verifies their credentials against this node's users. */
import { type BrokerApi, fail } from '../../broker/foundation/api/broker-api.ts'
import type { Principal, RequestContext } from '../../broker/foundation/api/context.ts'
import type { Clock } from '../../lib/clock.ts'
import { errorCode } from '../../lib/errors.ts'

export interface VerifyingBrokerDeps {
  readonly broker: BrokerApi
  /** Returns the verified principal. Throws `BROKER_UNAUTHENTICATED`, which is counted and logged if `isFinal`. */
  readonly verify: (context: RequestContext, isFinal: boolean) => Principal
  readonly leadership: { readonly isServing: boolean }
  readonly clock: Clock
}

/** A user that was just created normally reaches a follower's tables within this time. */
const RECHECK_DELAY_MS = 300

export function verifyingBroker({ broker, verify, leadership, clock }: VerifyingBrokerDeps): BrokerApi {
  return {
    call(operation, context, request, done) {
      if (operation.isInternal === true || context.principal.isVouched === true) {
        return broker.call(operation, context, request, done)
      }
      const attempt = (isFinal: boolean): void => {
        let principal: Principal
        try {
          principal = verify(context, isFinal)
          const { isPassedOn, ticket, sender, namespace } = context.principal
          if (namespace !== undefined) principal = { namespace, ...principal }
          if (isPassedOn === true) principal = { isPassedOn, ticket, sender, ...principal }
        } catch (error) {
          if (isFinal || errorCode(error) !== 'BROKER_UNAUTHENTICATED') return fail(done, error)
          return void clock.after(RECHECK_DELAY_MS, () => attempt(true))
        }
        const { session, deadlineMs, protocolRequest, arrival, isOneway } = context
        broker.call(operation, { principal, session, deadlineMs, protocolRequest, arrival, isOneway }, request, done)
      }
      attempt(leadership.isServing)
    },
  }
}
