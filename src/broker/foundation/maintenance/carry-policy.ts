/** Decides whether carrying held messages out of the oldest segments is worth the writes. */

/**
 * Messages are carried out of a part of the log only if they take at most this fraction of that part. At 3/4, carrying
 * 750 MB out of 1,000 MB frees 250 MB, so freeing one byte writes at most three. A log with a higher share of held
 * messages counts as full.
 */
export const CARRIED_FRACTION_MAX = 3 / 4
/** The fraction of the free space that rewritten messages may use before segments are deleted. */
export const REWRITE_FRACTION = 1 / 4
/**
 * The fraction of the free space that may be used if only one segment is carried. It exceeds `REWRITE_FRACTION`, but
 * leaves room for the entry that deletes the segment.
 */
const SEGMENT_FRACTION = 3 / 4

export interface CarryInput {
  readonly logStart: number
  /** The end offsets of the segments that are due for deletion, ascending. */
  readonly dueEnds: readonly number[]
  /** The offset up to which the log could be deleted if no message were held. */
  readonly deletableEnd: number
  readonly freeBytes: number
  /** The size of the held messages before an offset. */
  readonly heldBytes: (before: number) => Promise<number>
}

/**
 * Chooses the segments to carry messages out of. Returns the end offset of those segments and the size of their held
 * messages, or undefined if the messages should stay where they are.
 */
export async function chooseCarry(input: CarryInput): Promise<{ before: number; bytes: number } | undefined> {
  const { logStart, dueEnds, deletableEnd, freeBytes, heldBytes } = input
  const isSparse = (bytes: number, end: number): boolean => bytes <= (end - logStart) * CARRIED_FRACTION_MAX
  for (let count = dueEnds.length; count > 0; count >>= 1) {
    const before = dueEnds[count - 1] ?? 0
    const bytes = await heldBytes(before)
    if (bytes > freeBytes * (count === 1 ? SEGMENT_FRACTION : REWRITE_FRACTION)) continue
    // The oldest segment is carried even if it is dense with held messages, provided that the whole deletable part of
    // the log is sparse. Moving that backlog out of the way lets the segments behind it be deleted.
    if (isSparse(bytes, before) || (count === 1 && isSparse(await heldBytes(deletableEnd), deletableEnd))) {
      return { before, bytes }
    }
  }
  return undefined
}
