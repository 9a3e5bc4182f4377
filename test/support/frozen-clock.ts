import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import type { Socket } from 'node:net'
import { setImmediate as turn } from 'node:timers/promises'
import { onTestFinished } from 'vitest'
import { systemClock } from '../../src/lib/clock.ts'
import { ManualClock } from './manual-clock.ts'
import { until } from './until.ts'

const STEP_MS = 100
/** Turns of the event loop between reading a request and writing its response, with a margin. */
const QUIET_TURNS = 4

/** Whether `socket` is connected, and its other end, one of `sockets`, is open and has read all that it was sent. */
const isSettled = (socket: Socket, _index: number, sockets: readonly Socket[]): boolean =>
  !socket.connecting &&
  !socket.writableEnded &&
  socket.writableLength === 0 &&
  sockets.some(
    ({ localPort, remotePort, bytesRead }) =>
      localPort === socket.remotePort && remotePort === socket.localPort && bytesRead === socket.bytesWritten,
  )

/** A manual clock for code that uses real sockets: the wall clock and the turns of the event loop are real. */
export class FrozenClock extends ManualClock {
  readonly #sockets: Socket[] = []

  constructor() {
    super()
    const track = (message: unknown): void => void this.#sockets.push(Object(message).socket)
    for (const channel of ['net.client.socket', 'net.server.socket']) {
      subscribe(channel, track)
      onTestFinished(() => void unsubscribe(channel, track))
    }
  }

  override nowMs(): number {
    return systemClock.nowMs()
  }

  override endOfTurn(run: () => void): void {
    systemClock.endOfTurn(run)
  }

  /**
   * Advances until `holds` returns true. Time stands still while anything is in transit between the sockets opened
   * since the clock was created, so a timeout expires only if the peer really does not respond.
   */
  async advanceUntil(description: string, holds: () => boolean, limitMs = 120_000): Promise<void> {
    for (let passedMs = 0; passedMs <= limitMs; passedMs += STEP_MS) {
      await this.#settle()
      if (holds()) return
      this.advance(STEP_MS)
    }
    throw new Error(`timed out waiting for: ${description}`)
  }

  /** Advances like {@link advanceUntil} until `work` settles, and returns its result. */
  async advanceThrough<T>(work: Promise<T>): Promise<T> {
    let isDone = false
    const finish = (): void => {
      isDone = true
    }
    work.then(finish, finish)
    await this.advanceUntil('a call to finish', () => isDone)
    return work
  }

  async #settle(): Promise<void> {
    const isQuiet = (): boolean => this.#sockets.filter(({ destroyed }) => !destroyed).every(isSettled)
    for (let turns = 0; turns < QUIET_TURNS; turns++) {
      await turn()
      if (isQuiet()) continue
      await until('the sockets settle', isQuiet)
      turns = -1
    }
  }
}
