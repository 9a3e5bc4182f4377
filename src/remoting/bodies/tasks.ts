/** The background tasks of a node. This is a RaftMQ extension. */
import { bodyOf, flag, integer, listOf, objectOf, required, text, withDefault } from '../../net/shape.ts'

/** The row `raftmq.failingTasks` of a node's runtime information. */
export const FailingTasks = bodyOf(
  listOf(
    objectOf({
      task: required(text),
      subject: withDefault(text, ''),
      reason: withDefault(text, ''),
      failingForMs: withDefault(integer, 0),
      isBug: withDefault(flag, false),
    }),
  ),
)
