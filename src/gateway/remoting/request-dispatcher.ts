/**
 * The entry point of the remoting gateway. Authenticates each request, then runs its binding on this node or forwards
 * it to the leader, as the operation table prescribes. A request that fails here because leadership has just moved is
 * forwarded too.
 */
import {
  dispositionOf,
  isForwardedDuringRecovery,
  needsLeader,
  type LeadershipState,
} from '../../broker/foundation/api/operation.ts'
import { diskFull } from '../../broker/foundation/replication/proposal-outcomes.ts'
import type { UnknownOutcomes } from '../../broker/messaging/produce/unknown-outcomes.ts'
import { LanguageCode, Version } from '../../domain/client-versions.ts'
import type { Clock } from '../../lib/clock.ts'
import { errorCode, toError } from '../../lib/errors.ts'
import type { Log } from '../../lib/log.ts'
import { isRelayCode, ResponseCode, RequestCode } from '../../remoting/codes.ts'
import { type Reply, Router, type Call, type Route, retainedBytes } from '../../remoting/route.ts'
import type { AccessCheck } from './access-check.ts'
import { refuseExcessConnection, SUCCESS } from './bindings/binding.ts'
import type { Leadership } from '../../broker/foundation/replication/leadership.ts'
import { allowsStale, STALE } from '../../remoting/stale-reads.ts'
import { errorReplies, errorReply } from './bindings/response-codes.ts'
import { ForwardedOrigin } from './bindings/session.ts'
import { withClientFallbacks } from './client-fallbacks.ts'
import { LiteNotifier } from './lite-notifier.ts'
import { AttemptedCall, CallForwarder, type CallForwarderDeps } from './forwarding.ts'
import { policyOf } from './routes.ts'
import { StaleRequestFilter, type StaleRequestFilterDeps } from './stale-request-filter.ts'
import { unsupportedReason } from './unsupported-requests.ts'

export interface RequestDispatcherDeps {
  /** Whether a client that reconnects to the same address can reach another node. */
  readonly hasStableAddress?: boolean
  readonly leadership: LeadershipState & Partial<Pick<Leadership, 'isLeaderless'>>
  readonly forwarder: CallForwarderDeps['forwarder']
  readonly retrier: CallForwarderDeps['retrier']
  readonly onOverdue?: StaleRequestFilterDeps['onOverdue']
  /** See `RouterDeps.onRejected`. */
  readonly onRejected?: () => void
  readonly clock: Clock
  readonly log: Log
}

type Access = Pick<AccessCheck, 'authenticate' | 'precheck'>

/** Requests that may wait for the end of recovery. Further ones get SYSTEM_BUSY. */
const WAITING_MAX = 4096
/** A follower normally applies what the leader has committed within this time. */
const RECHECK_DELAY_MS = 300
/** Limits the rejected requests that wait for a second check. They stay in memory even if their connection closes. */
const HELD_BYTES_MAX = 8_388_608

const LEADER_CHECK_MS = 1_000
/**
 * Requests that a stale node authorizes with its own users if no leader answers, because an operator needs them most
 * when a node cannot reach its leader.
 */
const statusCodes: ReadonlySet<number> = new Set([RequestCode.GET_BROKER_RUNTIME_INFO, RequestCode.GET_BROKER_CONFIG])

const UNVERIFIED: Reply = {
  code: ResponseCode.SERVICE_NOT_AVAILABLE,
  remark: 'this node is behind its group, and no leader has verified the credentials; use another node',
}
const NOT_LEADER: Reply = { code: ResponseCode.SERVICE_NOT_AVAILABLE, remark: 'this node is not the leader' }
const STOPPING: Reply = { code: ResponseCode.SERVICE_NOT_AVAILABLE, remark: 'this node is stopping' }
/**
 * After this code, the Java client reconnects and repeats the request, even one that it would not otherwise retry
 * (NettyRemotingClient.invokeImpl).
 */
const GO_AWAY: Reply = { ...STOPPING, code: ResponseCode.GO_AWAY }

/** A diagnostic request that this node answers from its own state. It has passed the access check. */
class StaleCall extends AttemptedCall {}

