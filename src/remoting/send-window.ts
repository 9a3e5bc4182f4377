/**
 * Refuses the excess of one connection's sends where they are read, which costs a fraction of a refusal by the broker.
 *
 * Only the broker can tell an overload from a burst or a stall, and knows which owners to spare. A window therefore
 * applies from the broker's refusal of one of the connection's sends, for as long as refusals continue. A send is then
 * refused if either holds:
 * - The sends in flight have waited, and exceed what was served in the last `targetMs`. By Little's law, that keeps
 *   their wait near `targetMs`, whichever stage is the slow one.
 * - Input has accumulated in the socket, and the broker has enough to do. The queue would otherwise grow in the client,
 *   where sends time out unanswered. Refusing while the broker has nothing to do would starve it, because a client that
 *   replaces each refused send keeps its socket full.
 */
import type { Clock } from '../lib/clock.ts'
import type { InputWait } from '../net/input-wait.ts'
import type { RemotingCommand } from './command.ts'
import type { Fields } from './fields.ts'
import type { Reply } from './route.ts'

/** Counts a refusal and returns its reply, or returns undefined if the broker must see the send. */
export type Refuse = (fields: Fields, cause: string, client: string) => Reply | undefined

/** They may change at run time. */
export interface WindowLimits {
  /** No send is refused for a shorter wait. Infinity turns the windows off. */
  readonly waitMinMs: number
  readonly targetMs: number
}

/** What the connections of a server share. */
export interface Overload {
  readonly limits: WindowLimits
  /** Whether a request may be refused. */
  readonly isSend: (command: RemotingCommand) => boolean
  readonly refuse: Refuse
}

/** Added to every window. It lets a window grow from nothing, and makes those of competing connections converge. */
const SPARE_BYTES = 65_536
/** This much of a backlog behind an overdue send is about as old, and is refused without a look at its timestamps. */
const OVERDUE_BYTES = 16_384

export class SendWindow {
  /** Whether the broker has requests of this connection left to start. Only an I/O thread can be ahead of it. */
  isBrokerFed = false
  readonly #limits: WindowLimits
  readonly #inputWait: Pick<InputWait, 'backlogMs'>
  readonly #clock: Pick<Clock, 'monotonicMs'>
  #bytes = 0
  /** That of the broker's last refusal. The other fields are maintained only while it is set. */
  #cause: string | undefined
  #refusedMs = 0
  #overdueBytes = 0
  /** The oldest send in flight is no older than this, if sends are served in order. */
  #oldestMs = 0
  /** The bytes served since `#periodMs`, and in the period before. */
  #servedBytes = 0
  #servedBeforeBytes = 0
  #periodMs = 0

  constructor(limits: WindowLimits, inputWait: Pick<InputWait, 'backlogMs'>, clock: Pick<Clock, 'monotonicMs'>) {
    this.#limits = limits
    this.#inputWait = inputWait
    this.#clock = clock
  }

  /** The cause for which the send that was just read is to be refused, if any. */
  excessCause(bytes: number): string | undefined {
    if (this.#cause === undefined) return undefined
    const { waitMinMs, targetMs } = this.#limits
    const nowMs = this.#clock.monotonicMs()
    // An overload causes refusals all the time. A longer memory would let periodic bursts keep a window for ever.
    if (nowMs - this.#refusedMs > targetMs / 2) {
      this.#cause = undefined
      return undefined
    }
    this.#overdueBytes -= bytes
    const isBacklogged = (this.isBrokerFed || this.#overdueBytes >= 0) && this.#inputWait.backlogMs > waitMinMs
    const isFull = nowMs - this.#oldestMs > waitMinMs && this.#bytes > this.#recentBytes(nowMs) + SPARE_BYTES
    if (!isBacklogged && !isFull) return undefined
    this.#refusedMs = nowMs
    return isFull ? this.#cause : 'inputWait'
  }

  /** A send goes to the broker. Pass the result to `ended`. */
  started(bytes: number): number {
    const startMs = this.#cause === undefined ? 0 : this.#clock.monotonicMs()
    if (this.#bytes === 0) this.#oldestMs = startMs
    this.#bytes += bytes
    return startMs
  }

  ended(bytes: number, startMs: number, { overload }: Reply): void {
    this.#bytes -= bytes
    if (overload !== undefined) return this.#refusedByBroker(overload)
    if (this.#cause === undefined) return
    this.#oldestMs = Math.max(this.#oldestMs, startMs)
    this.#advance(this.#clock.monotonicMs())
    this.#servedBytes += bytes
  }

  #refusedByBroker(cause: string): void {
    this.#refusedMs = this.#clock.monotonicMs()
    if (this.#cause === undefined) this.#oldestMs = this.#refusedMs
    this.#cause = cause
    if (cause === 'inputWait') this.#overdueBytes = OVERDUE_BYTES
  }

  /** An estimate of the bytes served in the last `targetMs`. */
  #recentBytes(nowMs: number): number {
    this.#advance(nowMs)
    return this.#servedBytes + this.#servedBeforeBytes * (1 - (nowMs - this.#periodMs) / this.#limits.targetMs)
  }

  #advance(nowMs: number): void {
    const { targetMs } = this.#limits
    const periods = Math.floor((nowMs - this.#periodMs) / targetMs)
    if (periods === 0) return
    this.#servedBeforeBytes = periods === 1 ? this.#servedBytes : 0
    this.#servedBytes = 0
    this.#periodMs += periods * targetMs
  }
}
