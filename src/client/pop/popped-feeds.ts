/** The queues that a consumer pops: begun when they are assigned, dropped when they are not any more. */
import type { MessageQueue } from '../core/message-queue.ts'
import { queueKey } from '../core/message-queue.ts'
import type { SubscriptionData } from '../core/subscription.ts'
import { PoppedFeed } from './popped-feed.ts'
import type { PoppedFeedDeps } from './popped-feed.ts'

export class PoppedFeeds {
  readonly #deps: Omit<PoppedFeedDeps, 'queue' | 'subscription'>
  readonly #feeds = new Map<string, PoppedFeed>()

  constructor(deps: Omit<PoppedFeedDeps, 'queue' | 'subscription'>) {
    this.#deps = deps
  }

  get feeds(): readonly PoppedFeed[] {
    return [...this.#feeds.values()]
  }

  /** These queues of the topic, and no others of it. */
  assign(subscription: SubscriptionData, queues: readonly MessageQueue[]): void {
    const wanted = new Set(queues.map(queueKey))
    this.#drop((feed) => {
      const isSame = feed.subscription.subVersion === subscription.subVersion
      return feed.queue.topic === subscription.topic && !(isSame && wanted.has(queueKey(feed.queue)))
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

  /** The program wants messages again. */
  resume(): void {
    this.#deps.room.wake()
    for (const feed of this.#feeds.values()) this.#deps.onMessages(feed)
  }

  keepTopics(isKept: (topic: string) => boolean): void {
    this.#drop(({ queue }) => !isKept(queue.topic))
  }

  /** No more pops. */
  dropAll(): void {
    for (const feed of this.#feeds.values()) feed.drop()
  }

  /** Resolves when brokers know, or cannot be told, what became of all that was settled. */
  async whenAnswered(): Promise<void> {
    await Promise.all(this.feeds.map((feed) => feed.whenAnswered()))
  }

  #drop(isLost: (feed: PoppedFeed) => boolean): void {
    for (const feed of this.feeds.filter(isLost)) {
      this.#feeds.delete(queueKey(feed.queue))
      feed.drop()
    }
  }
}
