/**
 * Commits a consumer's offsets. Commits are serialized per broker group, so they cannot be reordered and an unavailable
 * group does not delay the others.
 */
import { GAP_STEP } from '../../domain/queue-gaps.ts'
import type { Clock } from '../../lib/clock.ts'
import { toError } from '../../lib/errors.ts'
import type { Log } from '../../lib/log.ts'
import type { CommitKind } from '../core/broker-client.ts'
import { FailureReporter } from '../core/failure-reporter.ts'
import { sharedController, withoutListenerLimit } from '../core/signals.ts'
import type { OffsetStore } from './offset-store.ts'
import type { QueueFeed } from './queue-feed.ts'

export interface OffsetCommitsDeps {
  readonly clock: Clock
  readonly store: OffsetStore
  readonly log: Log
}

/** Time after reconnecting within which the group's assignment is assumed to converge. */
const CONVERGENCE_MS = 30_000

/** The revoked queues of one broker group and their shared commit. */
interface RevokedBatch {
  readonly feeds: QueueFeed[]
  readonly stored: Promise<Error | undefined>
}

export class OffsetCommits {
  readonly #deps: OffsetCommitsDeps
  /** Broker name → the last pending commit. */
  readonly #last = new Map<string, Promise<Error | undefined>>()
  /** By broker name. */
  readonly #revoked = new Map<string, RevokedBatch>()
  /** Broker name → failure reporter, present while commits are failing. */
  readonly #failures = new Map<string, FailureReporter>()
  /** The offset last read from or written to the store. */
  readonly #stored = new WeakMap<QueueFeed, number>()
  /**
   * Feeds that another member may have consumed → monotonic time until which commits are verified. Infinity until the
   * first check after reconnecting.
   */
  readonly #unverified = new WeakMap<QueueFeed, number>()
  /** Aborted on the next connection loss. */
  #connected = sharedController()

  constructor(deps: OffsetCommitsDeps) {
    this.#deps = deps
  }

  /** Registers a new feed with the offset read from the store. */
  track(feed: QueueFeed, stored: number | undefined): void {
    if (stored === undefined) return
    this.#stored.set(feed, stored)
    if (stored === feed.messages.commitOffset) feed.markCommitted(stored)
  }

  /** Called on connection loss: the broker may have evicted this consumer and reassigned its queues. */
  markUnverified(feeds: readonly QueueFeed[]): void {
    for (const feed of feeds) this.#unverified.set(feed, Number.POSITIVE_INFINITY)
    this.#connected.abort()
    this.#connected = sharedController()
  }

  /** Whether a commit is running or queued for the feed's broker group. */
  isBusy({ queue }: QueueFeed): boolean {
    return this.#last.has(queue.brokerName)
  }

  /** Commits the offsets that have changed. Resolves with the first error, if any. */
  async commit(feeds: () => readonly QueueFeed[], signal?: AbortSignal): Promise<Error | undefined> {
    const names = new Set(feeds().map(({ queue }) => queue.brokerName))
    const results = [...names].map((name) =>
      this.#commitAt(name, () => feeds().filter(({ queue }) => queue.brokerName === name), signal),
    )
    return (await Promise.all(results)).find((failure) => failure !== undefined)
  }

  /** Commits the offset of a queue that is about to be passed to another member. */
  commitToPass(feed: QueueFeed): Promise<Error | undefined> {
    return this.#commitAt(feed.queue.brokerName, () => [feed], undefined, 'passing')
  }

