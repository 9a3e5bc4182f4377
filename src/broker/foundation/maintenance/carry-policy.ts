/** Decides whether carrying held messages out of the oldest segments is worth the writes. */

/**
 * Messages are carried only out of a part of the log of which they take at most this fraction. Freeing a byte therefore
 * writes at most three, and a log that is denser than this counts as full.
 */
export const CARRIED_FRACTION_MAX = 3 / 4
/** The fraction of the free space that rewritten messages may use before segments are deleted. */
export const REWRITE_FRACTION = 1 / 4
/** A single segment may use more, but leaves room for the entry that deletes it. */
const SEGMENT_FRACTION = 3 / 4

export interface CarryInput {
  readonly logStart: number
  /** The end offsets of the segments that are due for deletion, ascending. */
  readonly dueEnds: readonly number[]
  /** The end of all that could be deleted if nothing were held. */
  readonly deletableEnd: number
  readonly freeBytes: number
  /** The size of the held messages before an offset. */
  readonly heldBytes: (before: number) => Promise<number>
}

/** The end of the segments to carry messages out of, and their size; undefined if they should stay where they are. */
export async function chooseCarry(input: CarryInput): Promise<{ before: number; bytes: number } | undefined> {
  const { logStart, dueEnds, deletableEnd, freeBytes, heldBytes } = input
  const isSparse = (bytes: number, end: number): boolean => bytes <= (end - logStart) * CARRIED_FRACTION_MAX
  for (let count = dueEnds.length; count > 0; count >>= 1) {
    const before = dueEnds[count - 1] ?? 0
    const bytes = await heldBytes(before)
    if (bytes > freeBytes * (count === 1 ? SEGMENT_FRACTION : REWRITE_FRACTION)) continue
    // A dense backlog at the start of the log is moved too, if enough of what follows it can then be deleted.
    if (isSparse(bytes, before) || (count === 1 && isSparse(await heldBytes(deletableEnd), deletableEnd)))
      return { before, bytes }
  }
  return undefined
}
