/** The queues of a topic across all broker groups, according to the name servers (RocketMQ TopicRouteInfoManager). */
import { Perm } from '../../../domain/topic-flags.ts'
import { isLightQueue } from '../../../message/logical-queues.ts'
import type { QueueRef } from '../../foundation/api/shapes.ts'
import type { Foundation } from '../../foundation/foundation.ts'
import { clampQueueCount, consumableTopic, isReadable } from '../../foundation/metadata/topics.ts'

export interface TopicQueuesDeps extends Foundation {
  /** The topic's queues in each broker group; undefined if no name server responds. */
  readonly lookUpRoute: (
    topic: string,
  ) => Promise<
    readonly { readonly brokerName: string; readonly perm: number; readonly readQueueNums: number }[] | undefined
  >
  readonly brokerName: string
}

const CACHE_TTL_MS = 3_000
const CACHED_MAX = 1_000

export class TopicQueues {
  readonly #deps: TopicQueuesDeps
  readonly #remoteQueues = new Map<string, { readonly queues: readonly QueueRef[]; readonly expiresMs: number }>()

  constructor(deps: TopicQueuesDeps) {
    this.#deps = deps
  }

  /**
   * Sorted in the order that clients use. This group's queues come from its topic table, the others from a name server.
   */
  async of(topic: string): Promise<readonly QueueRef[]> {
    const { topics, brokerName } = this.#deps
    const row = consumableTopic(topics, topic)
    const count = row !== undefined && isReadable(row) ? row.readQueueNums : 0
    const own = Array.from({ length: count }, (_, queueId) => ({ topic, brokerName, queueId }))
    // A light message queue has no route. Its consumers ask the group whose queue they read.
    if (isLightQueue(topic)) return own
    const all = [...own, ...(await this.#remoteQueuesOf(topic))]
    return all.sort((a, b) =>
      a.brokerName === b.brokerName ? a.queueId - b.queueId : a.brokerName < b.brokerName ? -1 : 1,
    )
  }

  async #remoteQueuesOf(topic: string): Promise<readonly QueueRef[]> {
    const { clock } = this.#deps
    const cached = this.#remoteQueues.get(topic)
    if (cached !== undefined && cached.expiresMs > clock.monotonicMs()) return cached.queues
    // A stale route is better than a partial one, which would make clients drop queues that still exist.
    const queues = (await this.#lookUp(topic)) ?? cached?.queues ?? []
    if (this.#remoteQueues.size >= CACHED_MAX) this.#remoteQueues.clear()
    this.#remoteQueues.set(topic, { queues, expiresMs: clock.monotonicMs() + CACHE_TTL_MS })
    return queues
  }

  async #lookUp(topic: string): Promise<readonly QueueRef[] | undefined> {
    const route = await this.#deps.lookUpRoute(topic)
    return route
      ?.filter(({ brokerName, perm }) => brokerName !== this.#deps.brokerName && (perm & Perm.read) !== 0)
      .flatMap(({ brokerName, readQueueNums }) =>
        Array.from({ length: clampQueueCount(readQueueNums) }, (_, queueId) => ({ topic, brokerName, queueId })),
      )
  }
}
