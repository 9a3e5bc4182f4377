/**
 * Frames read from disk and verified, kept for the readers that come next: a consumer that catches up asks for some
 * records of a frame, then for the following ones. Bounded; what was used last stays. The blocks of a chunk are held
 * while it is here, and used again afterwards: who keeps a frame beyond the turn has it lent (`lent`).
 */
import { type Block, lend, type Loan } from '../../lib/buffer-pool.ts'
import { frameIndex, frameOffset } from '../../message/entry-frame.ts'

/** Sound frames that follow each other. Never empty. */
export interface VerifiedChunk {
  readonly frames: readonly Buffer[]
  /** In which the frames lie; none where they are the collector's. */
  readonly blocks: readonly Block[]
  readonly start: number
  readonly end: number
  readonly first: number
  readonly last: number
}

export class VerifiedChunks {
  readonly #maxBytes: number
  /** In order of use, oldest first. */
  #chunks: VerifiedChunk[] = []
  #bytes = 0

  constructor(maxBytes: number) {
    this.#maxBytes = maxBytes
  }

  get byteLength(): number {
    return this.#bytes
  }

  /** Precondition: the chunk is lent to who adds it. */
  add(chunk: VerifiedChunk): void {
    if (this.#use(this.#chunks.find((other) => other === chunk)) !== undefined) return
    this.#keep((other) => other.end <= chunk.start || other.start >= chunk.end)
    for (const block of chunk.blocks) block.hold()
    this.#chunks.push(chunk)
    this.#bytes += chunk.end - chunk.start
    while (this.#bytes > this.#maxBytes && this.#chunks.length > 1) {
      const oldest = this.#chunks.shift()
      if (oldest !== undefined) this.#left(oldest)
    }
  }

  holding(offset: number): VerifiedChunk | undefined {
    return this.#use(this.#chunks.findLast((chunk) => offset >= chunk.start && offset < chunk.end))
  }

  holdingIndex(index: number): VerifiedChunk | undefined {
    return this.#use(this.#chunks.findLast((chunk) => index >= chunk.first && index <= chunk.last))
  }

  /** Forgets what reaches beyond `offset`. */
  truncateAfter(offset: number): void {
    this.#keep((chunk) => chunk.end <= offset)
  }

  /** Forgets what lies before `offset`: where little is read, nothing else would put it out. */
  dropBefore(offset: number): void {
    this.#keep((chunk) => chunk.end > offset)
  }

  clear(): void {
    this.#keep(() => false)
  }

  #keep(isKept: (chunk: VerifiedChunk) => boolean): void {
    for (const chunk of this.#chunks) if (!isKept(chunk)) this.#left(chunk)
    this.#chunks = this.#chunks.filter(isKept)
  }

  #left({ start, end, blocks }: VerifiedChunk): void {
    this.#bytes -= end - start
    for (const block of blocks) block.letGo()
  }

  #use(chunk: VerifiedChunk | undefined): VerifiedChunk | undefined {
    if (chunk !== undefined && this.#chunks.at(-1) !== chunk) {
      this.#chunks.splice(this.#chunks.indexOf(chunk), 1)
      this.#chunks.push(chunk)
    }
    return chunk
  }
}

/** The chunk, which stays as it is until `loan` ends; without one, for good. Precondition: somebody holds it yet. */
export function lent(chunk: VerifiedChunk, loan: Loan | undefined): VerifiedChunk {
  for (const block of chunk.blocks) lend(block, loan)
  return chunk
}

/** The frame of the chunk that holds byte `offset`. Precondition: the chunk does. */
export function frameHolding(chunk: VerifiedChunk, offset: number): Buffer | undefined {
  let low = 0
  let high = chunk.frames.length - 1
  while (low < high) {
    const middle = (low + high + 1) >> 1
    const frame = chunk.frames[middle]
    if (frame !== undefined && frameOffset(frame, 0) <= offset) low = middle
    else high = middle - 1
  }
  return chunk.frames[low]
}

export function chunkOf(frames: readonly Buffer[], blocks: readonly Block[]): VerifiedChunk | undefined {
  const first = frames[0]
  const last = frames.at(-1)
  if (first === undefined || last === undefined) return undefined
  return {
    frames,
    blocks,
    start: frameOffset(first, 0),
    end: frameOffset(last, 0) + last.length,
    first: frameIndex(first, 0),
    last: frameIndex(last, 0),
  }
}
