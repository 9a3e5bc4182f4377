/**
 * The key index section of a checkpoint record. Big-endian:
 *
 *     4  first retained block (earlier ones were dropped by retention)
 *     4  finished block count, then per block: 4 sequence, 8 + 8 min and max store time, 8 + 8 first and last offset
 *     4  sequence of the open block    8 + 8 its min and max store time
 *     4  index of the first listed entry   4  entry count, then per entry: 4 hash, 6 offset
 *
 * A delta lists only the blocks and entries added since the previous record.
 */
import { offsetUntil } from '../../message/int64.ts'
import { ByteReader, ByteWriter } from './checkpoint-bytes.ts'
import {
  BLOCK_ENTRIES,
  ENTRY_BYTES,
  OpenBlock,
  readEntryOffset,
  writeEntry,
  type BlockMeta,
} from './key-index-block.ts'

export interface KeyIndexPart {
  readonly firstSequence: number
  readonly finished: readonly BlockMeta[]
  readonly open: OpenBlock
  /** The index of the first entry of `open` to encode. */
  readonly from: number
}

export interface KeyIndexState {
  readonly blocks: BlockMeta[]
  readonly open: OpenBlock
}

export function encodeKeyPart(part: KeyIndexPart): Buffer {
  const { open, from } = part
  const writer = new ByteWriter()
  writer.u32(part.firstSequence)
  writer.u32(part.finished.length)
  for (const meta of part.finished) {
    writer.u32(meta.sequence)
    writer.i64(meta.minTimestampMs)
    writer.i64(meta.maxTimestampMs)
    writer.i64(meta.minOffset)
    writer.i64(meta.maxOffset)
  }
  writer.u32(open.sequence)
  writer.i64(open.minTimestampMs)
  writer.i64(open.maxTimestampMs)
  writer.u32(from)
  writer.u32(open.count - from)
  const entries = Buffer.allocUnsafe((open.count - from) * ENTRY_BYTES)
  for (let i = from; i < open.count; i++) {
    writeEntry(entries, (i - from) * ENTRY_BYTES, open.hashes[i] ?? 0, open.offsets[i] ?? 0)
  }
  writer.bytes(entries)
  return writer.take()
}

/**
 * Replays the sections of a full record and its deltas; undefined if they are inconsistent. All entries precede
 * `endOffset`.
 */
export function decodeKeyParts(parts: readonly Buffer[], endOffset: number): KeyIndexState | undefined {
  let blocks: BlockMeta[] = []
  let open = new OpenBlock(1)
  for (const part of parts) {
    const reader = new ByteReader(part)
    const firstSequence = reader.u32()
    for (let left = reader.u32(); left > 0; left--) blocks.push(readMeta(reader))
    blocks = blocks.filter((meta) => meta.sequence >= firstSequence)
    const sequence = reader.u32()
    if (sequence !== open.sequence) open = new OpenBlock(sequence)
    open.minTimestampMs = reader.i64()
    open.maxTimestampMs = reader.i64()
    const from = reader.u32()
    const count = reader.u32()
    if (from > open.count || from + count > BLOCK_ENTRIES) return undefined
    const entries = reader.bytes(count * ENTRY_BYTES)
    for (let i = 0; i < count; i++) {
      open.hashes[from + i] = entries.readUInt32BE(i * ENTRY_BYTES)
      open.offsets[from + i] = offsetUntil(readEntryOffset(entries, i * ENTRY_BYTES), endOffset)
    }
    open.count = from + count
  }
  return { blocks, open }
}

function readMeta(reader: ByteReader): BlockMeta {
  return {
    sequence: reader.u32(),
    minTimestampMs: reader.i64(),
    maxTimestampMs: reader.i64(),
    minOffset: reader.i64(),
    maxOffset: reader.i64(),
  }
}
