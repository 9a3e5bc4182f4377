/**
 * Forwards requests to the leader. Clients learn of a new leader late (stock clients poll routes every 30 s), so a node waits
 * briefly for a leader, forwards the request and relays the response. A node that is no longer the leader has done nothing,
 * so the request is retried until the deadline.
 *
 * A request that reached a leader and got no response may have been executed. It is retried only if that is safe, and
 * otherwise fails with `BROKER_OUTCOME_UNKNOWN`. A send is made safe by giving it a send id. A leader that has not responded
 * shortly after its successor is known is treated as having sent no response.
 */
import type { Clock } from '../../lib/clock.ts'
import { errorCode } from '../../lib/errors.ts'
import { FairShares } from '../../lib/fair-shares.ts'
import type { Random } from '../../lib/prng.ts'
import { newProducerId, SendSequence } from '../../message/send-id.ts'
import type { OperationPolicy } from '../api/operations.ts'
import type { LeaderLocator, KnownLeader } from '../group/leader-locator.ts'
import { brokerError } from '../common/errors.ts'
import type { ServiceRequest, ServiceResponse } from '../peers/peer-link.ts'
import type { Peers } from '../peers/peers.ts'

export interface ForwarderDeps {
  readonly ownId: string
  readonly locator: LeaderLocator
  readonly peers: Pick<Peers, 'request'>
  /** Mentioned when no leader is found, because elections take longer on full disks. */
  readonly isDiskFull: () => boolean
  /** Absent: sends are never retried. `isSupported` is false during a rolling upgrade. */
  readonly sendIds?: { readonly isSupported: () => boolean; readonly random: Random }
  /** Called for each request that no leader has answered. */
  readonly onFailure?: (error: Error) => void
  readonly clock: Clock
  readonly options: {
    /** Total time to find a leader and get its response. Below the 3 s timeout of stock clients. */
    readonly withinMs: number
    /** Further requests fail with `BROKER_BUSY`, except those of owners that have few in flight (`FairShares`). */
    readonly maxInFlight: number
    /** Likewise in bytes. A larger request is accepted when nothing else is in flight. */
    readonly maxInFlightBytes: number
  }
}

/** A send that may be retried, at another leader or on this node, because the group recognizes its id. */
export interface RetriableSend {
  readonly sendId: string
  /** Set by the forwarder. A later failure then does not mean that the message was not stored. */
  hadUnknownOutcome: boolean
  /** Must be called once, when the client gets its response. */
  end(): void
}

/** A request in some encoding. Exactly one of `executeHere`, `succeed` and `fail` is called. */
export interface Forwardable<Response> {
  readonly policy: OperationPolicy
  readonly send?: RetriableSend | undefined
  readonly owner: string
  readonly bytes: number
  /** Monotonic; can only shorten `withinMs`. */
  readonly deadlineMs?: number | undefined
  /** Whether the client that waited for the response has disconnected. */
  isAbandoned(): boolean
  encode(): Omit<ServiceRequest, 'timeoutMs'>
  /** `notLeader`: the peer did nothing. Undefined: the response is malformed. */
  decode(reply: ServiceResponse): Response | 'notLeader' | undefined
  /** This node has become the leader. */
  executeHere(): void
  succeed(response: Response): void
  fail(error: Error): void
}

interface Pending {
  readonly request: Forwardable<unknown>
  readonly deadlineMs: number
  /** A leader has received it, and may have proposed it before it lost its leadership. */
  wasDelivered: boolean
}

/** A request that a leader has not answered yet. */
interface Attempt {
  readonly leader: KnownLeader
  readonly abandon: () => void
}

/** A deposed leader that is alive answers within this time. */
const DEPOSED_GRACE_MS = 200

/** Delay before a retry, unless another leader becomes known sooner. */
const RETRY_MS = 50

export class Forwarder {
  readonly #deps: ForwarderDeps
  readonly #inFlight = new FairShares()
  readonly #bytes = new FairShares()
  readonly #attempts = new Set<Attempt>()
  #sequences: SendSequence | undefined
  #knownTerm = 0

