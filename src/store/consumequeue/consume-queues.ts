/** All consume queues of a broker, by topic and queueId. 40,000 queues take a few megabytes and no file descriptors. */
import { assert } from '../../lib/assert.ts'
import type { BufferPool } from '../../lib/buffer-pool.ts'
import { javaHashCode } from '../../message/tags-code.ts'
import { ConsumeQueue, type ConsumeQueueState } from './consume-queue.ts'
import { type GapEnd, Numbering } from './numbering.ts'
import { topicHash, type TopicRow, TopicTable } from './topic-table.ts'

export interface TopicQueues extends TopicRow {
  readonly topic: string
  readonly queues: Map<number, ConsumeQueue>
}

export function newTopic(topic: string): TopicQueues {
  return { topic, bytes: Buffer.from(topic), hash: javaHashCode(topic), queues: new Map() }
}

/** Keeps the page indexes of a new queue within 31 bits. */
export const FIRST_ORDINAL_MAX = 2 ** 38

export class ConsumeQueues {
  readonly #topics = new Map<string, TopicQueues>()
  readonly #byBytes = new TopicTable<TopicQueues>()
  readonly #byNumber = new Map<number, ConsumeQueue>()
  readonly #blocks: BufferPool
  #nextNumber = 1

  /** `blocks` supplies the buffers for the newest units. */
  constructor(blocks: BufferPool) {
    this.#blocks = blocks
  }

  /** Queue numbers are never reused; the checkpoint persists this counter. */
  get nextNumber(): number {
    return this.#nextNumber
  }

  get count(): number {
    return this.#byNumber.size
  }

  topic(topic: string): TopicQueues | undefined {
    return this.#topics.get(topic)
  }

  topicNames(): Iterable<string> {
    return this.#topics.keys()
  }

  /** Looks up a topic by its UTF-8 name in `bytes[start, start + length)`. It may miss one that `topic` finds. */
  topicOf(bytes: Buffer, start: number, length: number): TopicQueues | undefined {
    return this.#byBytes.find(bytes, start, length, topicHash(bytes, start, length))
  }

  queue(topic: string, queueId: number): ConsumeQueue | undefined {
    return this.#topics.get(topic)?.queues.get(queueId)
  }

  all(): IterableIterator<ConsumeQueue> {
    return this.#byNumber.values()
  }

  /** Creates an empty queue, whose messages before `queueOffset` are elsewhere or deleted. */
  create(
    topic: string,
    queueId: number,
    queueOffset: number,
    restartedBefore = 0,
    gapEnds?: readonly GapEnd[],
  ): ConsumeQueue {
    // This shifts all ordinals. A gap would deny the messages before `queueOffset`.
    const shifted = queueOffset > FIRST_ORDINAL_MAX ? [[FIRST_ORDINAL_MAX - queueOffset, 0] as const] : undefined
    const ends = gapEnds ?? shifted
    const numbering = ends === undefined ? Numbering.PLAIN : new Numbering(ends)
    const min = numbering.ordinalOf(queueOffset)
    return this.add(
      {
        number: this.#nextNumber,
        topic,
        queueId,
        min,
        next: min,
        numbering,
        minUnitOffset: 0,
        restartedBefore,
        firstPageIndex: 0,
        pages: [],
        pageStarts: [],
        totalBytes: 0,
        tail: undefined,
      },
      false,
    )
  }

  /** Adds a queue. `isSaved` is true if it was loaded from the checkpoint. */
  add(state: ConsumeQueueState, isSaved: boolean): ConsumeQueue {
    let topic = this.#topics.get(state.topic)
    if (topic === undefined) {
      topic = newTopic(state.topic)
      this.#topics.set(state.topic, topic)
      this.#byBytes.add(topic)
    }
    assert(!topic.queues.has(state.queueId), 'the queue already exists')
    assert(!this.#byNumber.has(state.number), 'the queue number is already in use')
    const queue = new ConsumeQueue(state, isSaved, this.#blocks)
    topic.queues.set(state.queueId, queue)
    this.#byNumber.set(state.number, queue)
    this.reserveNumbers(state.number + 1)
    return queue
  }

  /** Marks the queue numbers below `next` as used. */
  reserveNumbers(next: number): void {
    if (next > this.#nextNumber) this.#nextNumber = next
  }

  /** Removes one queue and returns it, if it exists. */
  remove(topic: string, queueId: number): ConsumeQueue | undefined {
    const queue = this.queue(topic, queueId)
    this.#topics.get(topic)?.queues.delete(queueId)
    if (queue !== undefined) this.#byNumber.delete(queue.number)
    return queue
  }

  /** Removes a topic and returns its queues. */
  removeTopic(topic: string): ConsumeQueue[] {
    const row = this.#topics.get(topic)
    if (row === undefined) return []
    const removed = [...row.queues.values()]
    this.#topics.delete(topic)
    this.#byBytes.remove(row)
    for (const queue of removed) this.#byNumber.delete(queue.number)
    return removed
  }

  clear(): void {
    this.#topics.clear()
    this.#byBytes.clear()
    this.#byNumber.clear()
  }
}
