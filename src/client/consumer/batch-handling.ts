/**
 * Batch handlers. To the scheduler, a batch is one delivery with one context, so timeouts, retries and closing apply to
 * it as a whole.
 */
import { present } from '../../lib/assert.ts'
import { toError } from '../../lib/errors.ts'
import { isPromiseLike } from '../../lib/promise-like.ts'
import { clientErrors } from '../core/errors.ts'
import type { Delivery, Feed, SendBack } from '../core/feed.ts'
import type { ReceivedMessage } from '../core/received-message.ts'
import { invalidValue } from '../core/validation.ts'
import type { RetryDelayMs } from './failure-handling.ts'
import { Context, type ContextSettings, type MessageContext } from './message-context.ts'
import type { ObservedHandling } from './observed-handling.ts'

/**
 * The second argument of a {@link BatchHandler}. The members of {@link MessageContext} apply to all messages of the
 * batch. The last call of `ack` or `fail` for a message counts, and takes effect when the handler ends or times out.
 */
export interface BatchContext extends MessageContext {
  /**
   * Marks a message as consumed even if the handler then throws or times out.
   * @throws `CLIENT_OPTION` if it is not of this batch.
   */
  readonly ack: (message: ReceivedMessage) => void
  /**
   * Marks a message as failed even if the handler then succeeds. `error` is logged and recorded in its span.
   * @throws `CLIENT_OPTION` if it is not of this batch.
   */
  readonly fail: (message: ReceivedMessage, error?: unknown) => void
}

/**
 * Processes one or more messages of one topic. Returning or resolving acknowledges all that were not passed to
 * `context.fail`. Throwing or rejecting fails all that were not passed to `context.ack`. In ordered mode, every message
 * after a failed one is redelivered too. A redelivered message is always alone in its batch, so that it cannot use up
 * the retries of others.
 */
export type BatchHandler = (messages: ReceivedMessage[], context: BatchContext) => unknown

export class BatchRun extends Context implements BatchContext {
  readonly messages: readonly ReceivedMessage[]
  readonly #isOrdered: boolean
  /** By message, once the handler has marked one. */
  #marks: Map<ReceivedMessage, Error | 'acknowledged' | 'unmarked'> | undefined
  /** By position, once the handler has ended. Empty if nothing has failed or was marked. */
  #errors: readonly (Error | undefined)[] | undefined

  constructor(
    settings: ContextSettings & { readonly ordered: boolean },
    messages: readonly ReceivedMessage[],
    delivery: Delivery | undefined,
  ) {
    super(settings, delivery?.deliveries ?? messages[0]?.reconsumeTimes ?? 0, delivery)
    this.messages = messages
    this.#isOrdered = settings.ordered
  }

  readonly ack = (message: ReceivedMessage): void => this.#mark(message, 'acknowledged')

  readonly fail = (message: ReceivedMessage, error: unknown = 'the handler marked the message as failed'): void =>
    this.#mark(message, toError(error))

  /** Returns the error of each message. The first call decides them; `thrown` applies to the unmarked ones. */
  finish(thrown: Error | undefined): readonly (Error | undefined)[] {
    if (thrown === undefined && this.#marks === undefined) this.#errors ??= []
    let earlier: Error | undefined
    this.#errors ??= this.messages.map((message) => {
      const mark = this.#marks?.get(message) ?? 'unmarked'
      const error = (mark === 'unmarked' ? thrown : mark === 'acknowledged' ? undefined : mark) ?? earlier
      if (this.#isOrdered) earlier ??= error
      return error
    })
    return this.#errors
  }

  /** The errors of the messages after the handler has ended, or now that it has timed out. */
  get errors(): readonly (Error | undefined)[] {
    return this.#errors ?? this.finish(clientErrors.create('CLIENT_TIMEOUT', 'the handler timed out'))
  }

