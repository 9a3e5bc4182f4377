/**
 * Tracks consumers that pull from a deleted topic. They keep their old offsets and would skip the first messages of a
 * recreated topic. Because they retry every few seconds, any leader learns which consumers to reset, even after a
 * failover or a restart of all nodes.
 */
import { topicNameError } from '../../../message/topic-name.ts'
import { TOPIC_QUEUES_MAX } from '../../foundation/metadata/topics.ts'
import type { RequestContext } from '../../foundation/api/context.ts'
import { BudgetedMap } from '../../foundation/limits/budgeted-map.ts'
import type { Budget } from '../../foundation/limits/ledger.ts'
import { ownerOf } from '../../foundation/limits/owner.ts'
import type { PullResets } from './pull-resets.ts'

/** The consumer's position, as given in its pull. */
interface ConsumerPosition {
  readonly topic: string
  readonly group: string
  readonly queueId: number
  readonly queueOffset: number
}

const POSITION_BYTES = 128

export class MissingTopics {
  readonly #resets: Pick<PullResets, 'resetToStart'>
  /** Positions by connection, because each broadcast consumer has its own offsets. */
  readonly #positions = new WeakMap<object, BudgetedMap<number>>()
  readonly #budget: Budget

  constructor(resets: Pick<PullResets, 'resetToStart'>, budget: Budget) {
    this.#budget = budget
    this.#resets = resets
  }

  /** Records a pull that the leader received for a missing topic. */
  recordPull(pull: ConsumerPosition, context: RequestContext): void {
    const { topic, group, queueId, queueOffset } = pull
    if (queueOffset <= 0 || queueId < 0 || queueId >= TOPIC_QUEUES_MAX || topicNameError(topic) !== undefined) return
    const [{ session }, owner, key] = [context, ownerOf(context), keyOf(pull)]
    this.#resets.resetToStart(topic, group, queueId, owner)
    // A forwarded session lasts for one request, and its end is never reported.
    if (session.closed || session.isForwarded) return
    const known = this.#positions.get(session)
    const positions = known ?? new BudgetedMap<number>(this.#budget)
    positions.set(key, queueOffset, owner, POSITION_BYTES + 2 * key.length)
    if (known !== undefined) return
    this.#positions.set(session, positions)
    session.onClose(() => positions.clear())
  }

  /**
   * The offset to redirect the pull to now that the topic exists again; undefined if it needs no reset. Returned only
   * once, because a response is lost only with its connection. Old broadcast clients may ignore the reset, and then
   * continue from their own position.
   */
  resetTarget(pull: ConsumerPosition, connection: object): number | undefined {
    const positions = this.#positions.get(connection)
    if (positions === undefined || positions.size === 0) return undefined
    const key = keyOf(pull)
    const from = positions.get(key)
    positions.delete(key)
    return from === pull.queueOffset ? 0 : undefined
  }
}

function keyOf({ topic, group, queueId }: ConsumerPosition): string {
  return `${topic}@${group}@${queueId}`
}
