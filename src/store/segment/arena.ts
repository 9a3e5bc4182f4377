/**
 * An arena allocator for frames. Consecutive frames are adjacent in memory, so a flush writes a few large buffers. A
 * block is recycled once the tail cache has released all its frames.
 */
import { type Block, BufferPool } from '../../lib/buffer-pool.ts'

/** Fits two of the largest entries that a leader batches from small messages. */
const BLOCK_BYTES_MAX = 1024 * 1024 + 4_096
/** Blocks are returned in bursts, when a write completes or a peer drains its queue. */
const SPARE_BLOCKS = 4

/** Memory for one frame. The caller holds a reference to `block`. */
export interface FrameRoom {
  readonly frame: Buffer
  readonly block: Block
}

export class Arena {
  readonly #blockBytes: number
  readonly #blocks: BufferPool
  /** The block being filled, to which the arena holds a reference. */
  #block: Block | undefined
  #used = 0

  /** `cacheBytes` is the size of the tail cache. */
  constructor(keptBytes: number) {
    this.#blockBytes = Math.min(Math.ceil(keptBytes / 2), BLOCK_BYTES_MAX)
    this.#blocks = new BufferPool(SPARE_BLOCKS * this.#blockBytes)
  }

  /** Allocates uninitialized memory. */
  take(length: number): FrameRoom {
    if (this.#block === undefined || this.#used + length > this.#block.bytes.length) {
      this.#block?.letGo()
      this.#block = this.#blocks.take(Math.max(length, this.#blockBytes))
      this.#used = 0
    }
    const block = this.#block
    const start = this.#used
    this.#used += length
    block.hold()
    return { frame: block.bytes.subarray(start, this.#used), block }
  }
}

/** Merges buffers that are adjacent in memory, without copying. */
export function joinAdjacent(buffers: readonly Buffer[]): Buffer[] {
  const joined: Buffer[] = []
  let last: Buffer | undefined
  for (const buffer of buffers) {
    if (last !== undefined && last.buffer === buffer.buffer && last.byteOffset + last.length === buffer.byteOffset) {
      last = Buffer.from(last.buffer, last.byteOffset, last.length + buffer.length)
      joined[joined.length - 1] = last
    } else {
      last = buffer
      joined.push(buffer)
    }
  }
  return joined
}
