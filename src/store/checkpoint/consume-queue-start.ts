import type { LostMessage } from '../../message/lost-entry.ts'
import type { ConsumeQueue } from '../consumequeue/consume-queue.ts'
import type { ConsumeQueueReader } from '../consumequeue/consume-queue-reader.ts'
import type { CheckpointWriter } from './checkpoint-writer.ts'
import { searchQueue } from '../consumequeue/queue-search.ts'

const YIELD_EVERY = 256

export interface RaiseStartsDeps {
  readonly writer: Pick<CheckpointWriter, 'queues' | 'raiseMin'>
  readonly reader: ConsumeQueueReader
  /** Lets others have a turn. */
  readonly turn: () => Promise<void>
}

/** The log starts at `offset`: raises every queue's minimum to its first message from there on. */
export async function raiseStarts({ writer, reader, turn }: RaiseStartsDeps, offset: number): Promise<void> {
  let visited = 0
  for (const queue of writer.queues.all()) {
    if (++visited % YIELD_EVERY === 0) await turn()
    if (queue.isRemoved || queue.min === queue.next || queue.minUnitOffset >= offset) continue
    const lowest = await lowestAtOrAfter(queue, offset, reader)
    const place = await reader.unit(queue, lowest)
    // It may get its first message just now, which lies behind the start, too.
    if (!queue.isRemoved) writer.raiseMin(queue, lowest, place?.offset ?? offset)
  }
}

/** What queues say of the messages whose records lie in `range`, in the order of the log. */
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

/**
 * The lowest queueOffset whose record lies at or after `offset` in the log; the end of the queue (as it is at the call)
 * when there is none.
 */
function lowestAtOrAfter(queue: ConsumeQueue, offset: number, reader: ConsumeQueueReader): Promise<number> {
  const { min, next } = queue
  return searchQueue({ min, next }, async (queueOffset) => {
    const place = await reader.unit(queue, queueOffset)
    // A unit that cannot be made again has no record in the log any more.
    return place === undefined || place.offset < offset
  })
}
