/** The `BrokerApi` that checks bounds, authorizes, executes and audits an operation on this node. */
import { MINIMUM_LEVEL } from '../../../domain/feature-levels.ts'
import { assert, present } from '../../../lib/assert.ts'
import { type BrokerApi, fail, promised } from '../api/broker-api.ts'
import type { RequestContext } from '../api/context.ts'
import { wired } from '../api/feature.ts'
import { type Callback, DEFERRED, type Handler, invoke, type LevelGate, type Operation } from '../api/operation.ts'
import type { Auditor } from '../audit/auditor.ts'
import type { Authorizer } from '../auth/authorizer.ts'
import type { Cluster } from '../cluster/cluster.ts'
import { brokerError } from '../common/errors.ts'
import type { Clock } from '../../../lib/clock.ts'
import { AdminTurns } from '../limits/admin-turns.ts'
import { ownerOf } from '../limits/owner.ts'
import type { Namespaces } from '../metadata/namespaces.ts'
import type { BrokerStats } from '../stats/broker-stats.ts'
import type { Tickets } from '../tickets/tickets.ts'
import type { FlushBarrier } from '../cluster/flush-barrier.ts'

export interface LocalBrokerDeps {
  /** `operations` and `handlers` are keyed by the name of the operation. */
  readonly operations: ReadonlyMap<string, Operation>
  readonly handlers: Readonly<Record<string, Handler<unknown, unknown>>>
  readonly featureLevel: LevelGate
  readonly authorizer: Authorizer
  readonly namespaces: Namespaces
  readonly cluster: Cluster
  readonly flushBarrier: FlushBarrier
  readonly stats: BrokerStats
  readonly auditor: Auditor
  readonly tickets: Tickets
  readonly clock: Clock
}

/** Does not forward: the caller checks `dispositionOf` first, as `Forwarder` does. */
export class LocalBroker implements BrokerApi {
  readonly #deps: LocalBrokerDeps
  readonly #implementations = new Map<string, { readonly handler: unknown; readonly level: number }>()
  readonly #adminTurns: AdminTurns

  constructor(deps: LocalBrokerDeps) {
    this.#deps = deps
    this.#adminTurns = new AdminTurns(deps.clock)
    for (const [name, operation] of deps.operations) {
      const handler = deps.flushBarrier.guardHandler(operation, present(deps.handlers[name], `the handler of ${name}`))
      this.#implementations.set(name, { handler, level: operation.featureLevel ?? MINIMUM_LEVEL })
    }
  }

  call<Request, Result>(
    operation: Operation<Request, Result>,
    context: RequestContext,
    request: Request,
    callback: Callback<Result>,
  ): void {
    const { authorizer, cluster, featureLevel, stats } = this.#deps
    const done: typeof callback = (...outcome) => {
      if (outcome[0] !== undefined) stats.rejected(outcome[0])
      callback(...outcome)
    }
    const found = this.#implementations.get(operation.name)
    if (found === undefined) {
      return done(brokerError('BROKER_UNSUPPORTED', `this node has no operation ${operation.name}`))
    }
    const refusal = operation.boundsError(request) ?? featureLevel.refusal(found.level, operation.name)
    if (refusal !== undefined) return done(refusal)
    const { namespace } = context.principal
    let handler: Handler<Request, Result> = wired(found.handler)
    if (namespace !== undefined && operation.audit === undefined) handler = this.#within(namespace, operation, handler)
    let identified: RequestContext
    try {
      authorizer.check(operation, context, request)
      // The step of a change that has a ticket is identified already.
      identified = context.ticket === undefined ? authorizer.identify(context) : context
    } catch (error) {
      return fail(done, error)
    }
    const container = authorizer.containerOf(operation, request)
    if (container !== undefined) {
      return this.#execute(operation, handler, identified, request, (...outcome) => {
        try {
          if (outcome[0] === undefined) authorizer.checkResult(operation, context, container, outcome[1])
        } catch (error) {
          return fail(done, error)
        }
        done(...outcome)
      })
    }
    if (operation.runsOn !== 'cluster') return this.#execute(operation, handler, identified, request, done)
    const execute = (): Promise<Result> =>
      promised((settle) => this.#execute(operation, handler, identified, request, settle))
    cluster.run(operation, identified, request, execute).then(
      (value) => done(undefined, value),
      (error: unknown) => fail(done, error),
    )
  }

  /** Restricts `handler` to the topics and groups that the clients of `namespace` may use. */
  #within<Request, Result>(
    namespace: string,
    operation: Operation<Request, Result>,
    handler: Handler<Request, Result>,
  ): Handler<Request, Result> {
    const { namespaces } = this.#deps
    return (request, context, done) => {
      const proceed = (): void =>
        invoke(handler, request, context, (...outcome) => {
          try {
            if (outcome[0] === undefined) namespaces.checkResult(namespace, operation, request, outcome[1])
          } catch (error) {
            return fail(done, error)
          }
          done(...outcome)
        })
      const claiming = namespaces.admit(namespace, operation.permissions(request, namespaces.clusterName))
      if (claiming === undefined) proceed()
      else claiming.then(proceed, (error: unknown) => fail(done, error))
      return DEFERRED
    }
  }

  #execute<Request, Result>(
    operation: Operation<Request, Result>,
    handler: Handler<Request, Result>,
    context: RequestContext,
    request: Request,
    done: Callback<Result>,
  ): void {
    const { auditor, tickets } = this.#deps
    if (operation.audit === undefined) return invoke(handler, request, context, done)
    const audited = (): Promise<Result> => {
      const isChange = operation.audit?.(request) !== undefined
      const admitted = isChange ? tickets.admit(operation, context, request) : context
      return auditor.run(operation, admitted, request, () => {
        const result = handler(request, admitted, () => {})
        assert(result !== DEFERRED, 'the handler of an audited operation must return its result')
        return result
      })
    }
    const inTurn =
      operation.callsAuditedOperations === true
        ? audited
        : () => this.#adminTurns.run(ownerOf(context), request, audited)
    invoke(inTurn, request, context, done)
  }
}
