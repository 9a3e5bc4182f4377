/**
 * Tells whether a request has waited so long to be read that its client may time out before the response. That wait is
 * spent in socket buffers, where admission control cannot see it. Under overload, a server that executes such requests
 * in order stores nothing but messages whose senders have given up.
 *
 * Arrival times are unknown, so a request is overdue only if two upper bounds on its wait both exceed the limit:
 * - The time since the connection last had no unread input. A pipelining client can keep this high while every wait is
 *   short.
 * - The age of the newest request so far, by the client's clock. It is too high for a retry, or if that clock is
 *   behind.
 *
 * On a connection that clients share, a request cannot have waited longer than one that was read before it, from any
 * client. A wrong timestamp can therefore prevent refusals, but never causes those of another client.
 */
import type { Clock } from '../lib/clock.ts'
import { evictOldest } from '../lib/evict-oldest.ts'
import { INPUT_WAIT_MAX_MS } from '../domain/wait-limits.ts'

/** The reason that is given for refusing an overdue send. */
export const OVERDUE = 'the request waited too long to be read'

/**
 * A read of fewer bytes than this means that the kernel had no more input. A full read returns more, also after TLS.
 */
const SHORT_READ_BYTES = 49_152
const CLIENTS_AHEAD_MAX = 1_024

/** What the connections of a server share. */
export class InputWaits {
  readonly clock: Clock
  /** Infinity if no request is ever overdue. */
  readonly maxMs: () => number
  /** A socket that has not been paused since this time has had all of its input up to this time read. */
  polledMs = -Infinity
  #isArmed = false

  constructor(clock: Clock, maxMs = (): number => INPUT_WAIT_MAX_MS) {
    this.clock = clock
    this.maxMs = maxMs
  }

  /**
   * Advances `polledMs` to the present, once the event loop has read its sockets. That happens between timers and the
   * end of a turn.
   */
  awaitPoll(): void {
    if (this.#isArmed) return
    this.#isArmed = true
    this.clock.after(0, () => {
      this.#isArmed = false
      const nowMs = this.clock.monotonicMs()
      this.clock.endOfTurn(() => {
        this.polledMs = nowMs
      })
    })
  }
}

export class InputWait {
  readonly #shared: InputWaits
  /** The unread input arrived after this time. */
  #sinceMs = 0
  #pausedMs = 0
  /** Infinity while reading is paused. */
  #resumedMs = -Infinity
  #bytes = 0
  /** The latest time at which a request was made, by our wall clock. */
  #newestMs = 0
  /** How far the clocks of clients are known to be ahead of ours. */
  #aheadMs: Map<string, number> | undefined

  constructor(shared: InputWaits) {
    this.#shared = shared
  }

  /**
   * Whether a request may be overdue. Callers test this first, because it is cheaper than finding the time at which a
   * request was made.
   */
  get isBehind(): boolean {
    const { clock, polledMs, maxMs } = this.#shared
    return this.#resumedMs > polledMs && clock.monotonicMs() - this.#sinceMs > maxMs()
  }

  /**
   * For the request that was just read. `bornMs` is the wall-clock time at which the client made it, or 0 if that is
   * unknown. `client` tells apart the clients that share the connection.
   */
  isOverdue(bornMs: number, client = ''): boolean {
    if (!this.isBehind) return false
    const nowMs = this.#shared.clock.nowMs()
    if (bornMs > 0 && bornMs < Infinity) {
      const aheadMs = Math.max(this.#aheadMs?.get(client) ?? 0, bornMs - nowMs)
      if (aheadMs > 0) evictOldest((this.#aheadMs ??= new Map()).set(client, aheadMs), CLIENTS_AHEAD_MAX)
      this.#newestMs = Math.max(this.#newestMs, bornMs - aheadMs)
    }
    return nowMs - this.#newestMs > this.#shared.maxMs()
  }

  consumed(bytes: number): void {
    this.#bytes += bytes
  }

  /** Reading has stopped for lack of time. */
  paused(): void {
    if (this.#resumedMs === Infinity) return
    this.#pausedMs = this.#shared.clock.monotonicMs()
    if (this.#resumedMs <= this.#shared.polledMs) this.#caughtUp()
    this.#resumedMs = Infinity
  }

  /** The input that had been received is processed, and reading continues. */
  resumed(): void {
    if (this.#resumedMs !== Infinity) return
    if (this.#bytes < SHORT_READ_BYTES) this.#caughtUp()
    this.#bytes = 0
    this.#resumedMs = this.#shared.clock.monotonicMs()
    this.#shared.awaitPoll()
  }

  #caughtUp(): void {
    this.#sinceMs = this.#pausedMs
    this.#aheadMs = undefined
  }
}
