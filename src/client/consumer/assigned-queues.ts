/**
 * Starts and stops feeds as queues are assigned and revoked. In ordered mode a feed starts once its lock is acquired,
 * and the lock is released after the handler finishes and the offset is committed (RocketMQ
 * RebalancePushImpl.removeUnnecessaryMessageQueue).
 */
import { sleep } from '../../lib/clock.ts'
import { channels, type RebalanceEvent } from '../core/diagnostics.ts'
import { FailureReporter, type FailureReporterDeps } from '../core/failure-reporter.ts'
import { queueKey, type MessageQueue } from '../core/message-queue.ts'
import type { Assignment } from './assignment.ts'
import type { QueueFeed } from './queue-feed.ts'
import type { QueueLocks } from './queue-locks.ts'

export interface AssignedQueuesDeps {
  readonly group: string
  readonly runtime: FailureReporterDeps & { readonly closing: AbortSignal }
  /** Commits the final offset of a revoked queue. Never rejects. */
  commitRevoked(feed: QueueFeed): Promise<unknown>
  /** Undefined unless consumption is ordered and clustered. */
  readonly locks: QueueLocks | undefined
  /** Creates a feed at the queue's start offset, or returns undefined if the topic is no longer subscribed. */
  newFeed(queue: MessageQueue): Promise<QueueFeed | undefined>
  /** Called in the same step in which `feedOf` begins to return the feed, before its first pull. */
  onStart(feed: QueueFeed): void
  /** Schedules another rebalance because a queue could not be started. */
  rebalanceLater(): void
}

/** Time allowed for a queue's previous owner to commit its final offset. */
const REASSIGNMENT_DELAY_MS = 200

export class AssignedQueues {
  readonly #deps: AssignedQueuesDeps
  readonly #feeds = new Map<string, QueueFeed>()
  /** Topic → keys of the queues assigned by the last rebalance. */
  readonly #assigned = new Map<string, ReadonlySet<string>>()
  /** Queues whose feed is starting. */
  readonly #starting = new Set<string>()
  /** Revoked queues that are waiting for a handler or for their final commit. */
  readonly #revoking = new Map<string, QueueFeed>()
  /** Failure reporters of the queues that could not be started. */
  readonly #failures = new Map<string, FailureReporter>()

  constructor(deps: AssignedQueuesDeps) {
    this.#deps = deps
  }

