/**
 * Tells consumers of a deleted topic that the next one of that name begins at offset 0 (220). This is for groups that do
 * not hear it with their next pull (`pull-resets.ts`): members of a broadcast keep offsets of their own, and others may
 * pull from a follower.
 * The leader tells them as it applies the deletion. It may have died before that. So a new leader also tells of the
 * deletions that it applies before it is ready: those are of former leaders.
 */
import type { MessageStore } from '../../store/message-store.ts'
import type { TopicConfig, Topics } from '../metadata/topics.ts'
import type { Clients } from '../sessions/clients.ts'
import { pullsElsewhere, type PullingGroupsDeps } from './pulling-groups.ts'
import { type QueueOffsets, tellOffsets, type ToldOffsetsDeps } from './offset-reset-notifier.ts'

export interface RecreatedTopicNotifierDeps extends PullingGroupsDeps, ToldOffsetsDeps {
  readonly clients: Pick<Clients, 'consumerGroups' | 'consumerGroup' | 'consumers'>
  readonly topics: Pick<Topics, 'has'>
  readonly store: Pick<MessageStore, 'queueBounds'>
  readonly leadership: { readonly isReady: boolean; readonly view: { readonly role: string } }
}

/** Of topics that are to be told of; the oldest are forgotten first. */
const UNTOLD_MAX = 1_000

export class RecreatedTopicNotifier {
  readonly #deps: RecreatedTopicNotifierDeps
  #untold: { readonly topic: string; readonly starts: QueueOffsets }[] = []

  constructor(deps: RecreatedTopicNotifierDeps) {
    this.#deps = deps
  }

  /** The entry that is being applied deletes the topic. */
  topicGoes({ topicName: topic, readQueueNums }: TopicConfig): void {
    const { store, leadership } = this.#deps
    const queueIds = Array.from({ length: readQueueNums }, (_, queueId) => queueId)
    // Of the others nobody has a message in mind, and Java's clients consume nothing for ten seconds whenever they are told.
    const used = queueIds.filter((queueId) => (store.queueBounds(topic, queueId)?.max ?? 0) > 0)
    if (used.length === 0) return
    const starts = new Map(used.map((queueId) => [queueId, 0]))
    if (leadership.isReady) this.#tell(topic, starts)
    else if (leadership.view.role === 'leader') this.#untold = [...this.#untold, { topic, starts }].slice(-UNTOLD_MAX)
  }

  roleChanged(): void {
    const { leadership, topics } = this.#deps
    if (!leadership.isReady && leadership.view.role === 'leader') return
    const untold = leadership.isReady ? this.#untold : []
    this.#untold = []
    // Who made it anew had deleted it, and told of that.
    for (const { topic, starts } of untold) if (!topics.has(topic)) this.#tell(topic, starts)
  }

  #tell(topic: string, starts: QueueOffsets): void {
    for (const group of this.#deps.clients.consumerGroups(topic)) {
      if (!pullsElsewhere(this.#deps, topic, group)) continue
      tellOffsets(this.#deps, { topic, group, timestampMs: 0, force: true }, starts)
    }
  }
}
