/** Accounts for the memory of in-memory units and evicts them once they are written. */
import type { Chunk, ConsumeQueue } from './consume-queue.ts'
import { UNITS_PER_PAGE, pageIndexOf } from '../pages/page-layout.ts'
import type { PageStore } from '../pages/page-store.ts'
import { pageOf } from './page-writer.ts'

export class UnitMemory {
  readonly #pages: Pick<PageStore, 'cache'>
  #bytes = 0

  constructor(pages: Pick<PageStore, 'cache'>, queues: Iterable<ConsumeQueue>) {
    this.#pages = pages
    for (const queue of queues) this.#bytes += bytesOf(queue)
  }

  get bytes(): number {
    return this.#bytes
  }

  grew(bytes: number): void {
    this.#bytes += bytes
  }

  /**
   * Call before deleting a queue. Its chunks are left to the garbage collector, as a checkpoint may be writing them.
   */
  forget(queue: ConsumeQueue): void {
    this.#bytes -= bytesOf(queue)
  }

  /** Evicts the written chunks of `queues` except the newest, and moves full pages to the page cache. */
  dropFull(queues: Iterable<ConsumeQueue>): void {
    for (const queue of queues) this.#bytes -= queue.dropWrittenChunks(false, (chunk) => this.#toCache(queue, chunk))
  }

  /** Evicts all written chunks of `queues`. */
  dropAll(queues: Iterable<ConsumeQueue>): void {
    for (const queue of queues) this.#bytes -= queue.dropWrittenChunks(true)
  }

  #toCache(queue: ConsumeQueue, chunk: Chunk): void {
    const { cache } = this.#pages
    const pageNumber = queue.pageNumber(pageIndexOf(chunk.first))
    if (pageNumber === undefined || chunk.count !== UNITS_PER_PAGE) return
    const all = { from: chunk.first, end: chunk.first + chunk.count }
    cache.put(pageNumber, { bytes: pageOf(queue.number, chunk, all, () => cache.passing), through: all.end })
  }
}

function bytesOf({ chunks }: ConsumeQueue): number {
  return chunks.reduce((sum, { bytes }) => sum + bytes.length, 0)
}
