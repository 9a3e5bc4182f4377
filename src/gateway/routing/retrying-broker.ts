/**
 * Holds calls through an election and repeats them at the new leader.
 *
 * - A call with an unknown outcome is repeated only if that is harmless. Sends get a send id for this (`message/send-id.ts`).
 * - Retries never reorder a session's sends. While one is held, later ones queue behind it, and it is given up if a later one
 *   that was already in flight succeeds.
 */
import { randomUUID } from 'node:crypto'
import type { BrokerApi, Callback } from '../../broker/api/broker-api.ts'
import type { ClientSession, RequestContext } from '../../broker/api/context.ts'
import { type OperationName, operations, type RequestOf, type ResultOf } from '../../broker/api/operations.ts'
import { brokerError } from '../../broker/common/errors.ts'
import type { Clock, Timer } from '../../lib/clock.ts'
import { errorCode } from '../../lib/errors.ts'
import { isObject } from '../../lib/guards.ts'
import { SendSequence } from '../../message/send-id.ts'

export interface RetryingBrokerDeps {
  readonly broker: BrokerApi
  /** How long a call without a deadline is held, in addition to its poll time. */
  readonly holdMs: number
  readonly clock: Clock
}

interface PendingCall {
  readonly order: number
  readonly session: ClientSession
  readonly deadlineMs: number
  readonly isSend: boolean
  /** It has no purpose once the client has disconnected, or the client has repeated it elsewhere. */
  readonly needsClient: boolean
  /** The last failure, or the first that left the outcome unknown. */
  failure: Error
  attempt(): void
  fail(error: Error): void
}

const RETRY_MS = 50
const HELD_MAX = 65_536
const QUEUED = brokerError('BROKER_NOT_LEADER', 'no leader accepted the request before the deadline')

export function isPoll<T>(request: T): request is T & { readonly waitMs: number } {
  return isObject(request) && typeof request['waitMs'] === 'number'
}

const isUnknown = (error: Error): boolean => errorCode(error) === 'BROKER_OUTCOME_UNKNOWN'

const isNotStored = (error: Error): boolean => ['BROKER_BUSY', 'BROKER_DISK_FULL'].includes(errorCode(error) ?? '')

export class RetryingBroker implements BrokerApi {
  readonly #deps: RetryingBrokerDeps
  readonly #sequence = new SendSequence(randomUUID())
  /** The `order` of each session's latest successful send. */
  readonly #lastStored = new WeakMap<ClientSession, number>()
  #held: PendingCall[] = []
  #hasHeldSends = false
  #sendsInFlight = 0
  #nextOrder = 0
  #timer: Timer | undefined
  #isClosed = false

  constructor(deps: RetryingBrokerDeps) {
    this.#deps = deps
  }

  get heldCount(): number {
    return this.#held.length
  }

  call<Name extends OperationName>(
    operation: Name,
    { principal, session, protocolRequest, deadlineMs: givenMs }: RequestContext,
    request: RequestOf<Name>,
    callback: Callback<ResultOf<Name>>,
  ): void {
    const { broker, holdMs, clock } = this.#deps
    const isSend = operation === 'send' || operation === 'sendMany'
    const hasSendId = operation === 'send' && 'sendId' in request && request.sendId !== undefined
    const sequence = operation === 'send' && !hasSendId ? this.#sequence.begin() : undefined
    const isUnsafe = operations[operation].isUnsafeToRetry === true
    // The client would repeat a poll as well. Messages that a lost pop took are redelivered.
    const isRepeatable = !isUnsafe || hasSendId || sequence !== undefined || isPoll(request)
    const pollEndMs = clock.monotonicMs() + (isPoll(request) ? Math.max(0, request.waitMs) : 0)
    const context = { principal, session, protocolRequest, deadlineMs: givenMs ?? pollEndMs + holdMs }
    const done: typeof callback = (...outcome) => {
      if (sequence !== undefined) this.#sequence.end(sequence)
      callback(...outcome)
    }
    const settle: typeof callback = (...outcome) => {
      const [error] = outcome
      if (isSend) this.#sendsInFlight--
      if (error === undefined) {
        if (isSend) this.#lastStored.set(session, Math.max(pending.order, this.#lastStored.get(session) ?? 0))
        return done(...outcome)
      }
      // No later failure shows that the earlier attempt had no effect.
      if (!isUnknown(pending.failure) || isPoll(request)) pending.failure = error
      if (errorCode(error) === 'BROKER_NOT_LEADER' || (isRepeatable && isUnknown(error))) this.#hold(pending)
      else done(isSend || isNotStored(error) ? pending.failure : error)
    }
    const pending: PendingCall = {
      order: this.#nextOrder++,
      session,
      deadlineMs: context.deadlineMs,
      isSend,
      needsClient: isUnsafe || isPoll(request),
      failure: QUEUED,
      attempt: () => {
        let current = request
        if (sequence !== undefined) current = { ...request, sendId: this.#sequence.idOf(sequence) }
        else if (isPoll(request) && pending.failure !== QUEUED)
          current = { ...request, waitMs: Math.max(0, Math.round(pollEndMs - clock.monotonicMs())) }
        if (isSend) this.#sendsInFlight++
        broker.call(operation, context, current, settle)
      },
      fail: done,
    }
    this.#start(pending)
  }

  /** Repeats the held calls now. */
  retry(): void {
    this.#timer?.cancel()
    this.#timer = undefined
    const held = this.#held.sort((a, b) => a.order - b.order)
    this.#held = []
    // The sends in flight may fail too, and may belong before or between the held ones.
    this.#hasHeldSends = this.#sendsInFlight > 0 && held.some(({ isSend }) => isSend)
    const nowMs = this.#deps.clock.monotonicMs()
    for (const pending of held) {
      const { session, order } = pending
      const isOvertaken = pending.isSend && order < (this.#lastStored.get(session) ?? 0)
      const isAbandoned = pending.needsClient && session.closed
      if (nowMs >= pending.deadlineMs || isOvertaken || isAbandoned) pending.fail(pending.failure)
      else this.#start(pending)
    }
    this.#hasHeldSends = this.#held.some(({ isSend }) => isSend)
  }

  close(): void {
    this.#isClosed = true
    this.#timer?.cancel()
    for (const pending of this.#held.splice(0)) pending.fail(pending.failure)
  }

  #start(pending: PendingCall): void {
    if (pending.isSend && this.#hasHeldSends) this.#hold(pending)
    else pending.attempt()
  }

  #hold(pending: PendingCall): void {
    if (this.#isClosed || this.#held.length >= HELD_MAX) return pending.fail(pending.failure)
    this.#held.push(pending)
    this.#hasHeldSends ||= pending.isSend
    this.#timer ??= this.#deps.clock.after(RETRY_MS, () => this.retry())
  }
}
