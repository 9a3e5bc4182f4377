/**
 * Clients that know only zlib: Java before 4.9.4, and the Go and Node.js clients, which report older versions still.
 * Given an LZ4 or zstd body, they drop the message or hand over the compressed bytes, without an error.
 */
import type { PullResult } from '../../../broker/foundation/api/shapes.ts'
import { ownerOf } from '../../../broker/foundation/limits/owner.ts'
import { Version } from '../../../domain/client-versions.ts'
import { isZlib } from '../../../message/compression.ts'
import { hasFlaggedRecord, isCompressed, plainRecords } from '../../../message/plain-bodies.ts'
import { recordQueueOffset, splitRecords } from '../../../message/record.ts'
import type { Call } from '../../../remoting/route.ts'
import { type RouteDeps, usernameOf } from './binding.ts'
import { sessionOf } from './session.ts'

/** Clients reject frames above 16 MiB. */
const BODY_BYTES_MAX = 15 * 1024 * 1024

const isNotZlib = (sysFlag: number): boolean => isCompressed({ sysFlag }) && !isZlib(sysFlag)

/** The pull with decompressed bodies. Undefined if the client can read it as it is. */
export function decompressedPull(
  result: PullResult,
  call: Call,
  clock: RouteDeps['clock'],
): Promise<PullResult> | undefined {
  if (call.version >= Version.V4_9_4 || !hasFlaggedRecord(result.slices, isNotZlib)) return undefined
  const session = sessionOf(call.connection)
  const owner = ownerOf({ principal: { username: usernameOf(call) }, session })
  const stored = result.slices.flatMap(splitRecords)
  return plainRecords(stored, { clock, owner, isWanted: () => !session.closed }, BODY_BYTES_MAX).then((plain) => {
    const slices = plain.length === 0 ? stored.slice(0, 1) : plain
    const next = stored[slices.length]
    return {
      ...result,
      slices,
      nextQueueOffset: next === undefined ? result.nextQueueOffset : recordQueueOffset(next, 0),
    }
  })
}
