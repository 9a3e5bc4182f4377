/**
 * What happens to a client's request before a processor sees it: while the node recovers everything goes to the leader;
 * after that, what only a leader may answer goes to the leader unless this node is it. A request that fails here because
 * leadership has just moved is forwarded like the others: nothing of it was done.
 */
import type { Clock } from '../../lib/clock.ts'
import { errorCode } from '../../lib/errors.ts'
import type { Log } from '../../lib/log.ts'
import { RequestCode, ResponseCode } from '../../remoting/codes.ts'
import { retainedBytes, Router, type Call, type Route } from '../../remoting/route.ts'
import { encodeForwardAnswer, readForward } from './forward-codec.ts'
import { FORWARD_METHOD, Forwarding, type ForwardingOptions } from './forwarding.ts'
import { ForwardedOrigin } from './forwarded-origin.ts'
import { StaleRequestFilter } from './stale-request-filter.ts'
import type { LeaderLocator } from '../../broker/cluster/leader-locator.ts'
import { withoutMisreading } from './client-fallbacks.ts'
import type { Peers } from '../../broker/peers/peers.ts'
import type { ServiceHandler } from '../../broker/peers/service-handlers.ts'
import { isAnsweredAlone, toleratesStaleState, whereHandled } from './routing-policy.ts'
import { refusedBecause } from './unsupported-requests.ts'
import { diskFull } from '../../broker/replication/proposal-outcomes.ts'
import { errorReplies, errorReply } from './response-codes.ts'
import type { AccessCheck } from '../../broker/auth/access-check.ts'

export interface RequestDispatcherDeps {
  readonly ownId: string
  readonly leadership: { readonly isReady: boolean; readonly isAlone: boolean; readonly isReadOnly: boolean }
  readonly locator: LeaderLocator
  readonly peers: Pick<Peers, 'handle' | 'request'>
  readonly isDiskFull: () => boolean
  readonly clock: Clock
  readonly log: Log
  /** Its `withinMs` is also how long a request that was forwarded here may wait for this node to become a ready leader. */
  readonly forwarding: ForwardingOptions
}

/** Heartbeats and the like that arrive during recovery wait here; more are dropped and come again. */
const WAITING_MAX = 4096
/** What the leader has decided is here in less, unless this node is cut off. */
const BEHIND_MS = 300
/** Of refused requests that wait for a second check. They stay in memory even if their connection closes. */
const HELD_BYTES_MAX = 8_388_608

export class RequestDispatcher {
  /** For the server: every request enters here. */
  readonly router: Router
  readonly #deps: RequestDispatcherDeps
  readonly #forwarding: Forwarding
  /** Undefined while the node recovers. */
  #processors: Router | undefined
  /** Where access is controlled. Until the tables are there the leader checks what is forwarded. */
  #access: Pick<AccessCheck, 'refusal'> | undefined
  /** Calls that only this node can answer, from before it has recovered. */
  #waiting: Call[] = []
  readonly #late: StaleRequestFilter
  #heldBytes = 0
  #closed = false

