import type { MessageStore } from '../../../store/index.ts'
import type { Queue } from '../../foundation/replication/queue-copier.ts'

/** The size of a queue's visible messages from `queueOffset` on, whether they are in pages or not. */
export async function bytesFrom(store: MessageStore, { topic, queueId }: Queue, queueOffset = 0): Promise<number> {
  const from = Math.max(queueOffset, store.queue(topic, queueId).min)
  const { bytes, end } = store.olderPart(topic, queueId, from)
  const before = await store.bytesBefore(topic, queueId, end)
  return bytes + Math.max(0, store.appendedBytes(topic, queueId) - before)
}
