import type { LostMessage } from '../../message/lost-entry.ts'
import type { ConsumeQueue } from '../consumequeue/consume-queue.ts'
import type { ConsumeQueueReader } from '../consumequeue/consume-queue-reader.ts'
import type { CheckpointWriter } from './checkpoint-writer.ts'
import { searchQueue } from '../consumequeue/queue-search.ts'

const YIELD_EVERY = 256

export interface RaiseStartsDeps {
  readonly writer: Pick<CheckpointWriter, 'queues' | 'raiseMin'>
  readonly reader: ConsumeQueueReader
  /** Yields to the event loop. */
  readonly turn: () => Promise<void>
}

/** Raises each queue's minimum to its first message at or after the CommitLog `offset`. */
export async function raiseStarts({ writer, reader, turn }: RaiseStartsDeps, offset: number): Promise<void> {
  let visited = 0
  for (const queue of writer.queues.all()) {
    if (++visited % YIELD_EVERY === 0) await turn()
    if (queue.isRemoved || queue.min === queue.next || queue.minUnitOffset >= offset) continue
    const lowest = await lowestAtOrAfter(queue, offset, reader)
    const place = await reader.unit(queue, lowest)
    // If the queue is empty now, its next message will lie after the log start.
    if (!queue.isRemoved) writer.raiseMin(queue, lowest, place?.offset ?? offset)
  }
}

/** The queue entries of the messages stored in `range`, in log order. */
export async function messagesIn(
  { writer, reader, turn }: { readonly writer: Pick<CheckpointWriter, 'queues'> } & Omit<RaiseStartsDeps, 'writer'>,
  range: { readonly offset: number; readonly end: number },
): Promise<LostMessage[]> {
  const found: LostMessage[] = []
  let visited = 0
  for (const queue of writer.queues.all()) {
    if (++visited % YIELD_EVERY === 0) await turn()
    const { topic, queueId, min, next, minUnitOffset } = queue
    if (queue.isRemoved || min === next || minUnitOffset >= range.end) continue
    for (let queueOffset = await lowestAtOrAfter(queue, range.offset, reader); ; queueOffset++) {
      const place = await reader.unit(queue, queueOffset)
      if (place === undefined || place.offset >= range.end) break
      found.push({ topic, queueId, queueOffset, ...place })
    }
  }
  return found.sort((a, b) => a.offset - b.offset)
}

/** The lowest queueOffset whose record is at or after `offset`, or the current end of the queue. */
function lowestAtOrAfter(queue: ConsumeQueue, offset: number, reader: ConsumeQueueReader): Promise<number> {
  const { min, next } = queue
  return searchQueue({ min, next }, async (queueOffset) => {
    const place = await reader.unit(queue, queueOffset)
    // A unit that cannot be rebuilt has no record left in the log.
    return place === undefined || place.offset < offset
  })
}
