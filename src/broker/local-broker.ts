/** Assembles the handlers of all features into a `BrokerApi` that checks bounds, authorizes, executes and audits on this node. */
import { assert } from '../lib/assert.ts'
import type { Log } from '../lib/log.ts'
import { type AccessAdminDeps, accessAdminHandlers } from './admin/access.ts'
import type { Backups } from './admin/backups.ts'
import { type ClientAdminDeps, clientAdminHandlers } from './admin/clients.ts'
import { type GroupAdminDeps, groupAdminHandlers } from './admin/groups.ts'
import { type MessageAdminDeps, messageAdminHandlers } from './admin/messages.ts'
import { type NodeAdminDeps, nodeAdminHandlers } from './admin/node.ts'
import { type OffsetAdminDeps, offsetAdminHandlers } from './admin/offsets.ts'
import { type PendingMessagesDeps, pendingMessageHandlers } from './admin/pending-messages.ts'
import { type ScriptFilterAdminDeps, scriptFilterAdminHandlers } from './admin/script-filters.ts'
import { type TopicAdminDeps, topicAdminHandlers } from './admin/topics.ts'
import { type UsageAdminDeps, usageAdminHandlers } from './admin/usage.ts'
import { type Handlers, type BrokerApi, type Callback, type Handler, fail, DEFERRED } from './api/broker-api.ts'
import type { RequestContext } from './api/context.ts'
import { type OperationName, type RequestOf, type ResultOf, boundsError, operations } from './api/operations.ts'
import type { Authorizer } from './auth/authorizer.ts'
import { type AssignmentDeps, assignmentHandlers } from './consume/assignment.ts'
import { type QueueLockDeps, queueLockHandlers } from './consume/locks.ts'
import { type OffsetHandlersDeps, offsetHandlers } from './consume/offsets.ts'
import { type PullDeps, pullHandlers } from './consume/pull.ts'
import { AdminTurns } from './limits/admin-turns.ts'
import { ownerOf } from './limits/owner.ts'
import type { MqttHandlers } from './mqtt/mqtt-services.ts'
import { type DestinationHandlersDeps, destinationHandlers } from './jms/handlers.ts'
import { type AckDeps, ackHandlers } from './pop/ack.ts'
import { type PopHandlersDeps, popHandlers } from './pop/handlers.ts'
import { type RecallDeps, recallHandlers } from './produce/recall.ts'
import { type ReplyDeps, replyHandlers } from './produce/reply.ts'
import { type SendBackDeps, sendBackHandlers } from './produce/send-back.ts'
import { sendManyHandlers } from './produce/send-many.ts'
import { type SendDeps, sendHandlers } from './produce/send.ts'
import { type QuotaHandlersDeps, quotaHandlers } from './quotas/handlers.ts'
import { type SessionHandlersDeps, sessionHandlers } from './sessions/handlers.ts'
import type { BrokerStats } from './stats/broker-stats.ts'
import { type TransactionHandlersDeps, transactionHandlers } from './transaction/handlers.ts'

/** The dependencies of all handlers. */
export type LocalBrokerDeps = Parameters<typeof handlersOf>[0] & {
  readonly log: Log
  readonly stats: Pick<BrokerStats, 'rejected'>
}