  constructor(deps: ForwarderDeps) {
    this.#deps = deps
    deps.locator.onChange(() => this.#abandonDeposed())
  }

  /** Prepares a send for `forward`. It keeps its own id if it has one. Undefined if the group ignores send ids. */
  retriableSend(ownId: string | undefined): RetriableSend | undefined {
    const { sendIds, clock } = this.#deps
    if (sendIds?.isSupported() !== true) return undefined
    if (ownId !== undefined) return { sendId: ownId, hadUnknownOutcome: false, end: () => undefined }
    const sequences = (this.#sequences ??= new SendSequence(newProducerId(sendIds.random, clock.nowMs())))
    const sequence = sequences.begin()
    return { sendId: sequences.idOf(sequence), hadUnknownOutcome: false, end: () => sequences.end(sequence) }
  }

  /** `hasFailedHere`: it failed here with `BROKER_NOT_LEADER`, so this node is skipped in its current term. */
  forward<Response>(request: Forwardable<Response>, hasFailedHere = false): void {
    const { options, clock, locator, ownId } = this.#deps
    const { owner, bytes } = request
    const isFull = this.#bytes.total > 0 && !this.#bytes.fits(owner, bytes, options.maxInFlightBytes)
    if (isFull || !this.#inFlight.fits(owner, 1, options.maxInFlight)) {
      return this.#fail(request, brokerError('BROKER_BUSY', 'too many requests are waiting for the leader'))
    }
    this.#inFlight.add(owner, 1)
    this.#bytes.add(owner, bytes)
    const deadlineMs = Math.min(clock.monotonicMs() + options.withinMs, request.deadlineMs ?? Infinity)
    const leader = locator.current()
    this.#locate(
      { request, deadlineMs, wasDelivered: hasFailedHere },
      hasFailedHere && leader?.id === ownId ? leader : undefined,
    )
  }

  /** For a request that a peer forwarded: reports whether this node is the leader, waiting if it is about to be ready. */
  awaitLeadership(done: (isLeader: boolean) => void): void {
    const { locator, ownId, options } = this.#deps
    locator.locate(options.withinMs, undefined, (leader) => done(leader?.id === ownId))
  }

  #locate(pending: Pending, skipped?: KnownLeader): void {
    const { clock, locator } = this.#deps
    locator.locate(pending.deadlineMs - clock.monotonicMs(), skipped, (leader) => {
      if (leader === undefined) return this.#failWithoutLeader(pending, 'no leader is known')
      if (pending.request.policy.isUnsafeToRetry !== true) return this.#deliver(pending, leader)
      // A disconnect is read after the client's data, so it is known only at the end of the turn.
      clock.endOfTurn(() => this.#deliver(pending, leader))
    })
  }

  #deliver(pending: Pending, leader: KnownLeader): void {
    const { peers, clock, ownId } = this.#deps
    const { request } = pending
    const isUnsafe = request.policy.isUnsafeToRetry === true
    // The client has probably sent it to another node since, so this would be a duplicate.
    if (isUnsafe && request.isAbandoned()) return this.#failWithoutLeader(pending, 'the client has disconnected')
    if (leader.id === ownId) return this.#release(pending).executeHere()
    const timeoutMs = Math.max(1, pending.deadlineMs - clock.monotonicMs())
    const attempt: Attempt = { leader, abandon: () => onOutcome(undefined, undefined) }
    const onOutcome = (error: Error | undefined, reply: ServiceResponse | undefined): void => {
      if (!this.#attempts.delete(attempt)) return
      const response = reply === undefined ? undefined : request.decode(reply)
      if (response !== undefined && response !== 'notLeader') return this.#release(pending).succeed(response)
      const wasNotSent = ['PEER_UNREACHABLE', 'PEER_BUSY'].includes(errorCode(error) ?? '')
      pending.wasDelivered ||= !wasNotSent
      if (response === 'notLeader' || wasNotSent || !isUnsafe) return this.#retry(pending, leader)
      if (request.send === undefined)
        return this.#fail(this.#release(pending), brokerError('BROKER_OUTCOME_UNKNOWN', 'the leader did not respond'))
      request.send.hadUnknownOutcome = true
      this.#retry(pending, leader)
    }
    this.#attempts.add(attempt)
    peers.request(leader.id, { ...request.encode(), timeoutMs }, onOutcome)
  }

  #abandonDeposed(): void {
    const { locator, clock } = this.#deps
    const current = locator.current()
    if (current === undefined || current.term === this.#knownTerm) return
    this.#knownTerm = current.term
    const deposed = [...this.#attempts].filter(({ leader }) => leader.id !== current.id && leader.term < current.term)
    if (deposed.length > 0) clock.after(DEPOSED_GRACE_MS, () => deposed.forEach(({ abandon }) => abandon()))
  }

  /**
   * Retries immediately at a new leader, or after a delay at `previous`, which may have been unreachable only briefly.
   */
  #retry(pending: Pending, previous: KnownLeader): void {
    const { clock, locator } = this.#deps
    if (clock.monotonicMs() >= pending.deadlineMs)
      return this.#failWithoutLeader(pending, 'no leader accepted the request before the deadline')
    let isWaiting = true
    const resume = (): void => {
      if (!isWaiting) return
      isWaiting = false
      timer.cancel()
      this.#locate(pending)
    }
    const timer = clock.after(RETRY_MS, resume)
    locator.locate(RETRY_MS, previous, (next) => {
      if (next !== undefined) resume()
    })
  }

  #failWithoutLeader(pending: Pending, reason: string): void {
    const { isDiskFull, ownId } = this.#deps
    const isUnknown = pending.wasDelivered && pending.request.policy.settlesMessage === true
    const message = isDiskFull() ? `${reason}; disk full on ${ownId}` : reason
    this.#fail(this.#release(pending), brokerError(isUnknown ? 'BROKER_OUTCOME_UNKNOWN' : 'BROKER_NOT_LEADER', message))
  }

  #fail(request: Pick<Forwardable<unknown>, 'fail'>, error: Error): void {
    this.#deps.onFailure?.(error)
    request.fail(error)
  }

  #release({ request }: Pending): Forwardable<unknown> {
    this.#inFlight.add(request.owner, -1)
    this.#bytes.add(request.owner, -request.bytes)
    return request
  }
}
