/**
 * What a producer has in flight, and whether it may have more. What a turn has gathered is not under way yet, but it was taken:
 * it has its room, and nothing that comes behind it and leaves at once takes that away.
 */
import { clientErrors } from '../core/errors.ts'
import type { SendRequest } from './send-request.ts'

export interface InFlightDeps {
  readonly limits: { readonly maxInFlight: number; readonly maxInFlightBytes: number }
  /** What waits for the end of the turn. */
  readonly gathered: () => { readonly messages: number; readonly bytes: number }
  /** Told when there may be more: a send has ended, or those who were given up before they were sent are forgotten. */
  readonly freed: () => void
}

export class InFlight {
  readonly #deps: InFlightDeps
  #messages = 0
  #bytes = 0

  constructor(deps: InFlightDeps) {
    this.#deps = deps
  }

  /** Messages under way. */
  get messages(): number {
    return this.#messages
  }

  /**
   * `CLIENT_OVERLOADED` if so many more messages, with so many bytes of bodies, are more than there may be. Beside nothing else
   * they never are: whoever waits for room would wait for ever.
   */
  overload(messages: number, bytes: number): Error | undefined {
    const { limits, gathered } = this.#deps
    const waiting = gathered()
    const before = this.#messages + waiting.messages
    if (before === 0) return undefined
    const bytesBefore = this.#bytes + waiting.bytes
    if (before + messages <= limits.maxInFlight && bytesBefore + bytes <= limits.maxInFlightBytes) return undefined
    const what = `${before} messages with ${bytesBefore} bytes are in flight`
    return clientErrors.create('CLIENT_OVERLOADED', `${what} (maxInFlight, maxInFlightBytes)`)
  }

  begin({ messages, body }: SendRequest): void {
    this.#messages += messages
    this.#bytes += body.length
  }

  end({ messages, body }: SendRequest): void {
    this.#messages -= messages
    this.#bytes -= body.length
  }

  freed(): void {
    this.#deps.freed()
  }
}
