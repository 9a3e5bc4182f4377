/**
 * The protocol-neutral interface of a broker. A gateway decodes a request, authenticates its sender, calls the API and
 * encodes the outcome. The broker authorizes, forwards to the leader where necessary, executes and audits.
 *
 * Error codes say what happened to a write:
 * - `BROKER_OUTCOME_UNKNOWN`: the outcome is unknown; it may or may not be stored.
 * - `BROKER_NOT_LEADER`, `BROKER_BUSY`, `BROKER_DISK_FULL`: it is not stored, and a retry may succeed.
 * - Other `BROKER_*` codes: the request was rejected.
 */
import { errorCode, toError } from '../../lib/errors.ts'
import type { RequestContext } from './context.ts'
import type { OperationName, RequestOf, ResultOf } from './operations.ts'

/** Called at most once, possibly before the operation returns. */
export type Callback<Result> = (...outcome: [error: Error] | [error: undefined, result: Result]) => void

export interface BrokerApi {
  /** Starts an operation of `operations.ts`. Every failure goes to `done`; only a failed assertion is thrown. */
  call<Name extends OperationName>(
    operation: Name,
    context: RequestContext,
    request: RequestOf<Name>,
    done: Callback<ResultOf<Name>>,
  ): void
}

/** `BrokerApi.call` as a promise, for code that is not on a hot path. */
export function callAsync<Name extends OperationName>(
  api: BrokerApi,
  operation: Name,
  context: RequestContext,
  request: RequestOf<Name>,
): Promise<ResultOf<Name>> {
  return new Promise((resolve, reject) => {
    api.call(operation, context, request, (...outcome) =>
      outcome[0] === undefined ? resolve(outcome[1]) : reject(outcome[0]),
    )
  })
}

/** Returned by a handler that calls `done` itself. */
export const DEFERRED: unique symbol = Symbol('deferred')

/** Implements an operation on this node, after authorization. It may throw or reject instead of passing an error to `done`. */
export type Handler<Name extends OperationName> = (
  request: RequestOf<Name>,
  context: RequestContext,
  done: Callback<ResultOf<Name>>,
) => ResultOf<Name> | Promise<ResultOf<Name>> | typeof DEFERRED

export type Handlers = { readonly [Name in OperationName]: Handler<Name> }

/** Passes a caught error to `done`. A failed assertion is rethrown, because it must stop the node. */
export function fail(done: (error: Error) => void, error: unknown): void {
  if (errorCode(error) === 'RMQ_ASSERTION') throw error
  done(toError(error))
}
