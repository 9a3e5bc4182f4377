/**
 * Keeps a late administrative change from undoing or destroying what has happened since its caller gave up.
 *
 * A ticket is a fencing token. It shows that the caller was still waiting when this node issued it, so the change may
 * take effect as of that moment. It is refused if
 * - a change with a later ticket has begun on a conflicting target (`targets.ts`). A change without a ticket draws one
 *   when it begins;
 * - the caller's timeout has passed since, on this node's monotonic clock;
 * - another node, process or term has issued it. Nothing about tickets therefore needs to be stored or replicated.
 *
 * `domain/tickets.ts` describes the exchange.
 */
import { ticketRefusal } from '../../../domain/tickets.ts'
import type { RequestContext, Ticket } from '../api/context.ts'
import type { Operation, Target } from '../api/operation.ts'
import type { Base } from '../base/base.ts'
import type { ClusterState } from '../cluster/cluster-state.ts'
import { brokerError } from '../common/errors.ts'
import { type Targets, targetsOf } from './targets.ts'

export interface TicketsDeps extends Base {
  readonly clusterState: ClusterState
}

export const TARGETS_MAX = 10_000

export class Tickets {
  readonly #deps: TicketsDeps
  /** By key, the highest number with which a change has begun. The least recently changed key is first. */
  readonly #latest = new Map<string, number>()
  /** Stands for every key that is not in `#latest`. */
  #forgotten = 0
  #issued = 0
  #issuer = { tenure: '', id: 0 }

  constructor(deps: TicketsDeps) {
    this.#deps = deps
  }

  /**
   * Call it in the turn in which the change begins. Returns the context for its handler.
   * @throws `BROKER_NEEDS_TICKET`
   */
  admit<Request>(operation: Operation<Request>, context: RequestContext, request: Request): RequestContext {
    const { principal, session, isOneway } = context
    const { ticket: text, ...withoutTicket } = principal
    const targets = targetsOf(operation, request, this.#deps.identity.clusterName)
    const conflicts = conflictsOf(targets)
    // The steps of a change share its ticket.
    let { ticket } = context
    if (text !== undefined) ticket = this.#redeem(text, operation, context, conflicts)
    ticket?.check(conflicts)
    this.#record(targets.changed, ticket?.number ?? ++this.#issued)
    // A step that another group executes must not present this node's ticket there.
    return ticket === undefined ? context : { ...context, principal: withoutTicket, session, isOneway, ticket }
  }

  #redeem(text: string, { name }: Operation, { session }: RequestContext, ownConflicts: readonly string[]): Ticket {
    const { clock, state, log } = this.#deps
    const [timeoutMs = 0, issuer, number = 0, issuedMs = 0, logEnd = 0] = text.split(':', 5).map(Number)
    const refusal = (reason: string): Error => {
      if (issuer !== undefined) log.info({ client: session.remoteAddress, operation: name, reason }, 'change refused')
      const next = [timeoutMs, this.#issuerId(), ++this.#issued, Math.floor(clock.monotonicMs()), state.log.end.offset]
      const message = `this attempt of ${name} was not executed, because ${reason}; repeat it if it is still wanted`
      return brokerError('BROKER_NEEDS_TICKET', ticketRefusal(next.join(':'), message))
    }
    const check = (conflicts = ownConflicts): void => {
      if (issuer !== this.#issuerId() || !(number <= this.#issued)) throw refusal('it has no ticket of this leader')
      const changed = conflicts.find((key) => (this.#latest.get(key) ?? this.#forgotten) > number)
      if (changed !== undefined) throw refusal(`a later request has changed ${changed}`)
    }
    check()
    if (!(clock.monotonicMs() - issuedMs <= timeoutMs)) throw refusal(`it arrived after its timeout of ${timeoutMs} ms`)
    return { number, logEnd, check }
  }

  /** Changes whenever another node may have executed changes: after an election, or a move of the metadata. */
  #issuerId(): number {
    const { leadership, clusterState, random } = this.#deps
    const tenure = `${leadership.term} ${clusterState.position?.epoch}`
    if (tenure !== this.#issuer.tenure) this.#issuer = { tenure, id: random.integer(1, 2 ** 48) }
    return this.#issuer.id
  }

  #record(targets: readonly Target[], number: number): void {
    for (const key of targets.flatMap((target) => [keyOf(target), ...containersOf(target).map(partsKeyOf)])) {
      const latest = Math.max(number, this.#latest.get(key) ?? this.#forgotten)
      this.#latest.delete(key)
      this.#latest.set(key, latest)
    }
    for (const [key, latest] of this.#latest) {
      if (this.#latest.size <= TARGETS_MAX) break
      this.#latest.delete(key)
      this.#forgotten = Math.max(this.#forgotten, latest)
    }
  }
}

const keyOf = (target: Target): string => target.toReversed().join(' in ')
/** Stands for all the targets within `target`. */
const partsKeyOf = (target: Target): string => `a part of ${keyOf(target)}`
const containersOf = (target: Target): Target[] => target.slice(1).map((_, at) => target.slice(0, at + 1))

/** The keys under which the changes that conflict with this one are recorded. */
const conflictsOf = ({ changed, needed }: Targets): string[] => [
  ...changed.flatMap((target) => [...containersOf(target).map(keyOf), keyOf(target), partsKeyOf(target)]),
  ...needed.map(keyOf),
]
