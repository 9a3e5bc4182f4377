/**
 * The frame of an entry that has rotted and that nobody has any more (`docs/internals/decisions/0020-lost-entry-markers.md`). It has index,
 * term, offset and length of that entry, so that all behind it stay where they are; and its checksum, if what is behind it knows that:
 *
 *     at   bytes  field
 *     52   4      c, length of what is known
 *     56   c      its messages, msgpack: [[topic, queueId, queueOffset, offset, size, tagsCode], …]
 *     56+c …      zeros; the last four bytes of the frame make its checksum what it has to be
 *
 * Of an entry that had no bytes behind its head (an empty one) the filler is at 52, and nothing is known.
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
  type FramePlace,
  writeLostFrame,
} from './entry-frame.ts'

/** A message of a lost entry: what its queue says of it. */
export interface LostMessage {
  readonly topic: string
  readonly queueId: number
  readonly queueOffset: number
  /** Where its record began in the CommitLog, and how many bytes it had. */
  readonly offset: number
  readonly size: number
  readonly tagsCode: number
}

export interface LostEntry {
  readonly place: FramePlace
  readonly length: number
  readonly messages: readonly LostMessage[]
  /** The checksum that the frame has to have; undefined where any will do. */
  readonly crc: number | undefined
}

export function lostFrame({ place, length, messages, crc }: LostEntry): Buffer {
  const frame = Buffer.alloc(length)
  const rows = messages.map((one) => [one.topic, one.queueId, one.queueOffset, one.offset, one.size, one.tagsCode])
  writeLostFrame(frame, place, { known: length > FRAME_HEADER_BYTES ? pack(rows) : undefined, crc })
  return frame
}

export function isLost(frame: Buffer): boolean {
  return frameKind(frame, 0) === FrameKind.lost
}

/** The messages of a lost entry, in the order of the log; none of any other. */
export function lostMessages(frame: Buffer): readonly LostMessage[] {
  const known = isLost(frame) && frameLength(frame, 0) > FRAME_HEADER_BYTES ? frameCommand(frame, 0) : undefined
  if (known === undefined) return []
  const rows: unknown = unpackBounded(known)
  // The frame's checksum vouches for it, so a bad shape is our bug.
  assert(Array.isArray(rows), 'a lost entry names its messages')
  return rows.map(messageOf)
}

function messageOf(row: unknown): LostMessage {
  assert(Array.isArray(row), 'a lost message is a row')
  const [topic, queueId, queueOffset, offset, size, tagsCode]: readonly unknown[] = row
  assert(typeof topic === 'string' && typeof queueId === 'number' && typeof queueOffset === 'number', 'it has a place')
  assert(typeof offset === 'number' && typeof size === 'number' && typeof tagsCode === 'number', 'it was in the log')
  return { topic, queueId, queueOffset, offset, size, tagsCode }
}