  #mark(message: ReceivedMessage, mark: Error | 'acknowledged'): void {
    this.#marks ??= new Map(this.messages.map((own) => [own, 'unmarked']))
    if (!this.#marks.has(message)) throw invalidValue('message', 'a message of this batch', message)
    this.#marks.set(message, mark)
  }
}

/** Calls `handler` with instrumentation for each message. Throws or rejects if it does, or if a message has failed. */
export function callBatchHandler(handler: BatchHandler, run: BatchRun, observed: ObservedHandling): unknown {
  const { messages } = run
  for (const message of messages) observed.taken(message, run.deliveries)
  const end = (thrown?: Error): void => {
    const errors = run.finish(thrown)
    for (const [n, message] of messages.entries()) observed.done(message, errors[n])
    const failure = thrown ?? errors.find((error) => error !== undefined)
    if (failure !== undefined) throw failure
  }
  let result: unknown
  try {
    // A copy, because the handler may sort or consume its array.
    result = handler([...messages], run)
  } catch (error) {
    return end(toError(error))
  }
  if (!isPromiseLike(result)) return end()
  return result.then(
    () => end(),
    (error: unknown) => end(toError(error)),
  )
}

/** Consecutive deliveries of one feed. */
export class BatchDelivery implements Delivery {
  readonly feed: Feed
  readonly message: ReceivedMessage
  readonly deliveries: number
  readonly messages: readonly ReceivedMessage[]
  /** Those that are still in flight. */
  #members: Delivery[]

  /** Takes up to `maxMessages` in all. */
  constructor(first: Delivery, maxMessages: number) {
    const { feed } = first
    const members = [first]
    while (first.deliveries === 0 && members.length < maxMessages && feed.nextDeliveries === 0) {
      members.push(present(feed.take(), 'a feed with a next message has one to take'))
    }
    this.feed = feed
    this.message = first.message
    this.deliveries = first.deliveries
    this.messages = members.map(({ message }) => message)
    this.#members = members
  }

  get untilMs(): number {
    return this.#members.reduce((untilMs, member) => Math.min(untilMs, member.untilMs), Number.POSITIVE_INFINITY)
  }

  handled(isCommitted: boolean): void {
    const members = this.#members.splice(0)
    for (const member of members) member.handled(isCommitted && member === members.at(-1))
  }

  settle(): void {
    for (const member of this.#members.splice(0)) member.settle()
  }

  /** Last first, because a released message goes to the front of its feed. */
  release(): void {
    for (const member of this.#members.splice(0).toReversed()) member.release()
  }

  rollBack(): void {
    for (const member of this.#members.splice(0).toReversed()) member.rollBack()
  }

  async sendBack(send: SendBack, delayLevel: number): Promise<void> {
    await Promise.all(this.#members.map((member) => member.sendBack(send, delayLevel)))
  }

  async extend(milliseconds: number): Promise<void> {
    await Promise.all(this.#members.map((member) => member.extend(milliseconds)))
  }

  /**
   * Completes the messages that have succeeded, and passes the others to `handle`; in ordered mode only the first,
   * which blocks the rest. Returns the delay before the remaining ones are retried locally.
   */
  async failed(
    run: BatchRun,
    isOrdered: boolean,
    handle: (member: Delivery) => Promise<RetryDelayMs>,
  ): Promise<RetryDelayMs> {
    if (run.verdict !== 'rollback') {
      const members = this.#members
      const { errors } = run
      this.#members = members.filter((_, n) => errors[n] !== undefined)
      for (const [n, member] of members.entries()) if (errors[n] === undefined) member.handled(false)
    }
    const failed = this.#members
    const delaysMs = await Promise.all(failed.slice(0, isOrdered ? 1 : undefined).map(handle))
    const isSettled = (n: number): boolean => n < delaysMs.length && delaysMs[n] === undefined
    this.#members = failed.filter((_, n) => !isSettled(n))
    for (const [n, member] of failed.entries()) if (isSettled(n)) member.settle()
    return this.#members.length === 0 ? undefined : (delaysMs.find((delayMs) => delayMs !== undefined) ?? 0)
  }
}
