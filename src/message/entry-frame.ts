/**
 * The frame format of a Raft entry, identical in the CommitLog, between peers and in memory. Big-endian.
 *
 *     at   bytes  field
 *     0    4      magic 'RMQ1'
 *     4    4      CRC-32 of bytes 8…length
 *     8    4      total frame length
 *     12   1      kind: 1 empty, 2 data, 3 membership, 4 lost (`lost-entry.ts`); top bit: last frame of its segment
 *     13   1      format version: 1
 *     14   2      number of messages
 *     16   8      index
 *     24   8      term
 *     32   8      CommitLog offset of this frame (detects misdirected writes)
 *     40   8      store time in ms, decreasing only at a clock step (`store/common/clock-steps.ts`)
 *     48   4      CRC-32 of the previous frame (chain); 0 for the first frame of a log
 *     52   4      command length
 *     56   c      command: a table command or a membership, opaque to this module
 *     56+c …      concatenated records (`record.ts`) in the format of a pull response, or batch records (`batch-record.ts`)
 */
// Every node sums every entry, and this is three times as fast as `node:zlib`.
import { crc32 } from '@node-rs/crc32'
import { assert } from '../lib/assert.ts'
import { draftLength, type MessagesDraft, writeDraft } from './batch-draft.ts'
import { type BatchOpener, messageInRecord } from './batch-record.ts'
import { readInt64, readUInt16, readUInt32, writeInt32, writeInt64 } from './int64.ts'
import { recordSize } from './record.ts'

export const FRAME_MAGIC = 0x524d5131
const FRAME_VERSION = 1
export const FRAME_HEADER_BYTES = 56
/** Bounds the allocation that a corrupt length field can cause. */
const FRAME_BYTES_MAX = 64 * 1024 * 1024
/** The record count is a 16-bit field. */
export const FRAME_RECORDS_MAX = 65_535

export const FrameKind = { empty: 1, data: 2, membership: 3, lost: 4 } as const
export type FrameKind = (typeof FrameKind)[keyof typeof FrameKind]

const ENDS_SEGMENT = 0x80
const CHECKED_FROM = 8

/** CRC-32 steps are reversible, so four appended bytes can force any checksum. This is zlib's reflected polynomial. */
const CRC_POLYNOMIAL = 0xedb88320

export const CRC_FILLER_BYTES = 4

/** The content of a data entry: records, a table command, or both. */
export interface EntryDraft {
  readonly records: readonly MessagesDraft[]
  /** One per record, counting each message of a batch. */
  readonly queueOffsets: readonly number[]
  readonly command: Buffer | undefined
}

/** The header fields that the log assigns to a frame. */
export interface FramePosition {
  readonly index: number
  readonly term: number
  readonly offset: number
  readonly timestampMs: number
  readonly previousCrc: number
  /** The next frame starts a new segment. */
  readonly endsSegment: boolean
}

/** The size of the frame that `writeEntry` produces for `draft`. */
export function entryLength(draft: EntryDraft): number {
  let length = FRAME_HEADER_BYTES + (draft.command?.length ?? 0)
  for (const recordDraft of draft.records) length += draftLength(recordDraft)
  return length
}

/**
 * Encodes `draft` into `target[at, at + length)`, where `length` is `entryLength(draft)`. Returns the offset of each
 * message in the CommitLog.
 */
export function writeEntry(
  draft: EntryDraft,
  target: Buffer,
  at: number,
  length: number,
  position: FramePosition,
): number[] {
  const { records, queueOffsets, command } = draft
  assert(queueOffsets.length <= FRAME_RECORDS_MAX, 'too many records for one entry')
  let end = writeHead(target, at, FrameKind.data, command, position)
  const offsets: number[] = []
  const destination = {
    target,
    offset: position.offset - at,
    storeTimestampMs: position.timestampMs,
    queueOffsets,
    offsets,
  }
  for (const recordDraft of records) end = writeDraft(recordDraft, destination, end)
  assert(offsets.length === queueOffsets.length, 'record count differs from the number of queue offsets')
  assert(end - at === length, 'entry length differs from the computed length')
  seal(target, at, length, offsets.length)
  return offsets
}

/** Encodes an entry without records: `command` is the membership, or undefined for the empty entry of a term. */
export function writePlainEntry(
  kind: FrameKind,
  command: Uint8Array | undefined,
  target: Buffer,
  at: number,
  position: FramePosition,
): void {
  const end = writeHead(target, at, kind, command, position)
  seal(target, at, end - at, 0)
}

