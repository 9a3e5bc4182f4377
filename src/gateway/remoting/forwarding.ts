/**
 * A request that only the leader may answer, met by a node that does not lead (stock clients poll routes every 30 s):
 * it waits a little for a leader to be known, is sent on once, and the leader's answer is returned. What a leader
 * refuses because it does not lead any more was not done, and is tried at the next one until the time is over.
 *
 * A request that reached a leader and got no answer may or may not be done: a send is answered UNKNOWN, everything else
 * is safe to repeat and is repeated.
 */
import type { Clock } from '../../lib/clock.ts'
import { errorCode } from '../../lib/errors.ts'
import type { Call, Reply } from '../../remoting/route.ts'
import type { LeaderLocator, LeaderPlace } from '../../broker/cluster/leader-locator.ts'
import { refusal } from '../../broker/common/errors.ts'
import type { Peers } from '../../broker/peers/peers.ts'
import { mayRepeat } from './routing-policy.ts'
import { encodeForward, readForwardAnswer } from './forward-codec.ts'
import { errorReply } from './response-codes.ts'

export interface ForwardingDeps {
  readonly ownId: string
  readonly locator: LeaderLocator
  readonly peers: Pick<Peers, 'request'>
  /** Handles the call on this node after all: it leads now. */
  readonly handleHere: (call: Call) => void
  /** Told to a client that finds no leader: elections take longer on full disks. */
  readonly isDiskFull: () => boolean
  readonly clock: Clock
  readonly options: ForwardingOptions
}

export interface ForwardingOptions {
  /** How long a request may look for its leader and wait for its answer, all in all. Below the stock client's 3 s. */
  readonly withinMs: number
  /** Requests being forwarded; more are answered busy. */
  readonly maxInFlight: number
  /** The same in bytes; one larger request goes while nothing else does. */
  readonly maxInFlightBytes: number
}

interface Journey {
  readonly call: Call
  readonly deadlineMs: number
  readonly isChecked: boolean
}

export interface ForwardHow {
  /** Who did not take it, and is not asked again under the same term. */
  readonly tried?: LeaderPlace | undefined
  /** Whether this node has seen that the client may ask it; otherwise the leader looks. */
  readonly isChecked?: boolean
}

export const FORWARD_METHOD = 'forward'
/** From an attempt that nobody took to the next one, unless another leader is known before. */
const RETRY_MS = 50

export class Forwarding {
  readonly #deps: ForwardingDeps
  #inFlight = 0
  #bytes = 0

  constructor(deps: ForwardingDeps) {
    this.#deps = deps
  }

  /** Takes `call` over: it is answered, here or by the leader. */
  forward(call: Call, { tried, isChecked = false }: ForwardHow = {}): void {
    const { options, clock } = this.#deps
    // One always goes: of a message larger than all that may, no try would ever reach the leader.
    const isFull = this.#bytes > 0 && this.#bytes + call.body.length > options.maxInFlightBytes
    if (this.#inFlight >= options.maxInFlight || isFull) {
      return call.respond(errorReply(refusal('BROKER_BUSY', 'too many requests wait for the leader')))
    }
    call.hold()
    this.#inFlight++
    this.#bytes += call.body.length
    this.#locate({ call, deadlineMs: clock.monotonicMs() + options.withinMs, isChecked }, tried)
  }

  #locate(journey: Journey, tried?: LeaderPlace): void {
    const left = journey.deadlineMs - this.#deps.clock.monotonicMs()
    this.#deps.locator.locate(left, tried, (place) => {
      if (place === undefined) return this.#endWithoutLeader(journey, 'no leader is known')
      if (mayRepeat(journey.call.code)) return this.#reach(journey, place)
      // Whether its client has gone is known at the end of the turn: that is read behind all that the client had sent.
      this.#deps.clock.endOfTurn(() => this.#reach(journey, place))
    })
  }

  #reach(journey: Journey, place: LeaderPlace): void {
    if (this.#isInVain(journey.call)) return this.#endWithoutLeader(journey, 'nobody waits for its answer')
    if (place.id !== this.#deps.ownId) return this.#send(journey, place)
    this.#leave(journey)
    this.#deps.handleHere(journey.call)
  }

  /** A send whose client went away, and has sent it to another node since: here it would be stored once more. */
  #isInVain({ code, oneway, connection }: Call): boolean {
    return !oneway && connection.closed && !mayRepeat(code)
  }

  #send(journey: Journey, place: LeaderPlace): void {
    const { peers, clock } = this.#deps
    const { call } = journey
    const left = Math.max(1, journey.deadlineMs - clock.monotonicMs())
    const { meta, payload } = encodeForward(call, journey.isChecked)
    peers.request(place.id, { method: FORWARD_METHOD, meta, payload, timeoutMs: left }, (error, answer) => {
      const reply = answer === undefined ? undefined : readForwardAnswer(answer)
      if (reply === undefined) return this.#failed(journey, place, error)
      // 'notLeader': certainly not done there.
      if (reply === 'notLeader') return this.#again(journey, place)
      // Stock clients pass the field over; our producer learns by it that its route is old.
      this.#end(journey, mayRepeat(call.code) ? reply : { ...reply, header: { forwarded: true, ...reply.header } })
    })
  }

  #failed(journey: Journey, place: LeaderPlace, error: Error | undefined): void {
    const wasNotSent = ['PEER_UNREACHABLE', 'PEER_BUSY'].includes(errorCode(error) ?? '')
    if (wasNotSent || mayRepeat(journey.call.code)) return this.#again(journey, place)
    this.#end(journey, errorReply(refusal('BROKER_UNDECIDED', 'the leader did not answer')))
  }

  /** Whoever leads next is asked, and a little later also the one that was `tried`: it may just have been cut off for a moment. */
  #again(journey: Journey, tried: LeaderPlace): void {
    const { clock, locator } = this.#deps
    if (clock.monotonicMs() >= journey.deadlineMs) {
      return this.#endWithoutLeader(journey, 'no leader took the request in time')
    }
    let isWaiting = true
    const goOn = (): void => {
      if (!isWaiting) return
      isWaiting = false
      timer.cancel()
      this.#locate(journey)
    }
    const timer = clock.after(RETRY_MS, goOn)
    locator.locate(RETRY_MS, tried, (next) => {
      if (next !== undefined) goOn()
    })
  }

  #endWithoutLeader(journey: Journey, what: string): void {
    const { isDiskFull, ownId } = this.#deps
    const why = isDiskFull() ? `; disk full on ${ownId}` : ''
    this.#end(journey, errorReply(refusal('BROKER_NOT_LEADER', `${what}${why}`)))
  }

  #leave(journey: Journey): void {
    this.#inFlight--
    this.#bytes -= journey.call.body.length
  }

  #end(journey: Journey, reply: Reply): void {
    this.#leave(journey)
    journey.call.respond(reply)
  }
}
