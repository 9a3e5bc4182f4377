/**
 * Tells whether a request has waited so long to be read that its client may time out before the response. That wait is
 * spent in socket buffers, where admission control cannot see it. Under overload, a server that executes such requests
 * in order stores nothing but messages whose senders have given up.
 *
 * Arrival times are unknown, so a request is overdue only if two upper bounds on its wait both exceed the limit:
 * - The time since the connection last had no unread input. A pipelining client can keep this high while every wait is
 *   short.
 * - The age of the newest request so far, by its timestamp. It is too high for a retry.
 *
 * A client's clock may be wrong by any amount. Its timestamps are therefore compared with those of its own requests
 * that did not wait.
 *
 * On a connection that clients share, a request cannot have waited longer than one that was read before it, from any
 * client. A wrong timestamp can therefore prevent refusals, but never causes those of another client.
 */
import type { Clock } from '../lib/clock.ts'
import { type LruCache, lruCache } from '../lib/lru-cache.ts'
import { INPUT_WAIT_MAX_MS } from '../domain/wait-limits.ts'

/** The reason that is given for refusing an overdue send. */
export const OVERDUE = 'the request waited too long to be read'

/**
 * A read of fewer bytes than this means that the kernel had no more input. A full read returns more, also after TLS.
 */
export const SHORT_READ_BYTES = 49_152
const CLIENTS_MAX = 1_024
/** While no request waits, a connection looks at one timestamp in this time. */
const SAMPLE_PERIOD_MS = 100
/** The clock of a client may be set at any time, so a measurement is replaced once it is this old. */
const CLOCK_MEMORY_MS = 5_000

/** The least by which the recent timestamps of a client were behind our clock. Negative if they were ahead. */
interface ClientClock {
  readonly behindMs: number
  readonly measuredAtMs: number
}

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
  /** Whether the socket had more than one read's worth when reading last continued. */
  #wasFull = false
  /** The latest time at which a request was made, by our wall clock. */
  #newestMs = 0
  #clocks: LruCache<string, ClientClock> | undefined
  #sampledAtMs = -Infinity

  constructor(shared: InputWaits) {
    this.#shared = shared
  }

  /** Whether a request may be overdue. */
  get isBehind(): boolean {
    const { polledMs, clock, maxMs } = this.#shared
    return this.#resumedMs > polledMs && clock.monotonicMs() - this.#sinceMs > maxMs()
  }

  /** For how long input has been arriving faster than it is read. */
  get backlogMs(): number {
    const { polledMs, clock } = this.#shared
    const isFull = this.#wasFull || this.#bytes >= SHORT_READ_BYTES
    return isFull && this.#resumedMs > polledMs ? clock.monotonicMs() - this.#sinceMs : 0
  }

  /** Whether `isOverdue` has any use for the next request. This is cheaper than finding the request's timestamp. */
  get needsTimestamp(): boolean {
    return this.isBehind || this.#shared.clock.monotonicMs() - this.#sampledAtMs >= SAMPLE_PERIOD_MS
  }

  /**
   * For the request that was just read. `bornMs` is the wall-clock time at which the client made it, or 0 if that is
   * unknown. `client` tells apart the clients that share the connection. A request that has not waited shows how wrong
   * the client's clock is, so one that was held for another reason must be passed only if `isBehind`. A request
   * whose client waits `extraMs` longer than a stock client may be that much older.
   */
  isOverdue(bornMs: number, client = '', extraMs = 0): boolean {
    const { isBehind } = this
    const nowMs = this.#shared.clock.nowMs()
    if (bornMs > 0 && bornMs < Infinity) {
      this.#measureClock(client, nowMs - bornMs, isBehind)
      if (isBehind) this.#newestMs = Math.max(this.#newestMs, bornMs + this.clockBehindMs(client))
    }
    if (!isBehind) return false
    return nowMs - this.#newestMs > this.#shared.maxMs() + extraMs
  }

  /** How far the client's clock is behind ours. It is taken to be right until a request has shown otherwise. */
  clockBehindMs(client = ''): number {
    return this.#clocks?.get(client)?.behindMs ?? 0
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
    else this.#wasFull = true
    this.#bytes = 0
    this.#resumedMs = this.#shared.clock.monotonicMs()
    this.#shared.awaitPoll()
  }

  #measureClock(client: string, behindMs: number, hasWaited: boolean): void {
    const measuredAtMs = this.#shared.clock.monotonicMs()
    if (!hasWaited) this.#sampledAtMs = measuredAtMs
    const isOutdated = measuredAtMs - (this.#clocks?.get(client)?.measuredAtMs ?? -Infinity) > CLOCK_MEMORY_MS
    if (behindMs < this.clockBehindMs(client) || (isOutdated && !hasWaited)) {
      this.#clocks ??= lruCache(CLIENTS_MAX)
      this.#clocks.set(client, { behindMs, measuredAtMs })
    }
  }

  #caughtUp(): void {
    this.#sinceMs = this.#pausedMs
    this.#wasFull = false
  }
}