  constructor(deps: RequestDispatcherDeps) {
    this.#deps = deps
    this.#late = new StaleRequestFilter({ ...deps, enter: (call) => this.#enter(call) })
    this.#forwarding = new Forwarding({
      ...deps,
      handleHere: (call) => this.#handleHere(call),
      options: deps.forwarding,
    })
    this.router = new Router({
      routes: [],
      log: deps.log,
      adapt: (call) => withoutMisreading(call, deps.clock),
      intercept: (call) => {
        if (!this.#late.takes(call)) this.#enter(call)
        return true
      },
    })
    deps.peers.handle(FORWARD_METHOD, (_from, meta, payload) => this.#forwarded(meta, payload))
  }

  /** Recovery is over: from now on requests reach the processors. */
  open(routes: readonly Route<unknown>[], access?: Pick<AccessCheck, 'refusal'>): void {
    this.#access = access
    this.#processors = new Router({
      routes,
      errors: errorReplies,
      refusedBecause,
      log: this.#deps.log,
      intercept: (call) => this.#divert(call),
      recover: this.recover,
    })
    const waiting = this.#waiting
    this.#waiting = []
    for (const call of waiting) this.#handleHere(call)
  }

  close(): void {
    this.#closed = true
    this.#late.close()
    for (const call of this.#waiting) call.respond(stopping)
    this.#waiting = []
  }

  /** Forwards a call that failed here for want of leadership. False: it failed for another reason. */
  readonly recover = (error: unknown, call: Call): boolean => {
    if (errorCode(error) !== 'BROKER_NOT_LEADER' || call.connection instanceof ForwardedOrigin) return false
    if (whereHandled(call.code) !== 'leader' || this.#closed) return false
    // This node may still take itself for the leader while it stops: it would only fail here again.
    const { locator, ownId } = this.#deps
    const place = locator.current()
    this.#forwarding.forward(call, { tried: place?.id === ownId ? place : undefined, isChecked: this.#isChecking })
    return true
  }

  /** This node is to answer. One that does not lead any more by now sends on what needs the leader (`#divert`). */
  #handleHere(call: Call): void {
    if (this.#processors !== undefined) this.#processors.dispatch(call)
    else this.#enter(call)
  }

  #enter(call: Call): void {
    if (this.#closed) return call.respond(stopping)
    if (this.#processors !== undefined) return this.#processors.dispatch(call)
    // What a node knows of itself and its clients cannot be forwarded; it waits for the end of recovery.
    const where = whereHandled(call.code)
    const isPull = call.code === RequestCode.PULL_MESSAGE || call.code === RequestCode.LITE_PULL_MESSAGE
    if (where === 'leader' || isPull) this.#forwarding.forward(call)
    else if (this.#waiting.length < WAITING_MAX) {
      // One-way requests count as well while they wait: a start may take minutes.
      call.hold()
      this.#waiting.push(call)
    } else call.respond({ code: ResponseCode.SYSTEM_BUSY, remark: 'this node is starting' })
  }

  get #isChecking(): boolean {
    return this.#access !== undefined
  }

  /** True: the client may not ask that, and was told so. */
  #refuse(call: Call, access: Pick<AccessCheck, 'refusal'>): boolean {
    if (call.connection instanceof ForwardedOrigin && call.connection.isChecked) return false
    const refusal = access.refusal(call, this.#deps.leadership.isReady)
    if (refusal === undefined) return false
    if (this.#deps.leadership.isReady || this.#heldBytes > HELD_BYTES_MAX) call.respond(refusal)
    else this.#refuseUnlessNew(call, access)
    return true
  }

  /** Who was let in a moment ago, or while this node was down, may not be in its tables yet. */
  #refuseUnlessNew(call: Call, access: Pick<AccessCheck, 'refusal'>): void {
    call.hold()
    const bytes = retainedBytes(call)
    this.#heldBytes += bytes
    this.#deps.clock.after(BEHIND_MS, () => {
      this.#heldBytes -= bytes
      const refusal = this.#closed ? stopping : access.refusal(call)
      if (refusal === undefined) this.#handleHere(call)
      else call.respond(refusal)
    })
  }

  /** True: no processor sees the call now. It was refused, held back for a moment, or sent on to the leader. */
  #divert(call: Call): boolean {
    if (this.#access !== undefined && this.#refuse(call, this.#access)) return true
    const { leadership } = this.#deps
    if (leadership.isReady || whereHandled(call.code) !== 'leader') return false
    if (leadership.isAlone && isAnsweredAlone(call.code)) return false
    if (leadership.isReadOnly) {
      if (toleratesStaleState(call.code)) return false
      call.respond(errorReply(diskFull()))
      return true
    }
    // Forwarded once is enough: the forwarder looks for the leader again.
    if (call.connection instanceof ForwardedOrigin) call.respond(notLeading)
    else this.#forwarding.forward(call, { isChecked: this.#isChecking })
    return true
  }

  /** A peer sent a client's request. A leader that is not ready yet lets it wait. */
  #forwarded(meta: unknown, payload: Buffer): ReturnType<ServiceHandler> {
    const asked = readForward(meta, payload)
    return new Promise((resolve) => {
      const call: Call = {
        hold: () => undefined,
        respond: (reply) => resolve(encodeForwardAnswer(reply)),
        ...asked,
      }
      const { locator, ownId, forwarding } = this.#deps
      const placed = locator.current()
      if (this.#processors === undefined || (placed !== undefined && placed.id !== ownId)) {
        return call.respond(notLeading)
      }
      locator.locate(forwarding.withinMs, undefined, (place) => {
        if (place?.id === ownId) this.#handleHere(call)
        else call.respond(notLeading)
      })
      // A one-way request has no answer to wait for.
      if (asked.oneway) resolve(encodeForwardAnswer({ code: ResponseCode.SUCCESS }))
    })
  }
}

const notLeading = { code: ResponseCode.SERVICE_NOT_AVAILABLE, remark: 'this node does not lead' } as const
const stopping = { code: ResponseCode.SERVICE_NOT_AVAILABLE, remark: 'this node is stopping' } as const
