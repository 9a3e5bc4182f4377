/**
 * Frames for entries that have rotted and that nobody has (`lost-entry.ts`). They can be made where the messages that queues had from
 * there leave no byte unexplained but the frames' heads:
 *
 *     |head|message|message|head|message|head|        head: 56 bytes
 *
 * Then it is known where each entry began, and that none held a command: what one changed cannot be told any more. A deleted topic,
 * say, ended its queues.
 */
import { FRAME_HEADER_BYTES, frameCrc } from '../../message/entry-frame.ts'
import { isLost, lostFrame, type LostMessage } from '../../message/lost-entry.ts'
import type { BadRange } from '../segment/corrupt-ranges.ts'
import { storeErrors } from '../common/errors.ts'

/** The frame at `offset`, for who wants its messages. Throws `STORE_LOST` where they are. */
export function unlessLost(frame: Buffer | undefined, offset: number): Buffer | undefined {
  if (frame === undefined || !isLost(frame)) return frame
  throw storeErrors.create('STORE_LOST', `what was at ${offset} of the CommitLog has rotted, and no node has it`)
}

export interface Surroundings {
  /** Checksum of the frame before. */
  readonly previousCrc: number
  /** Checksum that the frame behind names, or that the log ended with. */
  readonly crc: number
  /** Store time of the frame behind: no earlier than that of any before it. */
  readonly timestampMs: number
  /** Checksum of the frame that ends a segment at this offset, which the log may start with one day; undefined: none ends there. */
  readonly segmentCrc: (offset: number) => number | undefined
  readonly termAt: (index: number) => number | undefined
}

/** In the order of the log. Undefined where `messages`, which are in that order, too, do not tell all that `range` held. */
export function lostFrames(
  range: BadRange,
  messages: readonly LostMessage[],
  around: Surroundings,
): readonly Buffer[] | undefined {
  const entries = entriesOf(range, messages)
  if (entries === undefined) return undefined
  const frames: Buffer[] = []
  let { previousCrc } = around
  for (const [at, { offset, end, held }] of entries.entries()) {
    const segmentCrc = around.segmentCrc(end)
    const crc = at === entries.length - 1 ? around.crc : segmentCrc
    const index = range.first + at
    const place = {
      index,
      term: around.termAt(index) ?? 0,
      offset,
      timestampMs: around.timestampMs,
      previousCrc,
      endsSegment: segmentCrc !== undefined,
    }
    const frame = lostFrame({ place, length: end - offset, messages: held, crc })
    previousCrc = frameCrc(frame, 0)
    frames.push(frame)
  }
  return frames
}

interface Held {
  readonly offset: number
  readonly end: number
  readonly held: readonly LostMessage[]
}

function entriesOf(range: BadRange, messages: readonly LostMessage[]): readonly Held[] | undefined {
  const count = range.last - range.first + 1
  const entries: Held[] = []
  let end = range.offset
  let taken = 0
  while (end < range.end && entries.length < count) {
    const offset = end
    const from = taken
    end += FRAME_HEADER_BYTES
    for (let next = messages[taken]; next?.offset === end; next = messages[taken]) {
      end += next.size
      taken++
    }
    entries.push({ offset, end, held: messages.slice(from, taken) })
  }
  return end === range.end && taken === messages.length && entries.length === count ? entries : undefined
}
