/**
 * Tracks consumers that pull from a deleted topic. They keep their old offsets and would skip the first messages of a
 * recreated topic. Because they retry every few seconds, any leader learns which consumers to reset, even after a
 * failover or a restart of all nodes.
 */
import { evictOldest } from '../../lib/evict-oldest.ts'
import { topicNameError } from '../../message/topic-name.ts'
import { TOPIC_QUEUES_MAX } from '../metadata/topics.ts'
import type { PullResets } from './pull-resets.ts'

/** The consumer's position, as given in its pull. */
interface ConsumerPosition {
  readonly topic: string
  readonly group: string
  readonly queueId: number
  readonly queueOffset: number
}

/** Per connection; the oldest are evicted first. */
const POSITIONS_MAX = 1_000

export class MissingTopics {
  readonly #resets: Pick<PullResets, 'resetToStart'>
  /** Positions by connection, because each broadcast consumer has its own offsets. */
  readonly #positions = new WeakMap<object, Map<string, number>>()

  constructor(resets: Pick<PullResets, 'resetToStart'>) {
    this.#resets = resets
  }

  /** Records a pull that the leader received for a missing topic. */
  recordPull(pull: ConsumerPosition, connection: object): void {
    const { topic, group, queueId, queueOffset } = pull
    if (queueOffset <= 0 || queueId < 0 || queueId >= TOPIC_QUEUES_MAX || topicNameError(topic) !== undefined) return
    this.#resets.resetToStart(topic, group, queueId)
    const positions = this.#positions.get(connection) ?? new Map<string, number>()
    this.#positions.set(connection, positions.set(keyOf(pull), queueOffset))
    evictOldest(positions, POSITIONS_MAX)
  }

  /**
   * The offset to redirect the pull to now that the topic exists again; undefined if it needs no reset. Returned only
   * once, because a response is lost only with its connection. Old broadcast clients may ignore the reset, and then
   * continue from their own position.
   */
  resetTarget(pull: ConsumerPosition, connection: object): number | undefined {
    const positions = this.#positions.get(connection)
    if (positions === undefined) return undefined
    const key = keyOf(pull)
    const from = positions.get(key)
    positions.delete(key)
    if (positions.size === 0) this.#positions.delete(connection)
    return from === pull.queueOffset ? 0 : undefined
  }
}

function keyOf({ topic, group, queueId }: ConsumerPosition): string {
  return `${topic}@${group}@${queueId}`
}
