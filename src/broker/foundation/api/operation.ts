/**
 * How a feature declares an operation: its request and result, the node that executes it, the permissions that it
 * requires and what it writes to the audit log. Gateways map their requests to these operations.
 *
 * Access is denied by default. Some operations that RocketMQ allows every user, such as listing all topics, require a
 * permission here.
 */
import type { Contract, RequestOf, ResultOf, Signature } from '../../../domain/contracts/contract.ts'
import { assert } from '../../../lib/assert.ts'
import { boundsCheck } from '../../../lib/bounds.ts'
import { errorCode, toError } from '../../../lib/errors.ts'
import { describe, invalidField } from '../../../lib/guards.ts'
import { brokerError } from '../common/errors.ts'
import type { Condition } from '../common/scopes.ts'
import type { RequestContext } from './context.ts'
import type { Permission } from './permissions.ts'

/**
 * When a change is refused as late, because its caller may have given up and repeated it elsewhere.
 *
 * - `never`: it cannot undo anything, or its handler recognizes an outdated request.
 * - `atDeadline`: once the caller's deadline has passed. Executing it then would duplicate a message or withhold one.
 * - `withTerm`: also once the caller has disconnected, or the node that it addressed has been deposed. Executing it
 *   then could overwrite or destroy what has happened since.
 */
export type Expiry = 'never' | 'atDeadline' | 'withTerm'

export interface OperationPolicy {
  /**
   * `leader`: other nodes forward it. `replica`: any node serves it from its copy of the log, and forwards it only
   * during recovery or while it is stale.
   * `node`: it concerns the node that receives it. `session`: likewise, and that node informs the leader.
   * `cluster`: the leader of the metadata group executes it, and responds once the reachable groups have its changes.
   */
  readonly runsOn: 'leader' | 'cluster' | 'replica' | 'node' | 'session'
  /** Undefined for a `query`. */
  readonly expires?: Expiry | undefined
  /** Executing it twice has a second effect, so it is never retried once it may have reached a leader. */
  readonly isUnsafeToRetry?: true | undefined
  /**
   * It commits, rolls back or recalls a message, so a failure after an attempt that may have taken effect is an unknown
   * outcome.
   */
  readonly settlesMessage?: true | undefined
  /**
   * It stores messages. If one attempt has an unknown outcome, the rejection of a retry is therefore reported as
   * unknown too.
   */
  readonly storesMessages?: true | undefined
  /** The calls of one session keep their order when they are retried. */
  readonly isOrdered?: true | undefined
  /** Its request has a `sendId`, which makes it safe to retry after all (`message/send-id.ts`). */
  readonly takesSendId?: true | undefined
  /**
   * For a call between groups: which group must flush its log, because the other group relies on that state and a power
   * loss must not undo it (`FlushBarrier`). The group of the `caller` flushes before the request, and the group of the
   * `handler` before the response. The node that flushes must be a leader.
   */
  readonly flushes?: 'caller' | 'handler' | 'both'
  /** Clients may call it by name, with a JSON request and result (`raftmq call`). A contract sets this. */
  readonly isPublic?: true | undefined
  /** Only an administrator may call it under ACL 1.0, whatever its `permissions`. */
  readonly needsAdminAccount?: true | undefined
  /**
   * The handler calls audited operations. The audited operations of one caller take turns, so this operation must not
   * hold the caller's turn: the operations that it calls would wait for that turn forever.
   */
  readonly callsAuditedOperations?: true | undefined
  /** For an operation that the previous release lacks, from `LEVEL_OF`: it is refused below that level. */
  readonly featureLevel?: number
  /**
   * The optional request fields that the previous release does not know and must not ignore, such as a condition. A
   * node of that release refuses a forwarded call that uses one of these fields (`call-codec.ts`).
   */
  readonly addedFields?: readonly string[]
  /** A gateway calls it for itself, so it has no user. Only nodes can reach it, and no client request may map to it. */
  readonly isInternal?: true | undefined
  /**
   * The nodes that may serve it from stale state. `readOnlyLeader`: a leader that cannot become ready because disks are
   * full. `isolatedSlave`: such a leader, and also a slave whose master is unreachable.
   */
  readonly staleReads?: 'readOnlyLeader' | 'isolatedSlave'
}

/** What a change concerns, from the whole to the part, such as a group, a topic and a queue. */
export type Target = readonly string[]

