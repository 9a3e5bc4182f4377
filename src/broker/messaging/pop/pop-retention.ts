/**
 * Prevents retention from deleting a popped message while it is invisible. Its receipt refers to its queue offset, so
 * it cannot be rewritten like a delayed message, and its segment is pinned. This also holds when disk space is low,
 * because an early redelivery would break the invisibility guarantee.
 */
import type { Clock } from '../../../lib/clock.ts'
import { forEachPaced } from '../../../lib/pacing.ts'
import { recordOffset } from '../../../message/record.ts'
import type { MessageStore, PullRequest } from '../../../store/index.ts'
import type { CorruptMessages } from '../../foundation/maintenance/corrupt-messages.ts'
import type { IsQueueClosed } from '../../foundation/common/ports.ts'
import type { PopCheckpoints } from './checkpoints.ts'
import { type PopQueue, queueKey } from './pop-queue.ts'

export interface PopRetentionDeps {
  readonly checkpoints: PopCheckpoints
  readonly isQueueClosed: IsQueueClosed
  readonly store: Pick<MessageStore, 'pull' | 'queueBounds' | 'localMin'>
  readonly corruptMessages: Pick<CorruptMessages, 'skipLost'>
  readonly clock: Pick<Clock, 'nowMs' | 'endOfTurn'>
}

/** An ordered pop is redelivered from its own queue, so a consumer needs time to pop it again once it is visible. */
const ORDERED_GRACE_MS = 3_600_000

export class PopRetention {
  readonly #deps: PopRetentionDeps

  constructor(deps: PopRetentionDeps) {
    this.#deps = deps
  }

  /**
   * Resolves with the lowest CommitLog offset that must be kept, or Infinity. With `needsSpace`, ordered pops get no grace
   * period after their invisible time.
   */
  async pinnedOffset(needsSpace: boolean): Promise<number> {
    const { checkpoints, isQueueClosed, store, clock } = this.#deps
    const graceMs = needsSpace ? 0 : ORDERED_GRACE_MS
    const firsts = new Map<string, readonly [PopQueue, number]>()
    const visit = (queue: PopQueue, ascendingOffsets: Iterable<number>): void => {
      const { topic, queueId } = queue
      // A message that has already left the log needs no pin.
      const min = Math.max(store.queueBounds(topic, queueId)?.min ?? Infinity, store.localMin(topic, queueId))
      const first = [...ascendingOffsets].find((queueOffset) => queueOffset >= min) ?? Infinity
      if (first < (firsts.get(queueKey(queue))?.[1] ?? Infinity)) firsts.set(queueKey(queue), [queue, first])
    }
    await forEachPaced(
      clock,
      checkpoints.ordered.unfinished(),
      (pop) => {
        if (pop.popTimeMs + pop.invisibleMs + graceMs > clock.nowMs()) visit(pop, pop.offsets)
      },
      3,
    )
    await forEachPaced(
      clock,
      checkpoints.all(),
      (checkpoint) => {
        // Nothing redelivers or acknowledges the copy that a cancelled move has left here, so it would pin the log forever.
        const { topic, queueId, popTimeMs, invisibleMs } = checkpoint
        const isAbandoned = isQueueClosed(topic, queueId) && popTimeMs + invisibleMs + ORDERED_GRACE_MS < clock.nowMs()
        if (!isAbandoned) visit(checkpoint, checkpoint.pending)
      },
      2,
    )
    // Reads one record per queue.
    let lowest = Infinity
    for (const [queue, first] of firsts.values()) lowest = Math.min(lowest, await this.#offsetOf(queue, first))
    return lowest
  }

  /** CommitLog offset of the message, or of the next one if it is corrupt on every replica; Infinity if there is none. */
  async #offsetOf({ topic, queueId }: PopQueue, from: number): Promise<number> {
    const { store, corruptMessages } = this.#deps
    for (let queueOffset = from; ; ) {
      const pull: PullRequest = { topic, queueId, queueOffset, maxCount: 1, maxBytes: 1 }
      const read = await Promise.resolve(store.pull(pull)).catch((error: unknown) =>
        corruptMessages.skipLost(pull, error),
      )
      const [record] = read.slices
      if (record !== undefined) return recordOffset(record, 0)
      if (read.nextQueueOffset <= queueOffset) return Infinity
      queueOffset = read.nextQueueOffset
    }
  }
}