  /**
   * Commits the offset of a revoked queue, batched with the other revoked queues of its broker group, so that an
   * unavailable broker costs one timeout rather than one per queue.
   */
  commitRevoked(feed: QueueFeed, signal: AbortSignal): Promise<Error | undefined> {
    const { brokerName } = feed.queue
    let batch = this.#revoked.get(brokerName)
    if (batch === undefined) {
      const feeds: QueueFeed[] = []
      const take = (): readonly QueueFeed[] => {
        this.#revoked.delete(brokerName)
        return feeds
      }
      batch = { feeds, stored: this.#commitAt(brokerName, take, signal) }
      this.#revoked.set(brokerName, batch)
    }
    batch.feeds.push(feed)
    return batch.stored
  }

  async #commitAt(
    brokerName: string,
    feeds: () => readonly QueueFeed[],
    signal: AbortSignal | undefined,
    kind?: CommitKind,
  ): Promise<Error | undefined> {
    const before = this.#last.get(brokerName) ?? Promise.resolve()
    const result = before.then(() => this.#commitVerified(brokerName, feeds(), signal, kind))
    this.#last.set(brokerName, result)
    const failure = await result
    if (this.#last.get(brokerName) === result) this.#last.delete(brokerName)
    return failure
  }

  /**
   * A commit in flight during a connection loss would be resent on reconnect, when another member may have advanced
   * further. It is therefore aborted and repeated after checking the stored offsets.
   */
  async #commitVerified(
    brokerName: string,
    feeds: readonly QueueFeed[],
    signal: AbortSignal | undefined,
    kind: CommitKind | undefined,
  ): Promise<Error | undefined> {
    for (;;) {
      const connected = this.#connected.signal
      const failure = await this.#commitNow(
        brokerName,
        feeds,
        signal === undefined ? connected : withoutListenerLimit(AbortSignal.any([signal, connected])),
        kind,
      )
      if (failure === undefined || !connected.aborted || signal?.aborted === true) return failure
    }
  }

  async #commitNow(
    brokerName: string,
    feeds: readonly QueueFeed[],
    signal: AbortSignal,
    kind: CommitKind | undefined,
  ): Promise<Error | undefined> {
    try {
      const verified = await Promise.all(feeds.map((feed) => this.#verify(feed, signal)))
      await Promise.all(feeds.flatMap((feed) => feed.checkSkipped(signal) ?? []))
      const due = feeds.flatMap((feed, at) => {
        if (verified[at] !== true) return []
        const queueOffset = feed.uncommitted
        return queueOffset === undefined ? [] : [{ feed, messages: feed.messages, queue: feed.queue, queueOffset }]
      })
      const offsets = due.map(({ feed, queue, queueOffset }) => ({
        queue,
        queueOffset,
        storedMs: feed.lastStoredMs,
        kind,
      }))
      const ignored = new Set(offsets.length > 0 ? ((await this.#deps.store.commit(offsets, signal)) ?? []) : [])
      // Also cleared if nothing was due: the queues that failed earlier have been reassigned.
      this.#failures.delete(brokerName)
      for (const { feed, messages, queueOffset } of due) {
        if (ignored.has(feed.queue)) {
          feed.overrides += 1
          continue
        }
        this.#stored.set(feed, queueOffset)
        if (feed.messages === messages) feed.markCommitted(queueOffset)
      }
      return undefined
    } catch (error) {
      const reporter = this.#failures.getOrInsertComputed(
        brokerName,
        () => new FailureReporter(this.#deps, 'failed to commit offsets'),
      )
      reporter.report(error, { brokerName })
      return toError(error)
    }
  }

  /**
   * If another member has committed an offset, moves the feed there. Ignoring a later one would rewind the group, and
   * ignoring an earlier one, which follows a reset or a recreated topic, would skip messages. Returns false if the
   * check was skipped because nothing was due; the feed must then wait for the next commit.
   */
  async #verify(feed: QueueFeed, signal: AbortSignal): Promise<boolean> {
    if (!this.#unverified.has(feed)) return true
    if (feed.uncommitted === undefined) return false
    const stored = await this.#deps.store.read(feed.queue, signal)
    const nowMs = this.#deps.clock.monotonicMs()
    const untilMs = Math.min(this.#unverified.get(feed) ?? nowMs, nowMs + CONVERGENCE_MS)
    if (untilMs > nowMs) this.#unverified.set(feed, untilMs)
    else this.#unverified.delete(feed)
    const known = this.#stored.get(feed)
    // Ignore a stored offset between the last known one and this feed's position. It may be this feed's own commit,
    // whose response was lost.
    if (stored === undefined || stored === known || (stored >= (known ?? 0) && stored <= feed.messages.commitOffset)) {
      return true
    }
    // The feed has passed a gap, so the broker has lost the later commits together with their messages.
    if (known !== undefined && stored < known && feed.messages.pulledTo - known >= GAP_STEP) return true
    this.#deps.log.info(
      { queue: feed.queue, queueOffset: stored },
      'another member committed an offset; continuing there',
    )
    if (stored < feed.messages.commitOffset) feed.override(stored)
    else feed.reset(stored)
    this.track(feed, stored)
    return true
  }
}