export interface OperationSpec<Request, Result> extends OperationPolicy, Signature<Request, Result> {
  /**
   * All of them are required. An empty list requires `All` on the cluster, unless `anyUser` or `checkedByHandler` is
   * set. Operations on a stored message also check its topic (`Authorizer.checkMessage`).
   */
  permissions(this: void, request: NoInfer<Request>, clusterName: string): readonly Permission[]
  /**
   * The stored records in a result, which are authorized one by one if the request's `topic` holds the messages of
   * others.
   */
  records?(this: void, result: NoInfer<Result>): readonly Buffer[]
  /** Why any authenticated user may make a request that lists no permission. Such a request must create no state. */
  readonly anyUser?: string
  /** What the handler requires of a request that lists no permission. */
  readonly checkedByHandler?: string
  /**
   * The audit log entry; undefined if the request changes nothing. It must omit secrets, also those of an invalid
   * request.
   */
  audit?(this: void, request: NoInfer<Request>): readonly [message: string, details?: object] | undefined
  /** What an audited change concerns, unless its permissions and fields say so (`tickets/targets.ts`). */
  targets?(this: void, request: NoInfer<Request>): readonly Target[]
  /** For a send whose client has a timeout: the wall-clock time at which it was made. See `net/input-wait.ts`. */
  bornMs?(this: void, request: NoInfer<Request>): number | undefined
  /**
   * For a send whose client reports only the outcome of its last attempt: the topic and encoded properties, by which
   * the broker recognizes the attempts of one message (`RefusalOf`).
   */
  messageOf?(this: void, request: NoInfer<Request>): readonly [topic: string, properties: string]
  /** The request of a retry, `elapsedMs` after the first attempt. By default it is the same. */
  repeated?(this: void, request: NoInfer<Request>, elapsedMs: number): NoInfer<Request>
}

export interface Operation<Request = unknown, Result = unknown>
  extends OperationSpec<Request, Result>,
    Contract<Request, Result> {
  /** `BROKER_INVALID_PARAMETER` if a field of the request is longer than its guard allows. */
  boundsError(this: void, request: unknown): Error | undefined
}

export type OperationTable = Readonly<Record<string, Operation>>
export type { RequestOf, ResultOf }

/** An entry of `defineOperations` that changes something. */
export const operation = <Request, Result>(
  spec: OperationSpec<Request, Result> & { readonly expires: Expiry },
): OperationSpec<Request, Result> => spec

/** An entry of `defineOperations` that only reads, and can therefore be executed however late it is. */
export const query = <Request, Result>(
  spec: Omit<OperationSpec<Request, Result>, 'expires'>,
): OperationSpec<Request, Result> => spec

/** Names each operation after its key. */
export function defineOperations<Specs extends Readonly<Record<string, OperationSpec<unknown, unknown>>>>(
  specs: Specs,
): { readonly [Name in keyof Specs]: Operation<RequestOf<Specs[Name]>, ResultOf<Specs[Name]>> }
export function defineOperations(specs: Readonly<Record<string, OperationSpec<unknown, unknown>>>): OperationTable {
  return Object.fromEntries(Object.entries(specs).map(([name, spec]) => [name, operationOf(name, spec)]))
}

export function operationOf<Request, Result>(
  name: string,
  spec: OperationSpec<Request, Result>,
): Operation<Request, Result> {
  assert(!('name' in spec) || spec.name === name, '% is declared with the contract of another operation', name)
  const check = boundsCheck(describe(spec.request))
  function boundsError(request: unknown): Error | undefined {
    const excess = check?.(request)
    if (excess === undefined) return undefined
    const { path, length, unit, max } = excess
    return brokerError('BROKER_INVALID_PARAMETER', `${path.slice(1)} has ${length} ${unit}; the maximum is ${max}`)
  }
  return { name, boundsError, ...spec }
}

/** The error for a request that has failed the guard of its operation. */
export function invalidRequest({ name, boundsError, request: guard }: Operation, request: unknown): Error {
  const field = invalidField(guard, request)
  const problem = field === undefined ? 'has the wrong shape' : `lacks a valid ${field}`
  return boundsError(request) ?? brokerError('BROKER_INVALID_PARAMETER', `the request of ${name} ${problem}`)
}

/**
 * Turns `BROKER_NOT_LEADER` into an unknown outcome for a `settlesMessage` operation that has reached a leader, because
 * that leader may have proposed it before it stepped down.
 */
export function afterDelivery({ settlesMessage }: OperationPolicy, error: Error): Error {
  if (settlesMessage !== true || errorCode(error) !== 'BROKER_NOT_LEADER') return error
  return brokerError('BROKER_OUTCOME_UNKNOWN', error.message)
}

