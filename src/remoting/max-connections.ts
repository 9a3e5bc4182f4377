import { CONNECTIONS_MAX } from './server.ts'

/** What a broker has open besides: segments, databases, peers and name servers, at most. A name server has less. */
const OWN_FILES = 1_000

/**
 * How many clients a server takes whose process may have `openFilesMax` files and connections open. The system would let clients
 * have all of them, and the log could begin no segment for as long as they stay.
 */
export function clientsTaken(openFilesMax = Infinity): number {
  return Math.min(CONNECTIONS_MAX, Math.max(openFilesMax - OWN_FILES, Math.floor(openFilesMax / 2)))
}
