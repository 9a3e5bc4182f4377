/** Starts and stops POP feeds as queues are assigned and revoked. */
import { queueKey, type MessageQueue } from '../core/message-queue.ts'
import type { SubscriptionData } from '../core/subscription.ts'
import { PoppedFeed, type PoppedFeedDeps } from './popped-feed.ts'

/** RaftMQ answers a consumer's pops when it unregisters. RocketMQ keeps them waiting. */
const LAST_POPS_TIMEOUT_MS = 1_000

export class PoppedFeeds {
  readonly #deps: Omit<PoppedFeedDeps, 'queue' | 'subscription'>
  readonly #feeds = new Map<string, PoppedFeed>()

  constructor(deps: Omit<PoppedFeedDeps, 'queue' | 'subscription'>) {
    this.#deps = deps
  }

  get feeds(): readonly PoppedFeed[] {
    return [...this.#feeds.values()]
  }

  /** Replaces the assignment for the subscription's topic. */
  assign(subscription: SubscriptionData, queues: readonly MessageQueue[]): void {
    const assigned = new Set(queues.map(queueKey))
    this.#drop((feed) => {
      const isSame = feed.subscription.subVersion === subscription.subVersion
      return feed.queue.topic === subscription.topic && !(isSame && assigned.has(queueKey(feed.queue)))
    })
    for (const queue of queues) {
      if (this.#feeds.has(queueKey(queue))) continue
      const feed = new PoppedFeed({ ...this.#deps, queue, subscription })
      this.#feeds.set(queueKey(queue), feed)
      void feed.run()
    }
  }

  leaderChanged(): void {
    for (const feed of this.#feeds.values()) feed.leaderChanged()
  }

  resume(): void {
    this.#deps.capacity.wake()
    for (const feed of this.#feeds.values()) this.#deps.onMessages(feed)
  }

  keepTopics(isKept: (topic: string) => boolean): void {
    this.#drop(({ queue }) => !isKept(queue.topic))
  }

  dropQueues(queues: readonly MessageQueue[]): void {
    const keys = new Set(queues.map(queueKey))
    this.#drop(({ queue }) => keys.has(queueKey(queue)))
  }

  /** Stops popping. */
  dropAll(): void {
    for (const feed of this.#feeds.values()) feed.drop()
  }

  /** Resolves when all acknowledgements and visibility changes have finished. */
  async whenSettled(): Promise<void> {
    await Promise.all(this.feeds.map((feed) => feed.whenSettled()))
  }

  /**
   * After unregistering: returns what the last pops have taken, such as the message that the last acknowledgement
   * unblocked.
   */
  async finish(): Promise<void> {
    const timeout = Promise.withResolvers<void>()
    const timer = this.#deps.options.clock.after(LAST_POPS_TIMEOUT_MS, () => timeout.resolve())
    await Promise.race([Promise.all(this.feeds.map((feed) => feed.whenAnswered())), timeout.promise])
    timer.cancel()
    await this.whenSettled()
  }

  #drop(isRevoked: (feed: PoppedFeed) => boolean): void {
    for (const feed of this.feeds.filter(isRevoked)) {
      this.#feeds.delete(queueKey(feed.queue))
      feed.drop()
    }
  }
}
