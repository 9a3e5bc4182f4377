/** Headers for RaftMQ's membership requests. */
import { defineHeader, type HeaderOf, string } from '../header.ts'

/**
 * CHANGE_MEMBERS. `change` is add or move (with `peerAddress` as host:port), promote, remove, or replace (with `by`, the
 * replacement's id).
 */
export const ChangeMembersRequestHeader = defineHeader({
  change: string.required(),
  id: string.required(),
  peerAddress: string.optional(),
  by: string.optional(),
})
export type ChangeMembersRequestHeader = HeaderOf<typeof ChangeMembersRequestHeader.fields>

/** JOIN_MASTER, sent by a slave. `peerAddress` is its peer address as host:port. Without `id`, the master assigns one. */
export const JoinMasterRequestHeader = defineHeader({
  peerAddress: string.required(),
  id: string.optional(),
  clusterId: string.optional(),
})
export type JoinMasterRequestHeader = HeaderOf<typeof JoinMasterRequestHeader.fields>

/** The id of the node in its group. */
export const JoinMasterResponseHeader = defineHeader({ id: string.required() })
export type JoinMasterResponseHeader = HeaderOf<typeof JoinMasterResponseHeader.fields>
