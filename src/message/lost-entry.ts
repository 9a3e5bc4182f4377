/**
 * A marker frame that replaces a corrupt entry of which no replica has a valid copy
 * (`docs/internals/decisions/0020-lost-entry-markers.md`). It keeps the entry's index, term, offset and length, so that
 * later frames do not move, and its checksum if the next frame chains to it:
 *
 *     at   bytes  field
 *     52   4      c, length of the metadata
 *     56   c      the lost messages, msgpack: [[topic, queueId, queueOffset, offset, size, tagsCode], …]
 *     56+c …      zeros; the last four bytes of the frame force the checksum
 *
 * A header-only entry has no metadata, and its CRC filler is at byte 52.
 */
import { pack } from 'msgpackr'
import { assert } from '../lib/assert.ts'
import { unpackBounded } from '../lib/bounded-msgpack.ts'
import {
  FRAME_HEADER_BYTES,
  FrameKind,
  frameCommand,
  frameKind,
  frameLength,
  type FramePosition,
  writeLostFrame,
} from './entry-frame.ts'

/** A message of a lost entry, reconstructed from its ConsumeQueue entry. */
export interface LostMessage {
  readonly topic: string
  readonly queueId: number
  readonly queueOffset: number
  /** CommitLog offset of the original record. */
  readonly offset: number
  readonly size: number
  readonly tagsCode: number
}

export interface LostEntry {
  readonly position: FramePosition
  readonly length: number
  readonly messages: readonly LostMessage[]
  /** The checksum that the marker must have; undefined if unconstrained. */
  readonly crc: number | undefined
}

export function lostFrame({ position, length, messages, crc }: LostEntry): Buffer {
  const frame = Buffer.alloc(length)
  const rows = messages.map((message) => [
    message.topic,
    message.queueId,
    message.queueOffset,
    message.offset,
    message.size,
    message.tagsCode,
  ])
  writeLostFrame(frame, position, { metadata: length > FRAME_HEADER_BYTES ? pack(rows) : undefined, crc })
  return frame
}

export function isLost(frame: Buffer): boolean {
  return frameKind(frame, 0) === FrameKind.lost
}

/** The messages of a lost entry in log order. Empty for other kinds of entry. */
export function lostMessages(frame: Buffer): readonly LostMessage[] {
  const metadata = isLost(frame) && frameLength(frame, 0) > FRAME_HEADER_BYTES ? frameCommand(frame, 0) : undefined
  if (metadata === undefined) return []
  const rows: unknown = unpackBounded(metadata)
  // The frame's checksum was verified, so an invalid shape is a programming error.
  assert(Array.isArray(rows), 'lost-entry metadata must be an array')
  return rows.map(messageOf)
}

function messageOf(row: unknown): LostMessage {
  assert(Array.isArray(row), 'a lost message must be an array')
  const [topic, queueId, queueOffset, offset, size, tagsCode]: readonly unknown[] = row
  assert(
    typeof topic === 'string' && typeof queueId === 'number' && typeof queueOffset === 'number',
    'a lost message has an invalid queue position',
  )
  assert(
    typeof offset === 'number' && typeof size === 'number' && typeof tagsCode === 'number',
    'a lost message has an invalid log position',
  )
  return { topic, queueId, queueOffset, offset, size, tagsCode }
}
