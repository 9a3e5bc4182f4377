/**
 * Decompresses what a pop has read before the pop is recorded, so that it takes only the messages that fit into its
 * response. The others stay unread: they keep their place and their delivery attempts.
 */
import { PLAIN_BODY_BYTES_MAX } from '../../../message/paced-compression.ts'
import { hasFlaggedRecord, isCompressed, plainRecords, type ResponseConverter } from '../../../message/plain-bodies.ts'
import { splitRecords } from '../../../message/record.ts'

/** A pop with less room than this asks for more, rather than return only a part of its messages. */
const ROOM_BYTES_MIN = 256 * 1024
/** The size of a body is unknown until it is decompressed. Large steps bound the work of the attempts that fail. */
const ROOM_GROWTH = 8

export const hasCompressedRecord = (slices: readonly Buffer[]): boolean =>
  hasFlaggedRecord(slices, (sysFlag) => isCompressed({ sysFlag }))

/**
 * Resolves with the leading records that fit into `roomBytes`, or else with the room to ask for. A record that cannot
 * be decompressed is returned alone, as it is stored.
 */
export async function plainResponse(
  slices: readonly Buffer[],
  { owner, roomBytes = Infinity }: { readonly owner: string; readonly roomBytes?: number | undefined },
  clock: ResponseConverter['clock'],
): Promise<Buffer[] | number> {
  const stored = slices.flatMap(splitRecords)
  const plain = await plainRecords(stored, { clock, owner, isWanted: () => true }, roomBytes)
  if (plain.length === stored.length || (plain.length > 0 && roomBytes >= ROOM_BYTES_MIN)) return plain
  if (roomBytes >= PLAIN_BODY_BYTES_MAX) return stored.slice(0, 1)
  return Math.min(PLAIN_BODY_BYTES_MAX, Math.max(4 * ROOM_BYTES_MIN, ROOM_GROWTH * roomBytes))
}
