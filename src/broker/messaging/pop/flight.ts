/**
 * The messages that one pop has taken, in order, from a queue or a lite key. They block it until all are acknowledged
 * or visible again. The tables of ordered pops and of lite keys change a flight during apply, and each stores it in an
 * encoding of its own.
 */
import type { Clock } from '../../../lib/clock.ts'
import { isString, tupleOf } from '../../../lib/guards.ts'
import type { PopRecipient } from '../../foundation/api/shapes.ts'
import { Invisibility, type NewVisibility } from './invisibility.ts'
import { listOf, numbersOf } from './lists.ts'

type EncodedRecipient = readonly [response: string, consumer: string]
export const isRecipient = tupleOf<[...EncodedRecipient]>(isString, isString)

export const encodeRecipient = (holder: PopRecipient | undefined): EncodedRecipient | undefined =>
  holder && [holder.response, holder.consumer]

export function decodeRecipient(value: unknown): PopRecipient | undefined {
  if (value === undefined || value === null) return undefined
  const [response, consumer] = listOf(value)
  return { response: String(response), consumer: String(consumer) }
}

export interface FlightState {
  readonly popTimeMs: number
  /** Applies to the messages whose `visibleMs` is 0. */
  readonly invisibleMs: number
  /** Empty if there is none. */
  readonly attemptId: string
  readonly offsets: readonly number[]
  /** The queue offset at which the group continues once all of the messages are acknowledged. */
  readonly end: number
  /** For each message, the wall-clock time at which it becomes visible, if that was changed; otherwise 0. */
  readonly visibleMs: number[]
  readonly acked: boolean[]
  /** For each message, whether its next delivery does not count as a retry. */
  readonly uncounted: boolean[]
}

export class Flight implements FlightState {
  readonly popTimeMs: number
  readonly invisibleMs: number
  readonly attemptId: string
  readonly offsets: readonly number[]
  readonly end: number
  readonly visibleMs: number[]
  readonly acked: boolean[]
  readonly uncounted: boolean[]
  readonly invisibility: Invisibility
  #holder: PopRecipient | undefined
  #releasedMs: number | undefined

  /**
   * @param hold What `encodeHold` returned.
   * @param countedUntil Limits the wall-clock time until which this node hides a message.
   */
  constructor(
    clock: Clock,
    state: FlightState,
    [recipient, releasedMs, storedMs]: readonly unknown[],
    countedUntil = (visibleMs: number): number => visibleMs,
  ) {
    this.popTimeMs = state.popTimeMs
    this.invisibleMs = state.invisibleMs
    this.attemptId = state.attemptId
    this.offsets = state.offsets
    this.end = state.end
    this.visibleMs = state.visibleMs
    this.acked = state.acked
    this.uncounted = state.uncounted
    this.#holder = decodeRecipient(recipient)
    this.#releasedMs = Number(releasedMs) || undefined
    const untilMs = this.acked.map((isAcked, at) => (isAcked ? -Infinity : countedUntil(this.visibleAt(at))))
    const durationsMs = storedMs === undefined ? undefined : numbersOf(storedMs)
    this.invisibility = new Invisibility(clock, this.popTimeMs, untilMs, durationsMs)
  }

  static start(
    clock: Clock,
    pop: Pick<FlightState, 'popTimeMs' | 'invisibleMs' | 'attemptId'>,
    { offsets, end }: Pick<FlightState, 'offsets' | 'end'>,
    holder: PopRecipient | undefined,
  ): Flight {
    const { popTimeMs, invisibleMs, attemptId } = pop
    const visibleMs = offsets.map(() => 0)
    const acked = offsets.map(() => false)
    const state = { popTimeMs, invisibleMs, attemptId, offsets, end, visibleMs, acked, uncounted: acked.slice() }
    const flight = new Flight(clock, state, [])
    flight.handTo(holder)
    return flight
  }

  /** The response or consumer that has the messages, and for which gateways renew them (`recipients.ts`). */
  get holder(): PopRecipient | undefined {
    return this.#holder
  }

  /**
   * The id by which gateways report the recipient: that of the response until it has arrived, and then that of the
   * consumer.
   */
  get recipientId(): string | undefined {
    return this.#holder && (this.#holder.response || this.#holder.consumer)
  }

  /** The id of the response, until it is known to have arrived. */
  get unconfirmedId(): string | undefined {
    return this.#holder?.response || undefined
  }

  get isReleased(): boolean {
    return this.#releasedMs !== undefined
  }

  /** Whether all of the messages are acknowledged. */
  get isFinished(): boolean {
    return !this.acked.includes(false)
  }

  /** The first unacknowledged queue offset, or else `end`. */
  get next(): number {
    const first = this.acked.indexOf(false)
    return first < 0 ? this.end : (this.offsets[first] ?? 0)
  }

  /** How much longer the messages block their queue or key without further acknowledgements; zero or less if not. */
  get remainingMs(): number {
    return this.invisibility.remainingMs
  }

  /**
   * The earliest `popTimeMs` with which the next pop is accepted on apply. The leader decides by its monotonic clock,
   * which replicas do not share, so they check what the log has. Once `remainingMs` has run out, it lies in the future
   * only if the clock has gone back.
   */
  get earliestPopTimeMs(): number {
    let lastMs = -Infinity
    for (let at = 0; at < this.offsets.length; at++) {
      if (this.acked[at] !== true) lastMs = Math.max(lastMs, this.visibleAt(at))
    }
    return Math.min(lastMs, this.#releasedMs ?? Infinity)
  }

  /** Whether the message is in this flight, and not acknowledged. */
  isPending(queueOffset: number): boolean {
    return this.acked[this.offsets.indexOf(queueOffset)] === false
  }

  /** The wall-clock time at which the message at this position becomes visible. */
  visibleAt(at: number): number {
    const changedMs = this.visibleMs[at] ?? 0
    return changedMs > 0 ? changedMs : this.popTimeMs + this.invisibleMs
  }

  /** On the leader, when it proposes to hide the message: see `Invisibility.extend`. */
  extend(queueOffset: number, invisibleMs: number): void {
    this.invisibility.extend(this.offsets.indexOf(queueOffset), invisibleMs)
  }

  acknowledge(at: number): void {
    this.acked[at] = true
    this.invisibility.settle(at)
  }

  hide(at: number, visibility: NewVisibility, isUncounted: boolean, isRenewal: boolean): void {
    this.visibleMs[at] = visibility.visibleMs
    this.uncounted[at] = isUncounted
    this.invisibility.change(at, visibility, isRenewal)
    // The consumer has chosen when the message reappears, so the flight is no longer renewed for it.
    if (!isRenewal) this.handTo(undefined)
  }

  /** Also undoes a release. */
  handTo(holder: PopRecipient | undefined): void {
    this.#holder = holder
    this.#releasedMs = undefined
  }

  /** Records that the consumer has the messages. */
  confirm(): void {
    this.handTo({ response: '', consumer: this.#holder?.consumer ?? '' })
  }

  /** Lets a pop at `nowMs` take the messages from their recipient. */
  release(nowMs: number): void {
    this.#releasedMs = nowMs
  }

  /** The last fields of a stored row. Those that are absent are left out, unless a later one is present. */
  encodeHold(): unknown[] {
    const { storedMs } = this.invisibility
    const recipient = [encodeRecipient(this.#holder) ?? null, this.#releasedMs ?? 0]
    if (storedMs !== undefined) return [...recipient, storedMs]
    return this.#holder === undefined ? [] : recipient
  }
}

/** Without a flight, nothing is blocked. */
export const remainingMsOf = (flight: Flight | undefined): number => flight?.remainingMs ?? 0
