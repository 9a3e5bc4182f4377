/** Headers for RaftMQ's membership requests. */
import { flag, name, optional, required } from '../../net/shape.ts'
import { defineHeader } from '../header.ts'

/**
 * CHANGE_MEMBERS. `change` is add or move (with `peerAddress` as host:port), promote, remove, or replace (with `by`,
 * the replacement's id).
 */
export const ChangeMembersRequestHeader = defineHeader({
  change: required(name),
  id: required(name),
  peerAddress: optional(name),
  by: optional(name),
})

/**
 * JOIN_MASTER, sent by a slave. `peerAddress` is its peer address as host:port. Without `id`, the master assigns one.
 */
export const JoinMasterRequestHeader = defineHeader({
  peerAddress: required(name),
  id: optional(name),
  clusterId: optional(name),
  /** The master's advertised address, if the request goes to another one. Any other node refuses it. */
  masterAddress: optional(name),
  /** The source of the request replaces the host of `peerAddress`. */
  usesSourceHost: optional(flag),
})

/** The id of the node in its group. */
export const JoinMasterResponseHeader = defineHeader({ id: required(name) })
