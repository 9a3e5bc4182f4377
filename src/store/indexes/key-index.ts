/**
 * Maps keys to records: `topic#key` for each of a message's KEYS and its UNIQ_KEY, and `topic#T#tag` (RocketMQ
 * IndexService). Entries accumulate in memory. A full block is written once, at the next checkpoint; the open block is
 * stored in the checkpoint record. Entries hold only a hash and an offset, so a collision costs one extra read.
 */
import { present } from '../../lib/assert.ts'
import type { BufferPool } from '../../lib/buffer-pool.ts'
import { FIXED_SIZES } from '../../lib/fixed-sizes.ts'
import {
  BLOCK_BYTES,
  BLOCK_MEMORY_BYTES,
  ENTRY_BYTES,
  OpenBlock,
  encodeBlock,
  findInBlock,
  spreadHash,
  type BlockMeta,
} from './key-index-block.ts'
import { encodeKeyPart, type KeyIndexState } from './key-index-state.ts'
import { storeErrors } from '../common/errors.ts'
import type { KeySink } from '../consumequeue/dispatcher.ts'
import type { PageFiles } from '../pages/page-files.ts'

/** The key index state captured for one checkpoint. */
export interface KeyIndexCapture {
  readonly part: Buffer
  /** Writes and fsyncs the finished blocks. */
  write(): Promise<void>
  /** Called once the checkpoint is durable. */
  saved(): Promise<void>
}

export class KeyIndex implements KeySink {
  readonly #files: PageFiles
  readonly #memory: BufferPool
  /** On disk, ascending. */
  #blocks: BlockMeta[]
  /** Full, not on disk yet, ascending. */
  #full: OpenBlock[] = []
  #open: OpenBlock
  #firstSequence: number
  /** The checkpoint covers all blocks before `savedSequence` and the first `savedEntries` entries of that block. */
  #savedSequence: number
  #savedEntries: number
  #lastOffset = 0

  constructor(files: PageFiles, memory: BufferPool, state: KeyIndexState | undefined) {
    this.#memory = memory
    this.#files = files
    this.#blocks = state?.blocks ?? []
    this.#open = state?.open ?? new OpenBlock(1)
    this.#firstSequence = this.#blocks[0]?.sequence ?? this.#open.sequence
    this.#savedSequence = this.#open.sequence
    this.#savedEntries = this.#open.count
    this.#lastOffset = this.#open.count > 0 ? this.#open.meta().maxOffset : (this.#blocks.at(-1)?.maxOffset ?? 0)
  }

  /** Memory used by full blocks awaiting a checkpoint. */
  get waitingBytes(): number {
    return this.#full.length * BLOCK_MEMORY_BYTES
  }

  /** What the open block adds to the next checkpoint record. */
  unsavedBytes(isFullRecord: boolean): number {
    return (this.#open.count - this.#firstToSave(isFullRecord)) * ENTRY_BYTES
  }

  #firstToSave(isFullRecord: boolean): number {
    return isFullRecord || this.#open.sequence !== this.#savedSequence ? 0 : this.#savedEntries
  }

