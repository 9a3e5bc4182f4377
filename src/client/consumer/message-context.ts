/** What a handler is given beside the message, and how it says what is to become of one that it failed at. */
import type { Clock } from '../../lib/clock.ts'
import { checkWithin, unfit } from '../core/call-options.ts'
import type { ReceivedMessage } from '../core/received-message.ts'
import type { Delivery } from '../core/feed.ts'

export interface MessageContext {
  readonly group: string
  /** How often the message was handed out before, here or to another member: 0 the first time. */
  readonly deliveries: number
  /**
   * Fires when the message was taken away: the consumer closes, the handler takes longer than `handlerTimeoutMs`, or, in order,
   * its queue went to another member. In order, a handler that takes too long is only told: the queue waits for it.
   */
  readonly signal: AbortSignal
  /**
   * If the handler fails: RocketMQ's delay level until the message comes again. 0 (default): the broker chooses by the
   * number of redeliveries. Below 0: to the dead-letter topic at once. In order only the last one counts. Errors:
   * `CLIENT_OPTION` for what is no integer.
   */
  delayLevel: number
  /**
   * If a handler in order fails: the queue's pause until it is called again, 10 to 30,000. Default: `retryPauseMs` of the
   * consumer. Errors: `CLIENT_OPTION`.
   */
  retryPauseMs: number
  /**
   * Gives the handler so much time, from now, in place of `handlerTimeoutMs`; of a message that was popped, in place of
   * `invisibleMs`, too. Errors: `CLIENT_OPTION` for what is no time of up to a day; those of a request to the broker.
   */
  extend(milliseconds: number): Promise<void>
  /**
   * With `autoCommit: false`: what was handled of the queue counts as consumed, this message included, once the handler
   * succeeds.
   */
  commit(): void
  /**
   * With `autoCommit: false`: what was handled of the queue since the last commit comes again, this message included, after
   * `retryPauseMs`; however the handler ends, and without counting as a failure. Else only this message comes again.
   */
  rollback(): void
}

/** Resolving, or returning, settles the message; throwing has it delivered again later. */
export type MessageHandler = (message: ReceivedMessage, context: MessageContext) => unknown

/** What is the same for all messages of a consumer. */
export interface ContextTerms {
  readonly clock: Clock
  readonly group: string
  readonly retryPauseMs: number
}

const EXTENSION = { low: 1, high: 86_400_000 }

export class Context implements MessageContext {
  readonly #terms: ContextTerms
  /** None of a message that nobody waits for. */
  readonly #delivery: Delivery | undefined
  readonly deliveries: number
  #delayLevel = 0
  #retryPauseMs: number
  /** When the handler has had its time; monotonic. */
  overdueMs = Number.POSITIVE_INFINITY
  /** What the handler said of all that it handled since the last commit. */
  verdict: 'none' | 'commit' | 'rollback' = 'none'
  /** Made when it is asked for: most handlers never do. */
  #controller: AbortController | undefined
  #abortedWith: Error | undefined

  constructor(terms: ContextTerms, deliveries: number, delivery: Delivery | undefined) {
    this.#terms = terms
    this.#delivery = delivery
    this.deliveries = deliveries
    this.#retryPauseMs = terms.retryPauseMs
  }

  get delayLevel(): number {
    return this.#delayLevel
  }

  set delayLevel(level: number) {
    // Nobody would take the message back: its handler would be called every second.
    if (!Number.isInteger(level)) throw unfit('delayLevel', `${String(level)} is no level`)
    this.#delayLevel = Math.max(-1, level)
  }

  get retryPauseMs(): number {
    return this.#retryPauseMs
  }

  set retryPauseMs(pauseMs: number) {
    if (typeof pauseMs !== 'number' || Number.isNaN(pauseMs))
      throw unfit('retryPauseMs', `${String(pauseMs)} is no time`)
    this.#retryPauseMs = pauseMs
  }

  get group(): string {
    return this.#terms.group
  }

  get signal(): AbortSignal {
    this.#controller ??= new AbortController()
    if (this.#abortedWith !== undefined) this.#controller.abort(this.#abortedWith)
    return this.#controller.signal
  }

  async extend(milliseconds: number): Promise<void> {
    checkWithin('extend', milliseconds, EXTENSION)
    this.overdueMs = this.#terms.clock.monotonicMs() + milliseconds
    await this.#delivery?.extend(milliseconds)
    this.overdueMs = Math.min(this.overdueMs, this.#delivery?.untilMs ?? this.overdueMs)
  }

  commit(): void {
    this.verdict = 'commit'
  }

  rollback(): void {
    this.verdict = 'rollback'
  }

  get isAborted(): boolean {
    return this.#abortedWith !== undefined
  }

  abort(error: Error): void {
    this.#abortedWith ??= error
    this.#controller?.abort(error)
  }
}