function handlersOf(
  deps: SendDeps &
    ReplyDeps &
    RecallDeps &
    TransactionHandlersDeps &
    PullDeps &
    SendBackDeps &
    OffsetHandlersDeps &
    QueueLockDeps &
    AssignmentDeps &
    PopHandlersDeps &
    AckDeps &
    DestinationHandlersDeps &
    SessionHandlersDeps &
    ClientAdminDeps &
    TopicAdminDeps &
    GroupAdminDeps &
    ScriptFilterAdminDeps &
    QuotaHandlersDeps &
    OffsetAdminDeps &
    MessageAdminDeps &
    PendingMessagesDeps &
    AccessAdminDeps &
    UsageAdminDeps &
    NodeAdminDeps & { readonly backups: Pick<Backups, 'handlers'>; readonly mqtt: { readonly handlers: MqttHandlers } },
  broker: BrokerApi,
): Handlers {
  return {
    ...sendHandlers(deps),
    ...sendManyHandlers(deps),
    ...replyHandlers(deps),
    ...recallHandlers(deps),
    ...transactionHandlers(deps),
    ...pullHandlers(deps),
    ...sendBackHandlers(deps),
    ...offsetHandlers(deps),
    ...queueLockHandlers(deps),
    ...assignmentHandlers(deps),
    ...popHandlers(deps),
    ...ackHandlers(deps),
    ...destinationHandlers(deps),
    ...sessionHandlers(deps),
    ...clientAdminHandlers(deps),
    ...topicAdminHandlers(deps),
    ...groupAdminHandlers(deps),
    ...scriptFilterAdminHandlers(deps),
    ...quotaHandlers(deps),
    ...offsetAdminHandlers(deps),
    ...messageAdminHandlers(deps),
    ...pendingMessageHandlers(deps),
    ...accessAdminHandlers(deps),
    ...nodeAdminHandlers(deps),
    ...usageAdminHandlers(deps, broker),
    ...deps.backups.handlers,
    ...deps.mqtt.handlers,
  }
}

/** `deleteRows` calls other operations, which would wait for the turn that it holds. */
const takesTurns = (name: OperationName): boolean => operations[name].audit !== undefined && name !== 'deleteRows'

/** Does not forward: the caller checks `dispositionOf` first, as `ForwardingBroker` does. */
export class LocalBroker implements BrokerApi {
  readonly #handlers: Handlers
  readonly #authorizer: Authorizer
  readonly #log: Log
  readonly #adminTurns = new AdminTurns()
  readonly #stats: Pick<BrokerStats, 'rejected'>

  constructor(deps: LocalBrokerDeps) {
    this.#handlers = handlersOf(deps, this)
    this.#authorizer = deps.authorizer
    this.#log = deps.log
    this.#stats = deps.stats
  }

  call<Name extends OperationName>(
    operation: Name,
    context: RequestContext,
    request: RequestOf<Name>,
    callback: Callback<ResultOf<Name>>,
  ): void {
    const counted: typeof callback = (...outcome) => {
      if (outcome[0] !== undefined) this.#stats.rejected(outcome[0])
      callback(...outcome)
    }
    const done =
      operations[operation].audit === undefined ? counted : this.#audited(operation, context, request, counted)
    const oversized = boundsError(operation, request)
    if (oversized !== undefined) return done(oversized)
    let result: ReturnType<Handler<Name>>
    try {
      this.#authorizer.check(operation, context, request)
      const identified = this.#authorizer.identify(context)
      result = takesTurns(operation)
        ? this.#inTurn(operation, identified, request)
        : this.#handlers[operation](request, identified, done)
    } catch (error) {
      return fail(done, error)
    }
    if (result === DEFERRED) return
    if (result instanceof Promise)
      result.then(
        (value) => done(undefined, value),
        (error: unknown) => fail(done, error),
      )
    else done(undefined, result)
  }

  #inTurn<Name extends OperationName>(
    operation: Name,
    context: RequestContext,
    request: RequestOf<Name>,
  ): Promise<ResultOf<Name>> {
    return this.#adminTurns.run(ownerOf(context), () => {
      const result = this.#handlers[operation](request, context, () => {})
      assert(result !== DEFERRED, 'the handler of % must return its result', operation)
      return result
    })
  }

  #audited<Name extends OperationName>(
    operation: Name,
    { session, principal }: RequestContext,
    request: RequestOf<Name>,
    done: Callback<ResultOf<Name>>,
  ): Callback<ResultOf<Name>> {
    return (...outcome) => {
      const entry = outcome[0] === undefined ? operations[operation].audit?.(request) : undefined
      const user = principal.username === '' ? undefined : principal.username
      if (entry !== undefined) this.#log.info({ client: session.remoteAddress, user, ...entry[1] }, entry[0])
      done(...outcome)
    }
  }
}