  /** Offset of the newest entry, and the highest store time in its block. */
  get last(): { readonly offset: number; readonly timestampMs: number } {
    const timestampMs =
      this.#open.count > 0 ? this.#open.maxTimestampMs : (this.#full.at(-1) ?? this.#blocks.at(-1))?.maxTimestampMs
    return { offset: this.#lastOffset, timestampMs: timestampMs ?? 0 }
  }

  get blockCount(): number {
    return this.#blocks.length + this.#full.length + 1
  }

  add(hash: number, offset: number, storeTimestampMs: number): void {
    this.#open.add(spreadHash(hash), offset, storeTimestampMs)
    this.#lastOffset = offset
    if (!this.#open.isFull) return
    this.#full.push(this.#open)
    this.#open = new OpenBlock(this.#open.sequence + 1, this.#memory.acquire(BLOCK_MEMORY_BYTES))
  }

  /**
   * Yields candidate record offsets from the blocks accepted by `mayMatch`, newest first. The caller checks the
   * records. Throws `STORE_INDEX_CORRUPT`.
   */
  async *find(hash: number, mayMatch: (block: BlockMeta) => boolean): AsyncGenerator<number> {
    const spread = spreadHash(hash)
    const inMemory = [...this.#full, this.#open]
    const onDisk = [...this.#blocks]
    // Pin the blocks permanently: a checkpoint could otherwise recycle them while the caller reads a record.
    for (const { memory } of inMemory) memory?.retain()
    for (const block of inMemory.toReversed()) {
      if (block.count > 0 && mayMatch(block.meta())) yield* block.find(spread)
    }
    for (const meta of onDisk.toReversed()) {
      if (meta.sequence >= this.#firstSequence && mayMatch(meta)) yield* await this.#findOnDisk(meta, spread)
    }
  }

  /** Drops the blocks entirely below the log start. Their files are deleted after the next checkpoint. */
  moveLogStart(offset: number): void {
    this.#blocks = this.#blocks.filter((meta) => meta.maxOffset >= offset)
    this.#firstSequence = this.#blocks[0]?.sequence ?? this.#full[0]?.sequence ?? this.#open.sequence
  }

  capture(isFullRecord: boolean): KeyIndexCapture {
    const full = [...this.#full]
    const open = this.#open
    const entries = open.count
    const finished = full.map((block) => block.meta())
    const from = this.#firstToSave(isFullRecord)
    const part = encodeKeyPart({
      firstSequence: this.#firstSequence,
      finished: isFullRecord ? [...this.#blocks, ...finished] : finished,
      open,
      from,
    })
    const firstRetained = this.#firstSequence
    return {
      part,
      write: () => this.#write(full),
      saved: async () => {
        this.#full = this.#full.slice(full.length)
        for (const { memory } of full) memory?.release()
        this.#blocks.push(...finished)
        this.#savedSequence = open.sequence
        this.#savedEntries = entries
        await this.#removeFilesBelow(firstRetained)
      },
    }
  }

  bytesOnDisk(): Promise<number> {
    return this.#files.bytesOnDisk()
  }

  close(): Promise<void> {
    return this.#files.close()
  }

  async #write(full: readonly OpenBlock[]): Promise<void> {
    for (const block of full) {
      const buffer = this.#memory.acquire(BLOCK_BYTES)
      await this.#files.write(fileOf(block.sequence), [encodeBlock(block, buffer.bytes)], positionOf(block.sequence))
      buffer.release()
    }
    await this.#files.sync()
  }

  async #findOnDisk({ sequence, minOffset }: BlockMeta, spread: number): Promise<number[]> {
    const read = async (at: number, length: number): Promise<Buffer> => {
      const bytes = Buffer.allocUnsafe(length)
      await this.#files.read(fileOf(sequence), bytes, positionOf(sequence) + at)
      return bytes
    }
    const found = await findInBlock(read, spread, minOffset)
    // Retention may have deleted the file meanwhile.
    if (found !== undefined || sequence < this.#firstSequence) return found ?? []
    const path = this.#files.pathOf(fileOf(sequence))
    throw storeErrors.create(
      'STORE_INDEX_CORRUPT',
      `${path} is corrupt or missing. To rebuild it from the log, stop this node, delete derived/checkpoint and start it`,
    )
  }

  async #removeFilesBelow(sequence: number): Promise<void> {
    for (const file of this.#files.numbers()) {
      if ((file + 1) * FIXED_SIZES.keyBlocksPerFile <= sequence) await this.#files.remove(present(file, 'file number'))
    }
  }
}

function fileOf(sequence: number): number {
  return Math.floor(sequence / FIXED_SIZES.keyBlocksPerFile)
}

function positionOf(sequence: number): number {
  return (sequence % FIXED_SIZES.keyBlocksPerFile) * BLOCK_BYTES
}
