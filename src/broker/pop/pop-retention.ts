/**
 * Prevents retention from deleting a popped message while it is invisible. Its receipt refers to its queue offset, so
 * it cannot be rewritten like a delayed message, and its segment is pinned. If disk space is low, the message is
 * redelivered early instead.
 */
import type { Clock } from '../../lib/clock.ts'
import { recordOffset } from '../../message/record.ts'
import type { MessageStore, PullRequest } from '../../store/index.ts'
import type { CorruptMessages } from '../maintenance/corrupt-messages.ts'
import type { PopCheckpoints } from './checkpoints.ts'
import { type PopQueue, queueKey } from './pop-queue.ts'
import type { PopRevival } from './revival.ts'

export interface PopRetentionDeps {
  readonly checkpoints: PopCheckpoints
  readonly revival: Pick<PopRevival, 'run'>
  readonly store: Pick<MessageStore, 'pull' | 'queueBounds'>
  readonly corruptMessages: Pick<CorruptMessages, 'skipLost'>
  readonly clock: Pick<Clock, 'nowMs'>
}

/** An ordered pop is redelivered from its own queue, so a consumer needs time to pop it again once it is visible. */
const ORDERED_GRACE_MS = 3_600_000

interface Popped extends PopQueue {
  /** Ascending queueOffsets. */
  readonly pending: Iterable<number>
}

export class PopRetention {
  readonly #deps: PopRetentionDeps

  constructor(deps: PopRetentionDeps) {
    this.#deps = deps
  }

  /**
   * Called before retention deletes everything below `offset`. Resolves with the lowest CommitLog offset that must be
   * kept, or Infinity. With `needsSpace`, popped messages below `offset` move to their retry topics now, and ordered
   * ones expire like unconsumed messages.
   */
  async keepBefore(offset: number, needsSpace: boolean): Promise<number> {
    const { checkpoints, revival, clock } = this.#deps
    if (!needsSpace) {
      const ordered = [...checkpoints.ordered.unfinished()]
        .filter(({ popTimeMs, invisibleMs }) => popTimeMs + invisibleMs + ORDERED_GRACE_MS > clock.nowMs())
        .map((pop) => ({ ...pop, pending: pop.offsets }))
      return this.#lowest([...checkpoints.all(), ...ordered])
    }
    const lowest = await this.#lowest([...checkpoints.all()])
    if (lowest >= offset) return lowest
    await revival.run(async (queue, queueOffset) => (await this.#offsetOf(queue, queueOffset)) < offset)
    return this.#lowest([...checkpoints.all()])
  }

  /** Reads one record per queue. */
  async #lowest(all: readonly Popped[]): Promise<number> {
    const firsts = new Map<string, readonly [PopQueue, number]>()
    for (const popped of all) {
      const min = this.#deps.store.queueBounds(popped.topic, popped.queueId)?.min ?? Infinity
      const first = [...popped.pending].find((queueOffset) => queueOffset >= min) ?? Infinity
      if (first < (firsts.get(queueKey(popped))?.[1] ?? Infinity)) firsts.set(queueKey(popped), [popped, first])
    }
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
