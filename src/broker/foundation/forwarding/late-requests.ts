/**
 * The one rule for late requests: a change whose caller may have given up must not undo what has happened since. An
 * operation declares when it `expires`, and a gateway stamps each request with its `Arrival`. The rule is applied
 * before every attempt, in each process on the way.
 */
import type { Clock } from '../../../lib/clock.ts'
import { isObject } from '../../../lib/guards.ts'
import type { RequestContext } from '../api/context.ts'
import type { Operation } from '../api/operation.ts'
import { brokerError } from '../common/errors.ts'

/** The process that is about to execute a call or pass it on. */
export interface Receiver {
  readonly clock: Clock
  /** See `Arrivals.term`. */
  readonly term: number
  readonly isLeader: boolean
}

const late = (reason: string): Error => brokerError('BROKER_EXPIRED', `${reason}, so it was not executed`)
const OVERDUE = late('the request was delayed until its caller may have given up')
const ABANDONED = late('the caller of the request has disconnected')
const DEPOSED = late('the request may have been sent before this node lost its leadership')

export function isPoll<T>(request: T): request is T & { readonly waitMs: number } {
  return isObject(request) && typeof request['waitMs'] === 'number'
}

/** Monotonic. Infinity if the call does not expire, or no gateway has stamped it. */
export function deadlineOf({ expires }: Operation, { arrival, isOneway }: RequestContext, request: unknown): number {
  // Nobody repeats a one-way send, so it duplicates nothing.
  const canExpire = expires === 'withTerm' || (expires === 'atDeadline' && isOneway !== true)
  if (!canExpire || arrival === undefined) return Infinity
  return arrival.deadlineMs + (isPoll(request) ? Math.max(0, request.waitMs) : 0)
}

/** `BROKER_EXPIRED` if the call must not be attempted. */
export function lateError(
  operation: Operation,
  context: RequestContext,
  request: unknown,
  receiver: Receiver,
): Error | undefined {
  if (operation.expires === 'withTerm') {
    if ((context.arrival?.term ?? Infinity) < receiver.term) return DEPOSED
    const isOneway = context.isOneway === true
    if (!isOneway && context.session.closed) return ABANDONED
    // The caller of a one-way change has moved on, but nothing can have overtaken it at the leader that it addressed.
    if (isOneway && receiver.isLeader && !context.session.isForwarded) return undefined
    if (isOneway && context.arrival?.hasWaited === true) return OVERDUE
  }
  const deadlineMs = deadlineOf(operation, context, request)
  return deadlineMs < Infinity && deadlineMs < receiver.clock.monotonicMs() ? OVERDUE : undefined
}
