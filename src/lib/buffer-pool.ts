/**
 * Memory that is used again, for bytes that pass at the rate of the log. New memory is dear: the system zeroes and maps each
 * page of it, and V8 marks its whole heap to find out what it may give back (decision 21).
 *
 * A block is used again once all who held it have let go. Who never lets go loses nothing but speed: that block is the
 * collector's, as any buffer. So to hold and forget is always right, and only who lets go has something to prove: that no view of
 * the block is looked at any more, by a socket or a file either.
 */
import { assert } from './assert.ts'

const PAGE_BYTES = 4_096
/** A loan keeps its blocks from the collector, also those of which nothing is wanted: a pull may pass over hundreds. */
const LOAN_BLOCKS_MAX = 32

export class Block {
  /** Of any content when the block is taken. */
  readonly bytes: Buffer
  readonly #free: (bytes: Buffer) => void
  #holders = 1

  constructor(bytes: Buffer, free: (bytes: Buffer) => void) {
    this.bytes = bytes
    this.#free = free
  }

  hold(): void {
    assert(this.#holders > 0, 'a block is held by way of somebody who holds it')
    this.#holders++
  }

  /** Once for the taking, and once for each `hold`. */
  letGo(): void {
    assert(this.#holders > 0, 'a block is let go by who holds it')
    if (--this.#holders === 0) this.#free(this.bytes)
  }
}

export class BufferPool {
  readonly #spareBytesMax: number
  /** The newest last: the processor's caches may have it still. */
  readonly #spare: Buffer[] = []
  #spareBytes = 0

  /** `spareBytesMax`: of blocks that nobody holds; beyond it the oldest are the collector's. */
  constructor(spareBytesMax: number) {
    this.#spareBytesMax = spareBytesMax
  }

  /** A block of at least `length` bytes, and at most half as many again and a page. */
  take(length: number): Block {
    const pages = Math.ceil(length / PAGE_BYTES) * PAGE_BYTES
    const most = Math.max(pages, length * 1.5)
    const at = this.#spare.findLastIndex((bytes) => bytes.length >= length && bytes.length <= most)
    const [spare] = at < 0 ? [] : this.#spare.splice(at, 1)
    this.#spareBytes -= spare?.length ?? 0
    return new Block(spare ?? Buffer.allocUnsafeSlow(pages), this.#free)
  }

  /** Nothing passes for the time being: what is spare is the collector's. */
  dropSpare(): void {
    this.#spare.length = 0
    this.#spareBytes = 0
  }

  readonly #free = (bytes: Buffer): void => {
    if (bytes.length > this.#spareBytesMax) return
    this.#spare.push(bytes)
    this.#spareBytes += bytes.length
    while (this.#spareBytes > this.#spareBytesMax) this.#spareBytes -= this.#spare.shift()?.length ?? 0
  }
}

/** Bytes that somebody has for a while, of however many blocks. They stay as they are until it ends, and for good if it never does. */
export class Loan {
  #blocks: Block[] = []

  get isEmpty(): boolean {
    return this.#blocks.length === 0
  }

  add(block: Block): void {
    if (this.#blocks.at(-1) === block) return
    block.hold()
    if (this.#blocks.length < LOAN_BLOCKS_MAX) this.#blocks.push(block)
  }

  /** Nothing that was lent is looked at any more. */
  end(): void {
    for (const block of this.#blocks) block.letGo()
    this.#blocks = []
  }
}

/** `block` stays as it is until `loan` ends; without one, for good. */
export function lend(block: Block, loan: Loan | undefined): void {
  if (loan === undefined) block.hold()
  else loan.add(block)
}
