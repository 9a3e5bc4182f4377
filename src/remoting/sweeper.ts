/**
 * One timer for the timeouts of all connections, since sweeping thousands of them is expensive. It fires at the
 * earliest deadline, and every few seconds to detect idle connections.
 */
import { Alarm } from '../lib/alarm.ts'
import type { Clock } from '../lib/clock.ts'
import type { Connection } from './connection.ts'
import { SWEEP_MS } from './limits.ts'

const IDLE_CHECK_MS = 5_000

export class Sweeper {
  readonly #clock: Clock
  readonly #connections: () => Iterable<Pick<Connection, 'sweep'>>
  readonly #alarm: Alarm
  #closed = false

  /** `connections` returns the open connections. No timer runs while there are none. */
  constructor(clock: Clock, connections: () => Iterable<Pick<Connection, 'sweep'>>) {
    this.#clock = clock
    this.#connections = connections
    // Timers fire before sockets are read. After a stall, process buffered responses before expiring requests.
    this.#alarm = new Alarm(clock, () => clock.endOfTurn(() => this.#sweepAll()))
  }

  /** Schedules a sweep for `deadlineMs`, coalescing nearby deadlines. */
  readonly onDeadline = (deadlineMs: number): void => {
    if (!this.#closed) this.#alarm.fireBy(Math.max(deadlineMs, this.#clock.monotonicMs() + SWEEP_MS))
  }

  /** Starts periodic sweeps for a new connection. */
  opened(): void {
    this.onDeadline(this.#clock.monotonicMs() + IDLE_CHECK_MS)
  }

  close(): void {
    this.#closed = true
    this.#alarm.cancel()
  }

  #sweepAll(): void {
    const nowMs = this.#clock.monotonicMs()
    let nextMs = Number.POSITIVE_INFINITY
    for (const connection of this.#connections()) {
      nextMs = Math.min(nextMs, connection.sweep(nowMs), nowMs + IDLE_CHECK_MS)
    }
    if (nextMs < Number.POSITIVE_INFINITY) this.onDeadline(nextMs)
  }
}
