/** The reports of data loss in a node's status. */
import { flag, integer, listOf, name, objectOf, optional, required, withDefault } from '../shape.ts'
import { reshaped } from './rows.ts'

const count = withDefault(integer, 0)
const counts = { messages: count, bytes: count, corruptBytes: count }
const Report = objectOf({ node: required(name), term: count, ...counts })
const Loss = objectOf({
  term: count,
  maxBytes: withDefault(integer, Infinity),
  isUnclean: withDefault(flag, false),
  acknowledgedFromMs: optional(integer),
  acknowledgedUntilMs: optional(integer),
  found: optional(objectOf({ ...counts, reports: withDefault(listOf(Report), []) })),
})
const TruncatedQueue = objectOf({ topic: required(name), queueId: count, consumedQueueOffset: count, end: count })

export interface LossStatus {
  /** Term of the election that may have lost messages. */
  readonly term: number
  /** Upper bound of the loss. Infinity (null in JSON) if unknown. */
  readonly maxBytes: number
  /** Whether the election was unclean: it depended on possibly incomplete logs. */
  readonly isUnclean: boolean
  /**
   * Every lost message was acknowledged between these times, in milliseconds since the epoch on the group's clock. Both
   * are null if that is unknown, as for a loss that an old release recorded.
   */
  readonly acknowledgedFromMs: number | null
  readonly acknowledgedUntilMs: number | null
  readonly found: (LossCount & { readonly reports: readonly (LossCount & LossReporter)[] }) | null
}

export interface LossCount {
  readonly messages: number
  readonly bytes: number
  /** Upper bound of the log bytes that could not be saved because of corruption or a power loss. */
  readonly unrecoverableBytes: number
}

interface LossReporter {
  readonly node: string
  /** The term in which the node was leader. */
  readonly term: number
}

/** A queue that was truncated below an offset that consumers had already reached. */
export interface TruncatedQueueStatus {
  readonly topic: string
  readonly queue: number
  readonly consumedOffset: number
  readonly maxOffset: number
}

export const TruncatedQueueStatus = reshaped(
  TruncatedQueue,
  ({ topic, queueId, consumedQueueOffset, end }): TruncatedQueueStatus => ({
    topic,
    queue: queueId,
    consumedOffset: consumedQueueOffset,
    maxOffset: end,
  }),
)

export const LossStatus = reshaped(
  Loss,
  ({ found, acknowledgedFromMs = null, acknowledgedUntilMs = null, ...loss }): LossStatus => ({
    ...loss,
    acknowledgedFromMs,
    acknowledgedUntilMs,
    found: found === undefined ? null : { ...withUnrecoverable(found), reports: found.reports.map(withUnrecoverable) },
  }),
)

function withUnrecoverable<Row extends { readonly corruptBytes: number }>({ corruptBytes, ...row }: Row) {
  return { ...row, unrecoverableBytes: corruptBytes }
}
