/**
 * The index file of a segment (`….index`), which lets recovery skip reading it. It is rebuilt by a scan if missing or
 * corrupt. It covers only durable frames and is deleted before a truncation into its range. Big-endian.
 *
 *     at     bytes  field
 *     0      4      magic 'RMQX'
 *     4      4      CRC-32 of all following bytes
 *     8      4      version: 1
 *     12     4      header length j
 *     16     4      point count p
 *     20     j      header, JSON: {"start":[…],"end":[…],"full":bool,"runs":[[term,first,last],…],
 *                   "memberships":[[index,base64],…]}; a position is [offset, index, term, crc, timestampMs]
 *     20+j   16·p   points: index (8), offset (8)
 */
import { crc32 } from 'node:zlib'
import { arrayOf, type Guarded, isBoolean, isNumber, isString, shape, tupleOf } from '../../lib/guards.ts'
import { readInt64, writeInt32, writeInt64 } from '../../message/int64.ts'
import { SparseIndex } from './sparse-index.ts'
import { type LogPosition, isPositionFields, positionFields, positionOf } from '../common/log-position.ts'
import type { OutlineState } from './log-outline.ts'

const MAGIC = 0x524d5158
const VERSION = 1
const FIXED_BYTES = 20
const POINT_BYTES = 16

export interface SegmentIndex extends OutlineState {
  /** The position after the last covered frame. */
  readonly end: LogPosition
  /** The frame before `end` is the last of its segment. */
  readonly isFull: boolean
  readonly points: SparseIndex
}

export function encodeSegmentIndex(index: SegmentIndex): Buffer {
  const head = Buffer.from(
    JSON.stringify({
      start: positionFields(index.start),
      end: positionFields(index.end),
      full: index.isFull,
      ...outlineFields(index),
    }),
  )
  const bytes = Buffer.alloc(FIXED_BYTES + head.length + index.points.count * POINT_BYTES)
  writeInt32(bytes, 0, MAGIC)
  writeInt32(bytes, 8, VERSION)
  writeInt32(bytes, 12, head.length)
  writeInt32(bytes, 16, index.points.count)
  bytes.set(head, FIXED_BYTES)
  let at = FIXED_BYTES + head.length
  for (const point of index.points) {
    writeInt64(bytes, at, point.index)
    writeInt64(bytes, at + 8, point.offset)
    at += POINT_BYTES
  }
  writeInt32(bytes, 4, crc32(bytes.subarray(8)))
  return bytes
}

/** The JSON representation of runs and memberships. */
export const isOutlineFields = shape({
  runs: arrayOf(tupleOf(isNumber, isNumber, isNumber)),
  memberships: arrayOf(tupleOf(isNumber, isString)),
})
type OutlineFields = Guarded<typeof isOutlineFields>
type Outline = Pick<SegmentIndex, 'runs' | 'memberships'>

const isHead = shape({ start: isPositionFields, end: isPositionFields, full: isBoolean, ...isOutlineFields.fields })

/** Returns undefined if the index is incomplete or corrupt. */
export function decodeSegmentIndex(bytes: Buffer): SegmentIndex | undefined {
  if (bytes.length < FIXED_BYTES || bytes.readUInt32BE(0) !== MAGIC || bytes.readUInt32BE(8) !== VERSION) {
    return undefined
  }
  if (crc32(bytes.subarray(8)) !== bytes.readUInt32BE(4)) return undefined
  const headLength = bytes.readUInt32BE(12)
  const count = bytes.readUInt32BE(16)
  if (FIXED_BYTES + headLength + count * POINT_BYTES !== bytes.length) return undefined
  const head: unknown = JSON.parse(bytes.toString('utf8', FIXED_BYTES, FIXED_BYTES + headLength))
  if (!isHead(head)) return undefined
  const points = new SparseIndex()
  for (let at = FIXED_BYTES + headLength; at < bytes.length; at += POINT_BYTES) {
    points.addAlways(readInt64(bytes, at), readInt64(bytes, at + 8))
  }
  return { start: positionOf(head.start), end: positionOf(head.end), isFull: head.full, ...outlineOf(head), points }
}

export function outlineFields(outline: Outline): OutlineFields {
  return {
    runs: outline.runs.map((run) => [run.term, run.first, run.last]),
    memberships: outline.memberships.map((membership) => [membership.index, membership.bytes.toString('base64')]),
  }
}

export function outlineOf({ runs, memberships }: OutlineFields): Outline {
  return {
    runs: runs.map(([term, first, last]) => ({ term, first, last })),
    memberships: memberships.map(([index, bytes]) => ({ index, bytes: Buffer.from(bytes, 'base64') })),
  }
}