/**
 * Writes a lost-entry marker into the zero-filled `target`, which has the original entry's length. `metadata` describes
 * its messages. If `crc` is given, the last four bytes are chosen so that the marker has the original entry's checksum.
 */
export function writeLostFrame(
  target: Buffer,
  position: FramePosition,
  { metadata, crc }: { readonly metadata: Uint8Array | undefined; readonly crc: number | undefined },
): void {
  const end = target.length - CRC_FILLER_BYTES
  assert(
    writeHead(target, 0, FrameKind.lost, metadata, position) <= Math.max(end, FRAME_HEADER_BYTES),
    'lost-entry metadata does not fit into the frame',
  )
  writeInt32(target, 8, target.length)
  if (crc !== undefined) target.writeInt32LE(crcFiller(crc32(target.subarray(CHECKED_FROM, end)), crc), end)
  seal(target, 0, target.length, 0)
  assert(crc === undefined || frameCrc(target, 0) === crc, 'lost-entry marker has the wrong checksum')
}

/** Changes the kind and the predecessor of a valid frame in place. Its length and contents stay the same. */
export function rechainFrame(frame: Buffer, previousCrc: number, kind: number): void {
  frame[12] = frameEndsSegment(frame, 0) ? kind | ENDS_SEGMENT : kind
  writeInt32(frame, 48, previousCrc)
  seal(frame, 0, frame.length, frameRecordCount(frame, 0))
}

function writeHead(
  target: Buffer,
  at: number,
  kind: FrameKind,
  command: Uint8Array | undefined,
  position: FramePosition,
): number {
  writeInt32(target, at, FRAME_MAGIC)
  target[at + 12] = position.endsSegment ? kind | ENDS_SEGMENT : kind
  target[at + 13] = FRAME_VERSION
  writeInt64(target, at + 16, position.index)
  writeInt64(target, at + 24, position.term)
  writeInt64(target, at + 32, position.offset)
  writeInt64(target, at + 40, position.timestampMs)
  writeInt32(target, at + 48, position.previousCrc)
  writeInt32(target, at + 52, command?.length ?? 0)
  if (command !== undefined) target.set(command, at + FRAME_HEADER_BYTES)
  return at + FRAME_HEADER_BYTES + (command?.length ?? 0)
}

function seal(target: Buffer, at: number, length: number, recordCount: number): void {
  assert(length <= FRAME_BYTES_MAX, 'entry exceeds the maximum frame size')
  writeInt32(target, at + 8, length)
  target[at + 14] = recordCount >>> 8
  target[at + 15] = recordCount
  writeInt32(target, at + 4, crc32(target.subarray(at + CHECKED_FROM, at + length)))
}

/**
 * Validates the frame at the start of `buffer[at, end)`. Returns the reason if it is truncated or corrupt, otherwise
 * undefined; the field readers below are then safe to use. `positionError` checks its position in the log.
 */
export function frameError(buffer: Buffer, at: number, end: number): string | undefined {
  const problem = headError(buffer, at, end)
  if (problem !== undefined) return problem
  const length = frameLength(buffer, at)
  if (length > end - at) return `length ${length} exceeds the ${end - at} available bytes`
  if (crc32(buffer.subarray(at + CHECKED_FROM, at + length)) !== frameCrc(buffer, at)) return 'checksum'
  // An invalid frame with a valid checksum was written by a newer version or by another program.
  const kind = frameKind(buffer, at)
  if (kind < FrameKind.empty || kind > FrameKind.lost) return `kind ${kind}`
  // In a header-only lost-entry marker, the CRC filler occupies the command length field.
  const hasCommand = kind !== FrameKind.lost || length > FRAME_HEADER_BYTES
  if (hasCommand && readUInt32(buffer, at + 52) > length - FRAME_HEADER_BYTES) return 'command extends beyond the frame'
  for (let field = 16; field < 48; field += 8) {
    const value = readInt64(buffer, at + field)
    if (!(value >= 0)) return 'a field is not a safe integer'
  }
  return undefined
}

/** Like `frameError`, but checks only the magic, the length range and the version. */
export function headError(buffer: Buffer, at: number, end: number): string | undefined {
  if (end - at < FRAME_HEADER_BYTES) return `${end - at} bytes are too short for a frame`
  if (readUInt32(buffer, at) !== FRAME_MAGIC) return 'magic'
  const length = frameLength(buffer, at)
  if (length < FRAME_HEADER_BYTES || length > FRAME_BYTES_MAX) return `length ${length}`
  if (buffer[at + 13] !== FRAME_VERSION) return `version ${buffer[at + 13]}`
  return undefined
}

