/**
 * Resets the consumers of a deleted topic to offset 0 with RESET_CONSUMER_CLIENT_OFFSET. This covers groups that a pull
 * cannot reset (`pull-resets.ts`): broadcast consumers, and consumers that may pull from a follower.
 *
 * The leader notifies them when it applies the deletion. It may fail before that, so a new leader also sends
 * notifications for the deletions of earlier terms that it applies before it is ready.
 */
import type { MessageStore } from '../../../store/index.ts'
import type { TopicQueueCount } from '../../foundation/common/ports.ts'
import type { Topics } from '../../foundation/metadata/topics.ts'
import type { Clients } from '../../foundation/sessions/clients.ts'
import type { Leadership } from '../../foundation/replication/leadership.ts'
import { isResetByNotification, type PullingGroupsDeps } from './pulling-groups.ts'
import { type QueueOffsets, notifyOffsetReset, type OffsetResetNotifierDeps } from './offset-reset-notifier.ts'

export interface RecreatedTopicNotifierDeps extends PullingGroupsDeps, OffsetResetNotifierDeps {
  readonly clients: Pick<Clients, 'consumerGroups' | 'consumerGroup' | 'consumers'>
  readonly topics: Pick<Topics, 'has'>
  readonly store: Pick<MessageStore, 'queueBounds'>
  readonly leadership: Pick<Leadership, 'isReady' | 'view'>
}

/** Maximum number of deferred notifications; the oldest are evicted first. */
const DEFERRED_MAX = 1_000

export class RecreatedTopicNotifier {
  readonly #deps: RecreatedTopicNotifierDeps
  #deferred: { readonly topic: string; readonly starts: QueueOffsets }[] = []

  constructor(deps: RecreatedTopicNotifierDeps) {
    this.#deps = deps
  }

  deletingTopic({ topicName: topic, readQueueNums }: TopicQueueCount): void {
    const { store, leadership } = this.#deps
    const queueIds = Array.from({ length: readQueueNums }, (_, queueId) => queueId)
    // Empty queues need no reset, and Java clients pause for ten seconds on every reset.
    const used = queueIds.filter((queueId) => (store.queueBounds(topic, queueId)?.max ?? 0) > 0)
    if (used.length === 0) return
    const starts = new Map(used.map((queueId) => [queueId, 0]))
    if (leadership.isReady) this.#notify(topic, starts)
    else if (leadership.view.role === 'leader')
      this.#deferred = [...this.#deferred, { topic, starts }].slice(-DEFERRED_MAX)
  }

  roleChanged(): void {
    const { leadership, topics } = this.#deps
    if (!leadership.isReady && leadership.view.role === 'leader') return
    const deferred = leadership.isReady ? this.#deferred : []
    this.#deferred = []
    // If the topic exists again, the leader that recreated it has already sent the notification.
    for (const { topic, starts } of deferred) if (!topics.has(topic)) this.#notify(topic, starts)
  }

  #notify(topic: string, starts: QueueOffsets): void {
    for (const group of this.#deps.clients.consumerGroups(topic)) {
      if (!isResetByNotification(this.#deps, topic, group)) continue
      notifyOffsetReset(this.#deps, { topic, group, timestampMs: 0, force: true }, starts)
    }
  }
}
