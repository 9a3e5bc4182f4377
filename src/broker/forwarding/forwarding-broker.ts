/**
 * The `BrokerApi` that gateways use: any node serves any operation. It executes an operation on this node or forwards the
 * operation, request and principal to the leader, which authorizes and executes it. A request is forwarded at most once.
 */
import { pack } from 'msgpackr'
import { unpackBounded } from '../../lib/bounded-msgpack.ts'
import { Lease } from '../../lib/buffer-pool.ts'
import type { Clock } from '../../lib/clock.ts'
import { errorCode } from '../../lib/errors.ts'
import { shape, maybe, isString, between, isNumber, type Guarded, type Guard, isObject } from '../../lib/guards.ts'
import type { BrokerApi, Callback } from '../api/broker-api.ts'
import { Principal, ProtocolRequest, type RequestContext, ForwardedSession } from '../api/context.ts'
import {
  type LeadershipState,
  boundsError,
  isOperationName,
  type OperationName,
  type RequestOf,
  type ResultOf,
  operations,
  isForwardedDuringRecovery,
  dispositionOf,
} from '../api/operations.ts'
import { SendRequest } from '../api/shapes.ts'
import { brokerError, type BrokerErrorCode, brokerErrors } from '../common/errors.ts'
import { ownerOf } from '../limits/owner.ts'
import { fromPeer } from '../peers/peer-wire.ts'
import type { Peers } from '../peers/peers.ts'
import type { ServiceHandler } from '../peers/service-handlers.ts'
import { diskFull, outcomeUnknown } from '../replication/proposal-outcomes.ts'
import type { Forwarder, RetriableSend } from './forwarder.ts'

export interface ForwardingBrokerDeps {
  readonly leadership: LeadershipState
  readonly forwarder: Forwarder
  readonly peers: Pick<Peers, 'handle'>
  readonly clock: Clock
}

/** Incompatible changes to requests or results need a new version. */
export const FORWARD_OPERATION_METHOD = 'api.v1'

/** The request itself is the payload, in msgpack. */
const Envelope = shape({
  operation: isOperationName,
  principal: Principal,
  protocolRequest: maybe(ProtocolRequest),
  remoteHost: isString,
  remotePort: between(0, 65_535),
  /** Time left until the caller's deadline. */
  timeoutMs: maybe(isNumber),
})

/** Without an error, the payload is the result, in msgpack. */
const ResponseEnvelope = shape({ error: maybe(shape({ code: maybe(isString), message: isString })) })

/** A long poll ends this much before the caller's deadline, so that its response arrives in time. */
const RESPONSE_MARGIN_MS = 100

export class ForwardingBroker implements BrokerApi {
  readonly #deps: ForwardingBrokerDeps
  /** Undefined during recovery. */
  #local: BrokerApi | undefined
  #isClosed = false

  constructor(deps: ForwardingBrokerDeps) {
    this.#deps = deps
    deps.peers.handle(FORWARD_OPERATION_METHOD, (_from, meta, payload, link) => this.#receive(meta, payload, link))
  }

  /** Recovery has finished: operations can be executed on this node. */
  open(local: BrokerApi): void {
    this.#local = local
  }

  close(): void {
    this.#isClosed = true
  }

  call<Name extends OperationName>(
    operation: Name,
    context: RequestContext,
    request: RequestOf<Name>,
    done: Callback<ResultOf<Name>>,
  ): void {
    if (this.#isClosed) return done(brokerError('BROKER_NOT_LEADER', 'this node is stopping'))
    const policy = operations[operation]
    const call = { operation, context, request, done }
    if (this.#local === undefined) {
      return isForwardedDuringRecovery(policy)
        ? this.#forward(call)
        : done(brokerError('BROKER_BUSY', 'this node is starting'))
    }
    const disposition = dispositionOf(policy, this.#deps.leadership)
    if (disposition === 'diskFull') return done(diskFull())
    if (disposition === 'forward') return this.#forward(call)
    if (policy.placement !== 'leader') return this.#local.call(operation, context, request, done)
    this.#local.call(operation, context, request, (...outcome) => {
      // Leadership moved before anything was done.
      if (errorCode(outcome[0]) === 'BROKER_NOT_LEADER' && !this.#isClosed) this.#forward(call, true)
      else done(...outcome)
    })
  }

  #forward<Name extends OperationName>(call: PendingCall<Name>, hasFailedHere = false): void {
    const { operation, request, done } = call
    // The leader would only report that it cannot decode the request.
    const oversized = boundsError(operation, request)
    if (oversized !== undefined) return done(oversized)
    const send =
      operation === 'send' && SendRequest(request) ? this.#deps.forwarder.retriableSend(request.sendId) : undefined
    if (send === undefined || !isObject(request)) return this.#forwardAsIs(call, hasFailedHere)
    const end: typeof done = (...outcome) => {
      send.end()
      if (outcome[0] === undefined || !send.hadUnknownOutcome) done(...outcome)
      else done(outcomeUnknown(`the leader did not respond, and a retry failed: ${outcome[0].message}`))
    }
    this.#forwardAsIs({ ...call, request: { ...request, sendId: send.sendId }, done: end }, hasFailedHere, send)
  }

  #forwardAsIs<Name extends OperationName>(
    { operation, context, request, done }: PendingCall<Name>,
    hasFailedHere: boolean,
    send?: RetriableSend,
  ): void {
    const { forwarder, clock } = this.#deps
    const { principal, protocolRequest, session, deadlineMs } = context
    const { remoteHost, remotePort } = session
    const policy = operations[operation]
    const payload = pack(request)
    forwarder.forward<Parameters<typeof done>>(
      {
        policy,
        send,
        deadlineMs,
        owner: ownerOf(context),
        bytes: payload.length,
        isAbandoned: () => session.closed,
        encode() {
          const timeoutMs = deadlineMs === undefined ? undefined : deadlineMs - clock.monotonicMs()
          const meta: Guarded<typeof Envelope> = {
            operation,
            principal,
            protocolRequest,
            remoteHost,
            remotePort,
            timeoutMs,
          }
          return { method: FORWARD_OPERATION_METHOD, meta, payload: [payload] }
        },
        decode({ meta, payload: encoded }) {
          if (!ResponseEnvelope(meta)) return undefined
          const { error } = meta
          if (error !== undefined) return error.code === 'BROKER_NOT_LEADER' ? 'notLeader' : [errorOf(error)]
          const result = unpacked(policy.result, encoded)
          return result && [undefined, result.value]
        },
        executeHere: () => this.call(operation, context, request, done),
        succeed: (outcome) => done(...outcome),
        fail: done,
      },
      hasFailedHere,
    )
  }