export class RequestDispatcher {
  /** For the `RemotingServer`. */
  readonly router: Router
  /** Set after recovery, so that the refusal of a retry does not hide an unknown outcome. */
  unknownOutcomes: UnknownOutcomes | undefined
  readonly #deps: RequestDispatcherDeps
  readonly #forwarder: CallForwarder
  readonly #staleRequests: StaleRequestFilter
  /** Undefined during recovery. */
  #routes: Router | undefined
  /** Undefined without access control, and during recovery, when the leader checks what is forwarded. */
  #access: Access | undefined
  /** Requests that only this node can serve and that arrived during recovery. */
  #waiting: Call[] = []
  #heldBytes = 0
  /** The call that is being dispatched after the leader has allowed it. */
  #checkedCall: Call | undefined
  #isClosed = false

  constructor(deps: RequestDispatcherDeps) {
    this.#deps = deps
    this.#staleRequests = new StaleRequestFilter({
      ...deps,
      dispatch: (call) => this.#dispatch(call),
      unknownOutcomes: () => this.unknownOutcomes,
    })
    const lite = new LiteNotifier()
    this.router = new Router({
      routes: [],
      log: deps.log,
      onRejected: deps.onRejected,
      adapt: (call) => withClientFallbacks(call, deps.clock, lite),
      intercept: (call) => {
        if (!this.#staleRequests.intercept(call)) this.#dispatch(call)
        return true
      },
    })
    this.#forwarder = new CallForwarder({
      ...deps,
      servesHere: (policy, call) =>
        this.#isClosed ||
        (this.#routes !== undefined &&
          (dispositionOf(policy, deps.leadership) !== 'forward' || this.#servesStale(call))),
      dispatch: (call) => this.#dispatch(call),
      check: (call) => {
        const { isReady, isReadOnly } = deps.leadership
        call.respond(isReady || isReadOnly ? (this.#access?.precheck(call) ?? SUCCESS) : NOT_LEADER)
      },
    })
  }

  /** Recovery has finished: requests can be executed on this node. */
  open(routes: readonly Route<unknown>[], access?: Access): void {
    this.#access = access
    const { log } = this.#deps
    this.#routes = new Router({
      routes,
      errors: errorReplies,
      unsupportedReason,
      log,
      intercept: (call) => this.#intercept(call),
      recover: this.recover,
    })
    for (const call of this.#waiting.splice(0)) this.#dispatch(call)
  }

  close(): void {
    this.#isClosed = true
    this.#staleRequests.close()
    for (const call of this.#waiting.splice(0)) call.respond(this.#stopping(call))
  }

  /** Forwards a call that failed here, but that the leader may serve. False: the caller must respond. */
  readonly recover = (error: unknown, call: Call): boolean => {
    if (errorCode(error) === 'BROKER_SUBSCRIPTION_NOT_EXIST') return this.#pullFromLeader(call)
    if (errorCode(error) !== 'BROKER_NOT_LEADER' || call instanceof AttemptedCall) return false
    if (!needsLeader(policyOf(call.code)?.runsOn) || this.#isClosed) return false
    // This node accepted the commit as the leader, and has been replaced since. The consumer may already have committed
    // a later offset at the new leader, which this one would overwrite.
    if (call.code === RequestCode.UPDATE_CONSUMER_OFFSET && !this.#deps.leadership.isReady) return false
    this.#forward(call, toError(error))
    return true
  }

  readonly #dispatch = (call: Call): void => {
    if (call.code === RequestCode.UPDATE_CONSUMER_OFFSET) {
      this.#forwarder.commitArrived(call, this.#deps.clock.monotonicMs())
    }
    if (this.#isClosed) return call.respond(this.#stopping(call))
    if (this.#routes !== undefined) return this.#routes.dispatch(call)
    if (call instanceof AttemptedCall) return call.respond(NOT_LEADER)
    const policy = policyOf(call.code)
    if (policy !== undefined && isForwardedDuringRecovery(policy)) return this.#forward(call)
    if (this.#waiting.length >= WAITING_MAX) {
      return call.respond({ code: ResponseCode.SYSTEM_BUSY, remark: 'this node is starting' })
    }
    // Recovery may take minutes, so one-way requests count towards flow control as well.
    call.hold()
    this.#waiting.push(call)
  }

  /**
   * Forwards a pull whose subscription this follower does not know. A consumer that a load balancer has moved here may
   * send no heartbeat for 30 s, but the leader knows the subscription from the other consumers of its group.
   */
  #pullFromLeader(call: Call): boolean {
    const { isReady, isAlone, isReadOnly, isLeaderless } = this.#deps.leadership
    if (isReady || isAlone || isReadOnly || isLeaderless === true) return false
    if (this.#deps.hasStableAddress !== true || this.#isClosed || call instanceof AttemptedCall) return false
    this.#forwarder.forward(call, this.#access !== undefined, undefined, 'leader')
    return true
  }

  #stopping({ version, language, connection }: Call): Reply {
    const canMove = this.#deps.hasStableAddress === true && !(connection instanceof ForwardedOrigin)
    return canMove && language === LanguageCode.JAVA && version > Version.V5_3_1 ? GO_AWAY : STOPPING
  }

  #forward(call: Call, failure?: Error): void {
    this.#forwarder.forward(call, this.#access !== undefined, failure)
  }

  /** True if the call does not reach its binding now, because it was rejected, delayed or forwarded. */
  #intercept(call: Call): boolean {
    if (call instanceof StaleCall) return false
    if (this.#access !== undefined && this.#reject(call, this.#access)) return true
    const { leadership } = this.#deps
    const policy = leadership.isReady ? undefined : policyOf(call.code)
    const disposition = policy === undefined ? 'execute' : dispositionOf(policy, leadership)
    if (disposition === 'execute') return false
    if (disposition === 'diskFull') call.respond(errorReply(diskFull()))
    else if (this.#servesStale(call)) this.#answerStale(call)
    // A request is forwarded only once: the node that sent it looks for the leader again.
    else if (call instanceof AttemptedCall) call.respond(NOT_LEADER)
    else this.#forward(call)
    return true
  }

  #servesStale(call: Call): boolean {
    return this.#deps.leadership.isLeaderless === true && allowsStale(call)
  }

  #answerStale(call: Call): void {
    call.hold()
    const stale = new StaleCall(call, undefined, (...[error, reply]) =>
      call.respond(reply === undefined ? errorReply(error) : { ...reply, header: { [STALE]: true, ...reply.header } }),
    )
    this.#dispatch(stale)
  }

  /**
   * A leader only authenticates here, because its broker authorizes each operation. A follower also authorizes, because
   * its tables may lag behind a new user or permission: it can then hold a rejected request and check it again
   * (`#recheckLater`).
   */
  #reject(call: Call, access: Access): boolean {
    if (call === this.#checkedCall) return false
    // `RelayServer` checks the proxy, and the credentials of its client.
    if (isRelayCode(call.code)) return false
    const { isReady, isStale } = this.#deps.leadership
    if (isStale === true) return this.#leaveToLeader(call, access)
    const isFinal = isReady || this.#heldBytes > HELD_BYTES_MAX
    const rejection = isReady ? access.authenticate(call) : access.precheck(call, isFinal)
    if (rejection === undefined) return refuseExcessConnection(call)
    if (isFinal) call.respond(rejection)
    else this.#recheckLater(call, access)
    return true
  }

  /**
   * Leaves the access check to the leader. The users and permissions of a stale node may be outdated, so it must
   * neither accept nor reject a call based on them.
   */
  #leaveToLeader(call: Call, access: Access): true {
    const policy = policyOf(call.code)
    const isKnownUser = access.precheck(call, false) === undefined
    if (call instanceof AttemptedCall) call.respond(NOT_LEADER)
    else if (isKnownUser && refuseExcessConnection(call)) return true
    else if (policy !== undefined && isForwardedDuringRecovery(policy)) this.#forwarder.forward(call, isKnownUser)
    else {
      call.hold()
      this.#forwarder.checkAtLeader(
        call,
        isKnownUser,
        this.#deps.clock.monotonicMs() + LEADER_CHECK_MS,
        (...[, reply]) => {
          const isAllowed =
            reply === undefined ? isKnownUser && statusCodes.has(call.code) : reply.code === ResponseCode.SUCCESS
          if (!isAllowed) return call.respond(reply ?? UNVERIFIED)
          this.#checkedCall = call
          this.#dispatch(call)
          this.#checkedCall = undefined
        },
      )
    }
    return true
  }

  /** A user or permission that was just created may not have reached this node's tables yet. */
  #recheckLater(call: Call, access: Access): void {
    call.hold()
    const bytes = retainedBytes(call)
    this.#heldBytes += bytes
    this.#deps.clock.after(RECHECK_DELAY_MS, () => {
      this.#heldBytes -= bytes
      const rejection = this.#isClosed ? this.#stopping(call) : access.precheck(call)
      if (rejection === undefined) this.#dispatch(call)
      else call.respond(rejection)
    })
  }
}
