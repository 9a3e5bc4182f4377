/** The members of a broker group and their progress. These are RaftMQ extensions. */
import { bodyOf, integer, listOf, objectOf, type Of, required, text, withDefault } from '../../net/shape.ts'

const count = withDefault(integer, 0)

const FollowerStatus = objectOf({
  id: required(text),
  matchIndex: count,
  lagEntries: count,
  lagBytes: count,
  lastContactMs: count,
  /**
   * `initialSync` during the initial sync: the disk was empty or the log may be incomplete, so the node cannot vote
   * until it has caught up.
   */
  state: withDefault(text, ''),
})
export type FollowerStatus = Of<typeof FollowerStatus>

/** The row `raftmq.elections` of a node's runtime information: the last leaders that it heard of, and how long ago. */
export const ElectionList = bodyOf(listOf(objectOf({ term: count, leader: required(text), ageMs: count })))

/** The row `raftmq.followers` of a leader's runtime information. */
export const FollowerList = bodyOf(listOf(FollowerStatus))