  #receive(meta: unknown, payload: Buffer, link: Parameters<ServiceHandler>[3]): ReturnType<ServiceHandler> {
    const { operation, principal, protocolRequest, remoteHost, remotePort, timeoutMs } = fromPeer(
      Envelope,
      meta,
      'forwarded operation',
    )
    const deadlineMs =
      timeoutMs === undefined ? undefined : this.#deps.clock.monotonicMs() + timeoutMs - RESPONSE_MARGIN_MS
    const context = {
      principal,
      protocolRequest,
      deadlineMs,
      session: new ForwardedSession(remoteHost, remotePort, link),
    }
    return new Promise((resolve) => {
      this.#executeForwarded(operation, context, payload, (...outcome) => {
        if (outcome[0] === undefined) resolve({ meta: {}, payload: [packResult(outcome[1])] })
        else resolve({ meta: { error: { code: errorCode(outcome[0]), message: outcome[0].message } } })
      })
    })
  }

  #executeForwarded<Name extends OperationName>(
    operation: Name,
    context: RequestContext,
    payload: Buffer,
    done: Callback<ResultOf<Name>>,
  ): void {
    const { forwarder, leadership } = this.#deps
    const policy = operations[operation]
    // Operations that concern a node or a session would act on the wrong one.
    const request = isForwardedDuringRecovery(policy) ? unpacked(policy.request, payload) : undefined
    if (request === undefined)
      return done(brokerError('BROKER_INVALID_PARAMETER', `the forwarded ${operation} request is invalid`))
    const local = this.#local
    if (local === undefined) return done(brokerError('BROKER_NOT_LEADER', 'this node is starting'))
    forwarder.awaitLeadership((isLeader) => {
      const disposition = isLeader && !this.#isClosed ? dispositionOf(policy, leadership) : 'forward'
      if (disposition === 'execute') local.call(operation, context, request.value, done)
      else
        done(disposition === 'diskFull' ? diskFull() : brokerError('BROKER_NOT_LEADER', 'this node is not the leader'))
    })
  }
}

interface PendingCall<Name extends OperationName> {
  readonly operation: Name
  readonly context: RequestContext
  readonly request: RequestOf<Name>
  readonly done: Callback<ResultOf<Name>>
}

/** Undefined if `encoded` is malformed or fails the guard. */
export function unpacked<T>(guard: Guard<T>, encoded: Buffer): { readonly value: T } | undefined {
  try {
    const value = unpackBounded(encoded)
    return guard(value) ? { value } : undefined
  } catch {
    return undefined
  }
}

/** Packing copies leased records, so their lease ends here. */
export function packResult(result: unknown): Buffer {
  if (!isObject(result)) return pack(result)
  const { lease, ...rest } = result
  const packed = pack(rest)
  if (lease instanceof Lease) lease.end()
  return packed
}

export function errorOf({ code, message }: { readonly code?: string | undefined; readonly message: string }): Error {
  return code !== undefined && isBrokerErrorCode(code)
    ? brokerError(code, message)
    : Object.assign(new Error(message), { code })
}

const isBrokerErrorCode = (code: string): code is BrokerErrorCode => Object.hasOwn(brokerErrors.specs, code)