/** Copies the frame with its length field set to `length`, to test a candidate length against the checksum. */
export function withLength(buffer: Buffer, length: number): Buffer {
  const copy = Buffer.from(buffer)
  writeInt32(copy, 8, length)
  return copy
}

/** The expected position of the next frame. */
export interface ExpectedFrame {
  readonly index: number
  readonly offset: number
  /** Undefined if the previous frame is unknown. */
  readonly previousCrc: number | undefined
  /** Terms never decrease along a log. */
  readonly minTerm: number
}

/** Returns the reason why the valid frame at `at` is not the expected one, or undefined if it is. */
export function positionError(buffer: Buffer, at: number, expected: ExpectedFrame): string | undefined {
  if (frameOffset(buffer, at) !== expected.offset) {
    return `offset ${frameOffset(buffer, at)} instead of ${expected.offset}`
  }
  if (frameIndex(buffer, at) !== expected.index) return `index ${frameIndex(buffer, at)} instead of ${expected.index}`
  if (frameTerm(buffer, at) < expected.minTerm) return `term ${frameTerm(buffer, at)} after ${expected.minTerm}`
  if (expected.previousCrc !== undefined && framePreviousCrc(buffer, at) !== expected.previousCrc) return 'chain'
  return undefined
}

/* In-place field readers for a frame validated by `frameError`. */

export function frameCrc(buffer: Buffer, at: number): number {
  return readUInt32(buffer, at + 4)
}
export function frameLength(buffer: Buffer, at: number): number {
  return readUInt32(buffer, at + 8)
}
export function frameKind(buffer: Buffer, at: number): number {
  return buffer.readUInt8(at + 12) & ~ENDS_SEGMENT
}
export function frameEndsSegment(buffer: Buffer, at: number): boolean {
  return (buffer.readUInt8(at + 12) & ENDS_SEGMENT) !== 0
}
export function frameRecordCount(buffer: Buffer, at: number): number {
  return readUInt16(buffer, at + 14)
}
export function frameIndex(buffer: Buffer, at: number): number {
  return readInt64(buffer, at + 16)
}
export function frameTerm(buffer: Buffer, at: number): number {
  return readInt64(buffer, at + 24)
}
export function frameOffset(buffer: Buffer, at: number): number {
  return readInt64(buffer, at + 32)
}
export function frameTimestampMs(buffer: Buffer, at: number): number {
  return readInt64(buffer, at + 40)
}
export function framePreviousCrc(buffer: Buffer, at: number): number {
  return readUInt32(buffer, at + 48)
}
/** The command or membership as a view; undefined when the entry has none. */
export function frameCommand(buffer: Buffer, at: number): Buffer | undefined {
  const length = readUInt32(buffer, at + 52)
  return length === 0 ? undefined : buffer.subarray(at + FRAME_HEADER_BYTES, at + FRAME_HEADER_BYTES + length)
}
/** The position of the first record. Records extend to the end of the frame. */
export function frameRecordsStart(buffer: Buffer, at: number): number {
  return at + FRAME_HEADER_BYTES + readUInt32(buffer, at + 52)
}

/**
 * The little-endian 32-bit value to append to data whose CRC-32 is `before`, so that the result has the CRC-32
 * `target`.
 */
function crcFiller(before: number, target: number): number {
  let register = ~target
  // The top bit is set only after a step that applied the polynomial.
  for (let bit = 0; bit < 32; bit++) {
    register = register < 0 ? ((register ^ CRC_POLYNOMIAL) << 1) | 1 : register << 1
  }
  return register ^ ~before
}

/**
 * The position of the record that contains position `at` of a validated frame, or undefined. It walks the records from
 * `from`, the position of an earlier one, because a message body can contain a forged record.
 */
export function recordContaining(frame: Buffer, at: number, from = frameRecordsStart(frame, 0)): number | undefined {
  if (at < from || at >= frame.length) return undefined
  let start = from
  while (start + recordSize(frame, start) <= at) start += recordSize(frame, start)
  return start
}

/**
 * Returns the message that starts at CommitLog `offset` within a validated frame, as an ordinary record, or undefined.
 */
export function recordInFrame(frame: Buffer, offset: number, batches: BatchOpener): Buffer | undefined {
  const start = offset - frameOffset(frame, 0)
  const at = recordContaining(frame, start)
  return at === undefined ? undefined : messageInRecord(frame, at, start, batches)
}
