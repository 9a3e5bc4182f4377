/**
 * Stores how far the queues of a consumer are consumed: at each broker group one commit behind the other, so that none overtakes
 * another, and one that is away keeps no other waiting.
 */
import type { Clock } from '../../lib/clock.ts'
import { toError } from '../../lib/errors.ts'
import type { Log } from '../../lib/log.ts'
import { controllerForMany, forMany } from '../core/signals.ts'
import { FailureReporter } from '../core/failure-reporter.ts'
import type { OffsetStore } from './offset-store.ts'
import type { QueueFeed } from './queue-feed.ts'

export interface OffsetCommitsDeps {
  readonly clock: Clock
  readonly store: OffsetStore
  readonly log: Log
}

/** Within this time after it is back a consumer and the others agree on who has which queue. */
const AGREED_MS = 30_000

/** Queues of a broker group that are given up, and what stores them. */
interface Given {
  readonly feeds: QueueFeed[]
  readonly stored: Promise<Error | undefined>
}

export class OffsetCommits {
  readonly #deps: OffsetCommitsDeps
  /** By broker group, the last one that is under way. */
  readonly #last = new Map<string, Promise<Error | undefined>>()
  /** By broker group. */
  readonly #given = new Map<string, Given>()
  /** By broker group, where the last one failed. */
  readonly #troubles = new Map<string, FailureReporter>()
  /** What was read or stored last. */
  readonly #known = new WeakMap<QueueFeed, number>()
  /** Queues that others may have, or have had, until when (monotonic); infinity before this consumer is back. */
  readonly #doubts = new WeakMap<QueueFeed, number>()
  /** Fires with the next doubt. */
  #sure = controllerForMany()

  constructor(deps: OffsetCommitsDeps) {
    this.#deps = deps
  }

  /** The queue begins; `stored` is what was read of it. */
  begun(feed: QueueFeed, stored: number | undefined): void {
    if (stored === undefined) return
    this.#known.set(feed, stored)
    if (stored === feed.messages.commitOffset) feed.noteCommitted(stored)
  }

  /** A broker may have lost sight of this consumer, and let others have its queues. */
  doubt(feeds: readonly QueueFeed[]): void {
    for (const feed of feeds) this.#doubts.set(feed, Number.POSITIVE_INFINITY)
    this.#sure.abort()
    this.#sure = controllerForMany()
  }

  /** Whether some are under way at the queue's broker group, or wait for those before them. */
  isBusy({ queue }: QueueFeed): boolean {
    return this.#last.has(queue.brokerName)
  }

  /** Stores what is not stored yet. Resolves with the failure, if there was one. */
  async commit(feeds: () => readonly QueueFeed[], signal?: AbortSignal): Promise<Error | undefined> {
    const names = new Set(feeds().map(({ queue }) => queue.brokerName))
    const results = [...names].map((name) =>
      this.#commitAt(name, () => feeds().filter(({ queue }) => queue.brokerName === name), signal),
    )
    return (await Promise.all(results)).find((failure) => failure !== undefined)
  }

  /**
   * The same of a queue that is given up, together with all others that are: their next owners do not wait for long, and a
   * broker that is away costs its time once.
   */
  handOver(feed: QueueFeed, signal: AbortSignal): Promise<Error | undefined> {
    const { brokerName } = feed.queue
    let given = this.#given.get(brokerName)
    if (given === undefined) {
      const feeds: QueueFeed[] = []
      const take = (): readonly QueueFeed[] => {
        this.#given.delete(brokerName)
        return feeds
      }
      given = { feeds, stored: this.#commitAt(brokerName, take, signal) }
      this.#given.set(brokerName, given)
    }
    given.feeds.push(feed)
    return given.stored
  }

  async #commitAt(
    brokerName: string,
    feeds: () => readonly QueueFeed[],
    signal: AbortSignal | undefined,
  ): Promise<Error | undefined> {
    const before = this.#last.get(brokerName) ?? Promise.resolve()
    const result = before.then(() => this.#commitSurely(brokerName, feeds(), signal))
    this.#last.set(brokerName, result)
    const failure = await result
    if (this.#last.get(brokerName) === result) this.#last.delete(brokerName)
    return failure
  }

  /**
   * A commit that is on its way when a connection breaks is repeated as soon as there is one again. Others may have gone further by
   * then: it is taken back, and made anew behind a look at where they are.
   */
  async #commitSurely(
    brokerName: string,
    feeds: readonly QueueFeed[],
    signal: AbortSignal | undefined,
  ): Promise<Error | undefined> {
    for (;;) {
      const sure = this.#sure.signal
      const failure = await this.#commitNow(
        brokerName,
        feeds,
        signal === undefined ? sure : forMany(AbortSignal.any([signal, sure])),
      )
      if (failure === undefined || !sure.aborted || signal?.aborted === true) return failure
    }
  }

  async #commitNow(brokerName: string, feeds: readonly QueueFeed[], signal: AbortSignal): Promise<Error | undefined> {
    try {
      const looked = await Promise.all(feeds.map((feed) => this.#lookAtDoubtful(feed, signal)))
      const due = feeds.flatMap((feed, at) => {
        if (looked[at] !== true) return []
        const queueOffset = feed.uncommitted
        return queueOffset === undefined ? [] : [{ feed, messages: feed.messages, queue: feed.queue, queueOffset }]
      })
      const offsets = due.map(({ queue, queueOffset }) => ({ queue, queueOffset }))
      if (offsets.length > 0) await this.#deps.store.commit(offsets, signal)
      // Also where nothing was left to store: what could not be is another member's by now.
      this.#troubles.delete(brokerName)
      for (const { feed, messages, queueOffset } of due) {
        this.#known.set(feed, queueOffset)
        if (feed.messages === messages) feed.noteCommitted(queueOffset)
      }
      return undefined
    } catch (error) {
      const trouble =
        this.#troubles.get(brokerName) ?? new FailureReporter(this.#deps, 'storing how far queues are consumed fails')
      this.#troubles.set(brokerName, trouble)
      trouble.met(error, { brokerName })
      return toError(error)
    }
  }

  /**
   * Where another member went further, the queue goes on there: to store its own place would take the group back. False: there was
   * nothing to store, and the stored place was not looked at. What comes while others are looked at waits for the next commit.
   */
  async #lookAtDoubtful(feed: QueueFeed, signal: AbortSignal): Promise<boolean> {
    if (!this.#doubts.has(feed)) return true
    if (feed.uncommitted === undefined) return false
    const stored = await this.#deps.store.read(feed.queue, signal)
    const nowMs = this.#deps.clock.monotonicMs()
    const untilMs = Math.min(this.#doubts.get(feed) ?? nowMs, nowMs + AGREED_MS)
    if (untilMs > nowMs) this.#doubts.set(feed, untilMs)
    else this.#doubts.delete(feed)
    if (stored === undefined || stored === this.#known.get(feed) || stored <= feed.messages.commitOffset) return true
    this.#deps.log.info({ queue: feed.queue, queueOffset: stored }, 'another member went on with a queue')
    feed.reset(stored)
    this.begun(feed, stored)
    return true
  }
}
