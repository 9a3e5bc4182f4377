import { type Guarded, isCount, tupleOf } from '../../lib/guards.ts'
import {
  frameCrc,
  frameIndex,
  frameLength,
  frameOffset,
  frameTerm,
  frameTimestampMs,
} from '../../message/entry-frame.ts'

/**
 * A position between two frames. `offset` is the start of the next frame; the other fields describe the previous one.
 */
export interface LogPosition {
  readonly offset: number
  readonly index: number
  readonly term: number
  readonly crc: number
  readonly timestampMs: number
}

/** The position before the very first frame. */
export const LOG_ORIGIN: LogPosition = { offset: 0, index: 0, term: 0, crc: 0, timestampMs: 0 }

/** The position after the valid frame at `at`. */
export function positionAfter(frame: Buffer, at: number): LogPosition {
  return {
    offset: frameOffset(frame, at) + frameLength(frame, at),
    index: frameIndex(frame, at),
    term: frameTerm(frame, at),
    crc: frameCrc(frame, at),
    timestampMs: frameTimestampMs(frame, at),
  }
}

/** The JSON representation of a position. */
export const isPositionFields = tupleOf(isCount, isCount, isCount, isCount, isCount)
export type PositionFields = Guarded<typeof isPositionFields>

export function positionFields(position: LogPosition): PositionFields {
  return [position.offset, position.index, position.term, position.crc, position.timestampMs]
}

export function positionOf([offset, index, term, crc, timestampMs]: PositionFields): LogPosition {
  return { offset, index, term, crc, timestampMs }
}
