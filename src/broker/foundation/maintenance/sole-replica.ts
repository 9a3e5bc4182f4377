/** Determines whether this node has the only copy of the corrupt entries in its log. */
import { isOnlyVoter } from '../../../raft/membership/memberships.ts'
import type { ReplicaStatus } from '../../../raft/core/status.ts'
import type { CorruptRange } from '../../../store/index.ts'

/** A member out of contact for longer may have anything in its log. */
const MAX_CONTACT_AGE_MS = 10_000

/**
 * `peers` are the nodes linked to this one. A learner added to a single node syncs only up to the first corrupt entry,
 * so it does not count as a copy.
 */
export function isOnlyCopy(
  { id, members, progress }: Pick<ReplicaStatus, 'id' | 'members' | 'progress'>,
  peers: readonly string[],
  corrupt: readonly Pick<CorruptRange, 'first'>[],
): boolean {
  if (peers.length === 0) return true
  const first = corrupt[0]?.first ?? 0
  return (
    isOnlyVoter(members, id) &&
    peers.every((peer) => {
      const { match = Infinity, lastContactMs = Infinity } = progress[peer] ?? {}
      return match < first && lastContactMs < MAX_CONTACT_AGE_MS
    })
  )
}
