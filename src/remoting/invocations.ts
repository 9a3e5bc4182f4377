/**
 * Outgoing requests awaiting a response, keyed by opaque. Timeouts are swept in batches rather than timed individually.
 */
import { TransitMap } from '../lib/transit-map.ts'
import { isRaftmqCode, ResponseCode } from './codes.ts'
import { RemotingCommand } from './command.ts'
import { remotingErrors } from '../net/errors.ts'

/** Called once, with either an error or a response. */
export type OnResponse = (error: Error | undefined, response: RemotingCommand | undefined) => void

interface Invocation {
  readonly code: number
  readonly deadlineMs: number
  readonly done: OnResponse
}

const OPAQUE_MAX = 2147483647

export const requestTimeoutError = (peer: string): Error =>
  remotingErrors.create('REMOTING_TIMEOUT', `the request to ${peer} timed out`)

export class Invocations {
  readonly #waiting = new TransitMap<number, Invocation>()
  #opaque = 0
  /** A lower bound on the earliest deadline. */
  #nextDeadlineMs = Number.POSITIVE_INFINITY
  readonly #onDeadline: (deadlineMs: number) => void

  /** `onDeadline` requests a call to `sweep` by the given time. */
  constructor(onDeadline: (deadlineMs: number) => void) {
    this.#onDeadline = onDeadline
  }

  get size(): number {
    return this.#waiting.size
  }

  /** Returns an unused request id. */
  nextOpaque(): number {
    do this.#opaque = this.#opaque === OPAQUE_MAX ? 1 : this.#opaque + 1
    while (this.#waiting.has(this.#opaque))
    return this.#opaque
  }

  add(opaque: number, code: number, deadlineMs: number, done: OnResponse): void {
    this.#waiting.set(opaque, { code, deadlineMs, done })
    if (deadlineMs >= this.#nextDeadlineMs) return
    this.#nextDeadlineMs = deadlineMs
    this.#onDeadline(deadlineMs)
  }

  /** Completes the matching request. Returns false if there is none. */
  settle(response: RemotingCommand): boolean {
    const invocation = this.#waiting.take(response.opaque)
    if (invocation === undefined) return false
    invocation.done(undefined, deniesUnknownRequest(response, invocation.code) ? asUnsupported(response) : response)
    return true
  }

  /** Fails expired requests. Returns the next deadline, or Infinity if nothing is pending. */
  sweep(nowMs: number, peer: string): number {
    if (nowMs < this.#nextDeadlineMs) return this.#nextDeadlineMs
    const due: [opaque: number, done: OnResponse][] = []
    let next = Number.POSITIVE_INFINITY
    for (const [opaque, invocation] of this.#waiting) {
      if (invocation.deadlineMs <= nowMs) due.push([opaque, invocation.done])
      else if (invocation.deadlineMs < next) next = invocation.deadlineMs
    }
    this.#nextDeadlineMs = next
    for (const [opaque] of due) this.#waiting.take(opaque)
    for (const [, done] of due) done(requestTimeoutError(peer), undefined)
    return next
  }

  failAll(error: Error): void {
    const all = [...this.#waiting]
    for (const [opaque] of all) this.#waiting.take(opaque)
    for (const [, { done }] of all) done(error, undefined)
  }
}

/**
 * From 5.5.1, a RocketMQ broker with authorization denies every request for which it has no rule, before it finds that
 * the request is unknown (AuthorizationEvaluator). Callers fall back to stock requests only if one is unsupported.
 */
const deniesUnknownRequest = ({ code, remark }: RemotingCommand, requestCode: number): boolean =>
  code === ResponseCode.NO_PERMISSION && remark === 'authorization context is empty.' && isRaftmqCode(requestCode)

function asUnsupported({ form, language, version, opaque, flag, fields, body }: RemotingCommand): RemotingCommand {
  const answer = { code: ResponseCode.REQUEST_CODE_NOT_SUPPORTED, remark: 'the request type is not supported' }
  return new RemotingCommand({ form, language, version, opaque, flag, fields, body, ...answer })
}
