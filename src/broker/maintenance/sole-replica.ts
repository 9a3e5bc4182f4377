/** Whether nobody else has what has rotted in the log of this node. */
import { isOnlyVoter } from '../../raft/membership/memberships.ts'
import type { ReplicaStatus } from '../../raft/core/status.ts'
import type { BadRange } from '../../store/segment/corrupt-ranges.ts'

/** Of one that is away nobody knows what it has. */
const HEARD_MS = 10_000

/**
 * `peers`: those that this node is linked to. Who is added to one that is by itself, to be filled by it, gets as far as to the first
 * damaged entry, and brings back none.
 */
export function isOnlyCopy(
  { id, members, progress }: Pick<ReplicaStatus, 'id' | 'members' | 'progress'>,
  peers: readonly string[],
  rotten: readonly Pick<BadRange, 'first'>[],
): boolean {
  if (peers.length === 0) return true
  const first = rotten[0]?.first ?? 0
  return (
    isOnlyVoter(members, id) &&
    peers.every((peer) => {
      const { match = Infinity, lastContactMs = Infinity } = progress[peer] ?? {}
      return match < first && lastContactMs < HEARD_MS
    })
  )
}
