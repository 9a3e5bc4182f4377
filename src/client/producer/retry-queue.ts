/**
 * Parks sends by topic while they wait for a route refresh or a backoff, and resumes them in their original order. One
 * timer serves all topics, so that sends due at similar times resume in one turn and share socket writes.
 */
import { Alarm } from '../../lib/alarm.ts'
import type { Clock } from '../../lib/clock.ts'
import type { Send } from './send.ts'

/** The reason why a topic has no usable route. */
export interface RouteFailure {
  readonly code: 'CLIENT_NO_ROUTE' | 'CLIENT_NO_LEADER' | 'CLIENT_NO_NAMESRV' | 'CLIENT_OPTION'
  readonly error: Error
  /** Whether the failure counts against `retries`. */
  readonly counts: boolean
}

export interface RetryQueueDeps {
  readonly clock: Clock
  /** Aborted when the producer closes. */
  readonly closing: AbortSignal
  /** Refreshes the topic's route. Resolves with the reason if no route is available. */
  readonly refresh: (topic: string) => Promise<RouteFailure | undefined>
  readonly resume: (send: Send) => void
  /** Called for each due send if no route is available. */
  readonly failed: (send: Send, failure: RouteFailure) => void
}

interface TopicQueue {
  sends: Send[]
  /** Whether any send needs a route refresh rather than just a backoff. */
  needsRoute: boolean
}

interface Pause {
  untilMs: number
  readonly end: () => void
}

/** Backoff deadlines are rounded up to a multiple of this. */
export const PAUSE_MS = 50

export class RetryQueue {
  readonly #deps: RetryQueueDeps
  readonly #byTopic = new Map<string, TopicQueue>()
  readonly #pauses = new Map<TopicQueue, Pause>()
  readonly #alarm: Alarm

  constructor(deps: RetryQueueDeps) {
    this.#deps = deps
    this.#alarm = new Alarm(deps.clock, () => this.#endPauses())
  }

  /** Parks a send until the route is refreshed (`needsRoute`) or its backoff expires. */
  add(send: Send, needsRoute: boolean): void {
    const { topic } = send.request
    const parked = this.#byTopic.get(topic)
    if (parked === undefined) {
      const created: TopicQueue = { sends: [send], needsRoute }
      this.#byTopic.set(topic, created)
      void this.#recover(topic, created)
      return
    }
    parked.sends.push(send)
    parked.needsRoute ||= needsRoute
    const pause = this.#pauses.get(parked)
    if (pause !== undefined) this.#shorten(pause, [send])
  }

  /** Removes and returns the sends that match the predicate. */
  take(matches: (send: Send) => boolean): Send[] {
    return [...this.#byTopic.values()].flatMap((parked) => {
      const taken = parked.sends.filter(matches)
      if (taken.length > 0) parked.sends = parked.sends.filter((send) => !matches(send))
      return taken
    })
  }

  /** The earliest send deadline, or Infinity if nothing is parked. */
  get firstDeadlineMs(): number {
    let firstMs = Number.POSITIVE_INFINITY
    for (const { sends } of this.#byTopic.values()) {
      for (const { deadlineMs } of sends) firstMs = Math.min(firstMs, deadlineMs)
    }
    return firstMs
  }

  /** Repeatedly refreshes the route or backs off, then resumes the due sends, until the topic has no parked sends. */
  async #recover(topic: string, parked: TopicQueue): Promise<void> {
    const { clock, closing, refresh, resume, failed } = this.#deps
    while (parked.sends.length > 0 && !closing.aborted) {
      const { needsRoute } = parked
      parked.needsRoute = false
      const failure = needsRoute ? await refresh(topic) : await this.#pause(parked)
      // A send parked during the backoff needs a refresh first; a stale route would waste one of its attempts.
      if (!needsRoute && parked.needsRoute) continue
      const nowMs = clock.monotonicMs()
      const sends = parked.sends.filter((send) => pausedUntilMs(send) <= nowMs).sort((a, b) => a.order - b.order)
      parked.sends = parked.sends.filter((send) => pausedUntilMs(send) > nowMs)
      for (const send of sends) {
        if (failure === undefined) resume(send)
        else failed(send, failure)
      }
    }
    this.#byTopic.delete(topic)
  }

  /** Waits until the earliest backoff expires. A newly parked send can shorten the wait. */
  #pause(parked: TopicQueue): Promise<undefined> {
    return new Promise((resolve) => {
      const pause = { untilMs: Number.POSITIVE_INFINITY, end: () => resolve(undefined) }
      this.#pauses.set(parked, pause)
      this.#shorten(pause, parked.sends)
    })
  }

  /** Shortens `pause` to the earliest backoff deadline of `sends`. */
  #shorten(pause: Pause, sends: readonly Send[]): void {
    let firstMs = Number.POSITIVE_INFINITY
    for (const send of sends) firstMs = Math.min(firstMs, pausedUntilMs(send))
    pause.untilMs = Math.min(pause.untilMs, Math.ceil(firstMs / PAUSE_MS) * PAUSE_MS)
    this.#alarm.fireBy(pause.untilMs)
  }

  #endPauses(): void {
    const nowMs = this.#deps.clock.monotonicMs()
    let nextMs = Number.POSITIVE_INFINITY
    for (const [parked, { untilMs, end }] of this.#pauses) {
      if (untilMs > nowMs) nextMs = Math.min(nextMs, untilMs)
      else {
        this.#pauses.delete(parked)
        end()
      }
    }
    this.#alarm.fireBy(nextMs)
  }
}

function pausedUntilMs({ backOff }: Send): number {
  return backOff?.untilMs ?? Number.NEGATIVE_INFINITY
}
