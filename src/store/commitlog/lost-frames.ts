/**
 * Builds placeholder frames for corrupt entries that no replica can repair (`lost-entry.ts`). This is possible if the
 * messages known from the consume queues account for every byte except the frame headers:
 *
 *     |header|message|message|header|message|header|        header: 56 bytes
 *
 * That gives the entry boundaries and proves that no entry held a command, such as a topic deletion, whose effect could
 * not be reconstructed. The exception is the receipts of idempotent sends, which lie between a header and its first
 * message and concern only the lost messages. They are recognized in the corrupt bytes, if that part is intact.
 */
import { FRAME_HEADER_BYTES, frameCommand, frameCrc } from '../../message/entry-frame.ts'
import { isLost, lostFrame, type LostMessage } from '../../message/lost-entry.ts'
import { isReceipts } from '../../message/send-id.ts'
import type { CorruptRange } from '../segment/corrupt-ranges.ts'
import { storeErrors } from '../common/errors.ts'

/** Returns the frame at `offset`, or throws `STORE_LOST` if it is a placeholder. */
export function unlessLost(frame: Buffer | undefined, offset: number): Buffer | undefined {
  if (frame === undefined || !isLost(frame)) return frame
  throw storeErrors.create(
    'STORE_LOST',
    `the entry at CommitLog offset ${offset} is corrupt and no replica has a valid copy`,
  )
}

export interface FrameContext {
  /** Checksum of the preceding frame. */
  readonly previousCrc: number
  /** Checksum of the last frame, as recorded by the following frame or the log end. */
  readonly crc: number
  /** Store time of the following frame, an upper bound for the range. */
  readonly timestampMs: number
  /** The checksum of the frame that ends a segment at `offset`, if any. It must be preserved for a future log start. */
  readonly segmentCrc: (offset: number) => number | undefined
  readonly termAt: (index: number) => number | undefined
  /** What the disk returned for the range. */
  readonly corruptBytes?: Buffer | undefined
}

/**
 * Returns the placeholders in log order, or undefined if `messages` (in log order) do not account for all of `range`.
 */
export function lostFrames(
  range: CorruptRange,
  messages: readonly LostMessage[],
  context: FrameContext,
): readonly Buffer[] | undefined {
  const entries = entriesOf(range, messages, context.corruptBytes)
  if (entries === undefined) return undefined
  const frames: Buffer[] = []
  let { previousCrc } = context
  for (const [at, { offset, end, contents }] of entries.entries()) {
    const segmentCrc = context.segmentCrc(end)
    const crc = at === entries.length - 1 ? context.crc : segmentCrc
    const index = range.first + at
    const position = {
      index,
      term: context.termAt(index) ?? 0,
      offset,
      timestampMs: context.timestampMs,
      previousCrc,
      endsSegment: segmentCrc !== undefined,
    }
    const frame = lostFrame({ position, length: end - offset, messages: contents, crc })
    previousCrc = frameCrc(frame, 0)
    frames.push(frame)
  }
  return frames
}

interface EntryExtent {
  readonly offset: number
  readonly end: number
  readonly contents: readonly LostMessage[]
}

/** The length of the receipts in the frame at `at`, or 0 if it has none or they are not recognizable. */
function receiptsLength(bytes: Buffer | undefined, at: number): number {
  if (bytes === undefined || at + FRAME_HEADER_BYTES > bytes.length) return 0
  const command = frameCommand(bytes, at)
  return command !== undefined && isReceipts(command) ? command.length : 0
}

function entriesOf(
  range: CorruptRange,
  messages: readonly LostMessage[],
  bytes: Buffer | undefined,
): readonly EntryExtent[] | undefined {
  const count = range.last - range.first + 1
  const entries: EntryExtent[] = []
  let end = range.offset
  let consumed = 0
  while (end < range.end && entries.length < count) {
    const offset = end
    const from = consumed
    end += FRAME_HEADER_BYTES
    const afterReceipts = end + receiptsLength(bytes, offset - range.offset)
    if (messages[consumed]?.offset === afterReceipts) end = afterReceipts
    for (let next = messages[consumed]; next?.offset === end; next = messages[consumed]) {
      end += next.size
      consumed++
    }
    entries.push({ offset, end, contents: messages.slice(from, consumed) })
  }
  return end === range.end && consumed === messages.length && entries.length === count ? entries : undefined
}
