/**
 * Pending offset resets for running consumers, caused by an administrator (RocketMQ
 * ConsumerOffsetManager.resetOffsetTable) or by the deletion of their topic.
 *
 * The next pull of each queue returns PULL_OFFSET_MOVED. A client takes up to ten seconds to comply and commits its old
 * offsets meanwhile; those commits are ignored until it pulls at the new offset.
 *
 * This state is in memory only. The new offset is replicated, and the next leader rebuilds the state from
 * `ConsumerOffsets.moved`.
 */
import type { GroupQueue, MovedQueue } from '../../foundation/metadata/consumer-offsets.ts'
import type { Budget } from '../../foundation/limits/ledger.ts'
import { BROKER_OWNER } from '../../foundation/limits/owner.ts'
import { GroupQueueMap, type QueueScope } from './group-queue-map.ts'
import type { GroupOffset } from './offset-commits.ts'

interface PendingReset {
  readonly topic: string
  readonly group: string
  readonly queueId: number
  readonly to: number
  /** The consumer's offset when it was first redirected. */
  from: number | undefined
  /** Whether the reset was caused by deleting the topic, not by an administrator. */
  readonly isRestart: boolean
}

export class PullResets {
  readonly #needsResetNotification: (group: string) => boolean
  readonly #resets: GroupQueueMap<PendingReset>

  /** `needsResetNotification`: see `pulling-groups.ts`. Pulls of such a group are never redirected. */
  constructor(needsResetNotification: (group: string) => boolean, budget: Budget) {
    this.#resets = new GroupQueueMap(budget)
    this.#needsResetNotification = needsResetNotification
  }

  set(topic: string, group: string, offsets: ReadonlyMap<number, number>, owner: string): void {
    for (const [queueId, to] of offsets)
      this.#add({ topic, group, queueId, to, from: undefined, isRestart: false }, owner)
  }

  /** Records that the topic was deleted while the group was pulling from its first `queues` queues. */
  onTopicDeleted(topic: string, group: string, queues: number): void {
    for (let queueId = 0; queueId < queues; queueId++) this.resetToStart(topic, group, queueId)
  }

  /** Records that the group still holds an offset in a deleted topic. */
  resetToStart(topic: string, group: string, queueId: number, owner = BROKER_OWNER): void {
    this.#add({ topic, group, queueId, to: 0, from: undefined, isRestart: true }, owner)
  }

  /** Drops pending resets that another offset change supersedes. */
  forget(scope: QueueScope, matches?: (queue: GroupQueue) => boolean): void {
    this.#resets.deleteIn(scope, matches)
  }

  /**
   * Drops administrative resets when a topic or group is deleted. Resets caused by topic deletions remain, because
   * running consumers still hold those offsets, even for queues that the latest topic of that name did not have.
   */
  forgetResets(scope: QueueScope): void {
    this.#resets.deleteIn(scope, ({ isRestart }) => !isRestart)
  }

  /** A consumer queried its start offset and the group has none, so it holds no offset from a deleted topic. */
  onFreshStart(topic: string, group: string, queueId: number): void {
    if (this.#resets.get(topic, group, queueId)?.isRestart === true) this.#resets.delete(topic, group, queueId)
  }

  /**
   * Drops the reset of a queue that the group pops from. POP never delivers it, and a much later pull must not apply
   * it.
   */
  onPop(topic: string, group: string, queueId: number): void {
    if (this.#resets.size > 0) this.#resets.delete(topic, group, queueId)
  }

  /**
   * Rebuilds the state after a leadership change. `moved` lists the resets that the previous leader may not have
   * delivered.
   */
  restart(moved: Iterable<MovedQueue>): void {
    this.#resets.takeAll()
    for (const { topic, group, queueId, to } of moved) {
      this.#add({ topic, group, queueId, to: to ?? 0, from: undefined, isRestart: to === undefined })
    }
  }

  /** The offset to redirect a pull at `queueOffset` to; undefined if it needs no reset. */
  resetTarget({ topic, group, queueId, queueOffset }: GroupOffset): number | undefined {
    const reset = this.#find(topic, group, queueId)
    if (reset === undefined) return undefined
    // A pull at the same offset means that the redirect was lost. Any other offset means that the consumer has
    // complied.
    if (reset.to !== queueOffset && (reset.from ?? queueOffset) === queueOffset) {
      reset.from = queueOffset
      return reset.to
    }
    this.#resets.delete(topic, group, queueId)
    return undefined
  }

  /** Whether a commit of `queueOffset` is stale because its consumer has not applied a pending reset. */
  isStaleCommit({ topic, group, queueId, queueOffset }: GroupOffset): boolean {
    const reset = this.#find(topic, group, queueId)
    return reset !== undefined && reset.to !== queueOffset
  }

  #find(topic: string, group: string, queueId: number): PendingReset | undefined {
    if (this.#resets.size === 0) return undefined
    const reset = this.#resets.get(topic, group, queueId)
    return reset === undefined || this.#needsResetNotification(group) ? undefined : reset
  }

  #add(reset: PendingReset, owner = BROKER_OWNER): void {
    this.#resets.delete(reset.topic, reset.group, reset.queueId)
    this.#resets.set(reset, owner)
  }
}
