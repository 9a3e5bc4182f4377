/**
 * Memory for frames on their way to disk, cache and peers. Frames made one after another lie one after another, so that
 * a flush hands the disk few long buffers. A block is used again when all its frames were let go: the tail cache does so in order.
 */
import { type Block, BufferPool } from '../../lib/buffer-pool.ts'

/** Two of the longest entries that a leader makes of small messages. */
const BLOCK_BYTES_MAX = 1024 * 1024 + 4_096
/** Blocks come back some at a time: when a write has ended, or a peer has taken what waited for it. */
const SPARE_BLOCKS = 4

/** Room for one frame. Whoever got it holds `block`. */
export interface FrameRoom {
  readonly frame: Buffer
  readonly block: Block
}

export class Arena {
  readonly #blockBytes: number
  readonly #blocks: BufferPool
  /** The one that fills, which the arena holds. */
  #block: Block | undefined
  #used = 0

  /** `keptBytes`: how much of the newest frames is kept. */
  constructor(keptBytes: number) {
    this.#blockBytes = Math.min(Math.ceil(keptBytes / 2), BLOCK_BYTES_MAX)
    this.#blocks = new BufferPool(SPARE_BLOCKS * this.#blockBytes)
  }

  /** Of any content. */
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

/** The same bytes in as few buffers: those that lie back to back in memory become one. */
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
