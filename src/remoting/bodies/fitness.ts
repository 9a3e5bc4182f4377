/** The members that a node knows to be unfit. This is a RaftMQ extension. */
import { bodyOf, listOf, objectOf, required, text } from '../../net/shape.ts'

/** The row `raftmq.unfitMembers` of a node's runtime information. */
export const UnfitMembers = bodyOf(
  listOf(objectOf({ member: required(text), cause: required(text), detail: required(text) })),
)
