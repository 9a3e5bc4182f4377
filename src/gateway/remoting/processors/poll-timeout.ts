/** How long a request may wait that finds nothing: pulls, pops and notifications. */
import type { Call } from '../../../remoting/route.ts'

/** Above every stock client's, below what a connection may idle. */
const LONGEST_MS = 60_000
/** A node that forwards waits 2.5 s for its answer. */
const FORWARDED_MS = 1_500

/** What of `askedMs` the request may wait. */
export function waitingTime(askedMs: number, call: Call): number {
  // A client that another node speaks for has no address here.
  const longest = call.connection.localAddress === '' ? FORWARDED_MS : LONGEST_MS
  return Math.max(0, Math.min(askedMs, longest))
}