  get feeds(): readonly QueueFeed[] {
    return [...this.#feeds.values()]
  }

  feedOf(queue: MessageQueue): QueueFeed | undefined {
    return this.#feeds.get(queueKey(queue))
  }

  /** False if the last rebalance of its topic has not assigned the queue here. */
  mayBeAssigned(queue: MessageQueue): boolean {
    return !this.#assigned.has(queue.topic) || this.#isAssigned(queue)
  }

  /** Revokes queues that are no longer assigned and starts new ones in the background. */
  async assign(topic: string, { queues, isShared, passed }: Assignment): Promise<void> {
    const assigned = new Set(queues.map(queueKey))
    this.#assigned.set(topic, assigned)
    const revoked = this.feeds.filter(({ queue }) => queue.topic === topic && !assigned.has(queueKey(queue)))
    const added = queues.filter((queue) => !this.#isKnown(queueKey(queue)))
    for (const queue of added) void this.#start(queue, isShared && passed?.has(queueKey(queue)) !== true)
    await Promise.all(revoked.map((feed) => this.revoke(feed)))
    if ((revoked.length > 0 || added.length > 0) && channels.rebalance.hasSubscribers) {
      const event: RebalanceEvent = { group: this.#deps.group, topic, queues }
      channels.rebalance.publish(event)
    }
  }

  /** Revokes the queues of all topics that `isKept` rejects. */
  async keepTopics(isKept: (topic: string) => boolean): Promise<void> {
    for (const topic of this.#assigned.keys()) if (!isKept(topic)) this.#assigned.delete(topic)
    const others = this.feeds.filter((feed) => !isKept(feed.queue.topic))
    await Promise.all(others.map((feed) => this.revoke(feed)))
  }

  /**
   * Stops the feed and commits its offset for the next owner. In ordered mode this continues in the background until
   * the handler finishes. Never rejects.
   */
  async revoke(feed: QueueFeed): Promise<void> {
    feed.drop()
    this.#feeds.delete(queueKey(feed.queue))
    const { locks } = this.#deps
    if (locks === undefined) await this.#deps.commitRevoked(feed)
    else void this.#finishRevoke(feed, locks)
  }

  /** Gives up a queue whose messages are all committed. It is not started again until `announce` has ended. */
  async pass(feed: QueueFeed, announce: () => Promise<void>): Promise<void> {
    const key = queueKey(feed.queue)
    feed.drop()
    this.#feeds.delete(key)
    this.#revoking.set(key, feed)
    try {
      await this.#deps.locks?.release([feed.queue])
      await announce()
    } finally {
      this.#revoking.delete(key)
    }
  }

  /** Revokes a queue whose lock was lost, so its offset is not committed. Returns its feed, if any. */
  forget(queue: MessageQueue): QueueFeed | undefined {
    const feed = this.feedOf(queue)
    if (feed !== undefined) void this.revoke(feed)
    return feed ?? this.#revoking.get(queueKey(queue))
  }

  /** Stops pulling. In-flight messages can still be settled and committed. */
  dropAll(): void {
    this.#assigned.clear()
    for (const feed of this.#feeds.values()) feed.drop()
  }

  async #finishRevoke(feed: QueueFeed, locks: QueueLocks): Promise<void> {
    const key = queueKey(feed.queue)
    this.#revoking.set(key, feed)
    await doneOrAborted(feed.whenIdle(), this.#deps.runtime.closing)
    await this.#deps.commitRevoked(feed)
    await locks.release([feed.queue])
    this.#revoking.delete(key)
    // The queue may have been reassigned to this consumer in the meantime.
    if (this.#isAssigned(feed.queue)) this.#deps.rebalanceLater()
  }

  /** Never rejects; a later rebalance retries a failed start. */
  async #start(queue: MessageQueue, isShared: boolean): Promise<void> {
    const key = queueKey(queue)
    const { runtime: deps, locks } = this.#deps
    this.#starting.add(key)
    try {
      if (locks === undefined && isShared) await sleep(deps.clock, REASSIGNMENT_DELAY_MS, deps.closing)
      if (await this.#acquire(queue)) return
      await sleep(deps.clock, REASSIGNMENT_DELAY_MS, deps.closing)
      if (!(await this.#acquire(queue))) this.#deps.rebalanceLater()
    } catch (error) {
      if (!this.#isAssigned(queue)) return
      const reporter = this.#failures.getOrInsertComputed(
        key,
        () => new FailureReporter(deps, `failed to start consuming queues of ${queue.brokerName}`),
      )
      reporter.report(error, { queue })
      this.#deps.rebalanceLater()
    } finally {
      this.#starting.delete(key)
    }
  }

  /**
   * Returns false if another member still holds the lock, or if the queue was revoked and reassigned while starting.
   */
  async #acquire(queue: MessageQueue): Promise<boolean> {
    const { locks } = this.#deps
    if (!this.#isAssigned(queue)) return true
    if (locks !== undefined && !(await locks.acquire(queue))) return false
    const feed = await this.#deps.newFeed(queue).catch(async (error: unknown) => {
      await locks?.release([queue])
      throw error
    })
    // The consumer may have closed, or lost the queue, during the awaits above.
    if (feed === undefined || !this.#isAssigned(queue)) {
      await locks?.release([queue])
      // The queue may have been reassigned to this consumer in the meantime.
      return !this.#isAssigned(queue)
    }
    this.#failures.delete(queueKey(queue))
    this.#feeds.set(queueKey(queue), feed)
    this.#deps.onStart(feed)
    void feed.run()
    return true
  }

  #isKnown(key: string): boolean {
    return this.#feeds.has(key) || this.#starting.has(key) || this.#revoking.has(key)
  }

  #isAssigned(queue: MessageQueue): boolean {
    return this.#assigned.get(queue.topic)?.has(queueKey(queue)) === true
  }
}

/** Removes its listener afterwards, because the signal lives as long as the consumer. */
async function doneOrAborted(work: Promise<void>, signal: AbortSignal): Promise<void> {
  const done = new AbortController()
  const aborted = new Promise<void>((resolve) => {
    signal.addEventListener('abort', () => resolve(), { once: true, signal: done.signal })
  })
  await Promise.race([work, aborted])
  done.abort()
}
