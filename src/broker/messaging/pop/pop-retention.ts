/**
 * Keeps retention from deleting a popped message while it is invisible. Unless it is acknowledged, it must be read from
 * its queue again for redelivery.
 */
import { workMeter } from '../../../lib/pacing.ts'
import type { Foundation } from '../../foundation/foundation.ts'
import type { HoldSource } from '../../foundation/maintenance/log-holds.ts'
import { isLmq } from '../../../message/logical-queues.ts'
import { recordQueueId, recordQueueOffset, recordTopic } from '../../../message/record.ts'
import type { Hold, HoldQuery } from '../../foundation/progress/queue-holds.ts'
import type { PoppedBatches } from './popped-batches.ts'
import type { PopQueue } from './pop-queue.ts'
import { READ_UNITS } from '../../foundation/progress/consumer-progress.ts'

export interface PopRetentionDeps extends Foundation {
  readonly poppedBatches: PoppedBatches
}

/** An ordered pop is redelivered from its own queue, so a consumer needs time to pop it again once it is visible. */
const ORDERED_GRACE_MS = 3_600_000

export class PopRetention implements HoldSource {
  readonly #deps: PopRetentionDeps

  constructor(deps: PopRetentionDeps) {
    this.#deps = deps
  }

  /** With `needsSpace`, ordered pops get no grace period after their invisible time. */
  async *holds({ needsSpace }: HoldQuery): AsyncGenerator<Hold> {
    const { poppedBatches, isQueueClosed, clock } = this.#deps
    const spend = workMeter(clock)
    const graceMs = needsSpace ? 0 : ORDERED_GRACE_MS
    for (const pop of poppedBatches.ordered.unfinished()) {
      if (pop.popTimeMs + pop.invisibleMs + graceMs > clock.nowMs()) yield* this.#holdsOf(pop, [...pop.offsets], spend)
      await spend(5)
    }
    for (const poppedBatch of poppedBatches.all()) {
      // A cancelled move leaves a copy of the popped batches at its target. Nothing redelivers or acknowledges them
      // there, so they stop holding messages after a grace period.
      const { topic, queueId, popTimeMs, invisibleMs } = poppedBatch
      const isAbandoned = isQueueClosed(topic, queueId) && popTimeMs + invisibleMs + ORDERED_GRACE_MS < clock.nowMs()
      if (!isAbandoned) yield* this.#holdsOf(poppedBatch, [...poppedBatch.pending], spend)
      await spend(5)
    }
  }

  /** A message of a light message queue is held in the queue that stores it. */
  async *#holdsOf(
    { topic, queueId, group }: PopQueue,
    queueOffsets: readonly number[],
    spend: ReturnType<typeof workMeter>,
  ): AsyncGenerator<Hold> {
    const hold = { group, reason: 'popped', from: Infinity } as const
    if (!isLmq(topic)) {
      yield { ...hold, topic, queueId, earlier: queueOffsets }
      return
    }
    for (const queueOffset of queueOffsets) {
      const { messages } = await this.#deps.store.logical.read({ name: topic, queueOffset, maxCount: 1, maxBytes: 1 })
      for (const { record } of messages.filter((message) => message.queueOffset === queueOffset)) {
        const earlier = [recordQueueOffset(record, 0)]
        yield { ...hold, topic: recordTopic(record, 0), queueId: recordQueueId(record, 0), earlier }
      }
      await spend(READ_UNITS)
    }
  }
}