/** Called at most once, possibly before the operation returns. */
export type Callback<Result> = (...outcome: CallOutcome<Result>) => void
export type CallOutcome<Result> = [error: Error] | [error: undefined, result: Result]

/** Returned by a handler that calls `done` itself. */
export const DEFERRED: unique symbol = Symbol('deferred')

/**
 * Implements an operation on this node, after authorization. It may throw or reject instead of passing an error to
 * `done`.
 */
export type Handler<Request, Result> = (
  request: Request,
  context: RequestContext,
  done: Callback<Result>,
) => Result | Promise<Result> | typeof DEFERRED

/** Calls `handler` and passes its outcome to `done`, in whichever way it delivers that. */
export function invoke<Request, Result>(
  handler: Handler<Request, Result>,
  request: Request,
  context: RequestContext,
  done: Callback<Result>,
): void {
  let result: ReturnType<typeof handler>
  try {
    result = handler(request, context, done)
  } catch (error) {
    return fail(done, error)
  }
  if (result === DEFERRED) return
  if (result instanceof Promise) {
    result.then(
      (value) => done(undefined, value),
      (error: unknown) => fail(done, error),
    )
  } else done(undefined, result)
}

/** Passes a caught error to `done`. A failed assertion is rethrown, because it must stop the node. */
export function fail(done: (error: Error) => void, error: unknown): void {
  if (errorCode(error) === 'RMQ_ASSERTION') throw error
  done(toError(error))
}

/**
 * Replaces the handler of another feature's operation. It runs after authorization, and `next` is the handler that it
 * replaces.
 */
export interface Interceptor {
  readonly name: string
  readonly wrap: (next: never) => (request: never, context: never, done: never) => unknown
}

export const intercept = <Request, Result>(
  { name }: Operation<Request, Result>,
  wrap: (next: Handler<Request, Result>) => Handler<NoInfer<Request>, NoInfer<Result>>,
): Interceptor => ({ name, wrap })

/** Bypasses the interceptors unless `condition` holds. */
export const onlyWhile = (condition: Condition, interceptors: readonly Interceptor[]): Interceptor[] =>
  interceptors.map(({ name, wrap }) => ({
    name,
    wrap(next: ReturnType<Interceptor['wrap']>) {
      // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- `intercept` has checked the types of both handlers
      const wrapped = wrap(next as never)
      return (request, context, done) => (condition() ? wrapped : next)(request, context, done)
    },
  }))

export type Handlers<Table extends OperationTable> = {
  readonly [Name in keyof Table]: Handler<RequestOf<Table[Name]>, ResultOf<Table[Name]>>
}

export interface LeadershipState {
  readonly isReady: boolean
  /** A slave whose master is unreachable. */
  readonly isAlone: boolean
  /** A leader that cannot become ready because disks are full. */
  readonly isReadOnly: boolean
  /** A follower that has fallen behind its group. */
  readonly isStale?: boolean
}

export const needsLeader = (runsOn: OperationPolicy['runsOn'] | undefined): boolean =>
  runsOn === 'leader' || runsOn === 'cluster'

/** Decides how a node that has finished recovery handles an operation. */
export function dispositionOf(
  { runsOn, staleReads }: OperationPolicy,
  leadership: LeadershipState,
): 'execute' | 'forward' | 'diskFull' {
  if (leadership.isReady) return 'execute'
  if (!needsLeader(runsOn)) return runsOn === 'replica' && leadership.isStale === true ? 'forward' : 'execute'
  if (leadership.isAlone && staleReads === 'isolatedSlave') return 'execute'
  if (!leadership.isReadOnly) return 'forward'
  return staleReads === undefined ? 'diskFull' : 'execute'
}

export function isForwardedDuringRecovery({ runsOn }: OperationPolicy): boolean {
  return needsLeader(runsOn) || runsOn === 'replica'
}

/** Whether a call has no purpose once its client has disconnected. */
export function needsClient(
  { isUnsafeToRetry, storesMessages, expires }: OperationPolicy,
  { isOneway }: RequestContext,
): boolean {
  return (isUnsafeToRetry ?? storesMessages ?? expires === 'withTerm') && isOneway !== true
}

/** Refuses what the group's feature level does not allow yet. */
export interface LevelGate {
  /** `BROKER_UNSUPPORTED`, naming `what`, if the group has not reached `level`. */
  refusal(level: number, what: string): Error | undefined
}
