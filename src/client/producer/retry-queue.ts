/**
 * Sends that wait for a leader, or for a busy one to take more, *parked* by topic: they go on together when the route was
 * asked again or their pause is over, in the order in which they were sent. One alarm ends the pauses of all topics: sends
 * whose time comes about together go on in one turn, and share what it writes.
 */
import { Alarm } from '../../lib/alarm.ts'
import type { Clock } from '../../lib/clock.ts'
import type { RouteFailure } from './destinations.ts'
import type { Send } from './send.ts'

export interface RetryQueueDeps {
  readonly clock: Clock
  /** Fires when the producer closes: nobody goes on any more. */
  readonly closing: AbortSignal
  /** Asks for the topic's route; why there is none to try, if there is none. */
  readonly refresh: (topic: string) => Promise<RouteFailure | undefined>
  readonly goOn: (send: Send) => void
  /** There is no route to go on by. */
  readonly failed: (send: Send, failure: RouteFailure) => void
}

interface Parking {
  sends: Send[]
  /** Some of them wait for the route; otherwise a pause is enough. */
  needsRoute: boolean
}

interface Pause {
  untilMs: number
  readonly end: () => void
}

/** Pauses end at a multiple of this. */
export const PAUSE_MS = 50

export class RetryQueue {
  readonly #deps: RetryQueueDeps
  readonly #byTopic = new Map<string, Parking>()
  readonly #pauses = new Map<Parking, Pause>()
  readonly #alarm: Alarm

  constructor(deps: RetryQueueDeps) {
    this.#deps = deps
    this.#alarm = new Alarm(deps.clock, () => this.#endPauses())
  }

  /** `needsRoute`: the route may be stale; otherwise the send goes on after its pause (`backOff`). */
  add(send: Send, needsRoute: boolean): void {
    const { topic } = send.request
    const parking = this.#byTopic.get(topic)
    if (parking === undefined) {
      const fresh: Parking = { sends: [send], needsRoute }
      this.#byTopic.set(topic, fresh)
      void this.#recover(topic, fresh)
      return
    }
    parking.sends.push(send)
    parking.needsRoute ||= needsRoute
    const pause = this.#pauses.get(parking)
    if (pause !== undefined) this.#shorten(pause, [send])
  }

  /** Takes out those that `isWanted`. */
  take(isWanted: (send: Send) => boolean): Send[] {
    return [...this.#byTopic.values()].flatMap((parking) => {
      const taken = parking.sends.filter(isWanted)
      if (taken.length > 0) parking.sends = parking.sends.filter((send) => !isWanted(send))
      return taken
    })
  }

  /** When the time of the first of them is over; infinity where nobody is parked. */
  get firstDeadlineMs(): number {
    let firstMs = Number.POSITIVE_INFINITY
    for (const { sends } of this.#byTopic.values())
      for (const { deadlineMs } of sends) firstMs = Math.min(firstMs, deadlineMs)
    return firstMs
  }

  /** Until nobody is parked: refresh the route, or pause; then let everybody try again. */
  async #recover(topic: string, parking: Parking): Promise<void> {
    const { clock, closing, refresh, goOn, failed } = this.#deps
    while (parking.sends.length > 0 && !closing.aborted) {
      const { needsRoute } = parking
      parking.needsRoute = false
      const failure = needsRoute ? await refresh(topic) : await this.#pause(parking)
      // A newcomer has ended the pause. By the old route it would use up an attempt.
      if (!needsRoute && parking.needsRoute) continue
      const nowMs = clock.monotonicMs()
      const sends = parking.sends.filter((send) => pausedUntilMs(send) <= nowMs).sort((a, b) => a.order - b.order)
      parking.sends = parking.sends.filter((send) => pausedUntilMs(send) > nowMs)
      for (const send of sends) {
        if (failure === undefined) goOn(send)
        else failed(send, failure)
      }
    }
    this.#byTopic.delete(topic)
  }

  /** Until the first of them may go on; a newcomer may end it earlier. */
  #pause(parking: Parking): Promise<undefined> {
    return new Promise((resolve) => {
      const pause = { untilMs: Number.POSITIVE_INFINITY, end: () => resolve(undefined) }
      this.#pauses.set(parking, pause)
      this.#shorten(pause, parking.sends)
    })
  }

  /** Has `pause` end when the first of `sends` may go on, if that is sooner. */
  #shorten(pause: Pause, sends: readonly Send[]): void {
    let firstMs = Number.POSITIVE_INFINITY
    for (const send of sends) firstMs = Math.min(firstMs, pausedUntilMs(send))
    pause.untilMs = Math.min(pause.untilMs, Math.ceil(firstMs / PAUSE_MS) * PAUSE_MS)
    this.#alarm.before(pause.untilMs)
  }

  #endPauses(): void {
    const nowMs = this.#deps.clock.monotonicMs()
    let nextMs = Number.POSITIVE_INFINITY
    for (const [parking, { untilMs, end }] of this.#pauses) {
      if (untilMs > nowMs) nextMs = Math.min(nextMs, untilMs)
      else {
        this.#pauses.delete(parking)
        end()
      }
    }
    this.#alarm.before(nextMs)
  }
}

function pausedUntilMs({ backOff }: Send): number {
  return backOff?.untilMs ?? Number.NEGATIVE_INFINITY
}
