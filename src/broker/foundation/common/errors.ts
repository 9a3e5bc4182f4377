import { defineErrors, type RaftmqError, withoutStack } from '../../../lib/errors.ts'

/**
 * Broker error codes. `response-codes.ts` maps each to a RocketMQ response code, and the message becomes the remark.
 */
export const brokerErrors = defineErrors({
  BROKER_NOT_LEADER: {
    doc: 'This node is not the leader of its group. Nothing was stored. Retry on the leader.',
    retriable: true,
  },
  BROKER_NOT_HOLDER: {
    doc: 'The request needs MQTT or JMS state that another broker group holds, or that is moving. Nothing was stored. Retry at the holder.',
    retriable: true,
  },
  BROKER_BUSY: {
    doc: 'Too many requests are in flight, or no quorum was available in time. Nothing was stored. Retry later.',
    retriable: true,
  },
  BROKER_EXPIRED: {
    doc: 'A pause, a partition or an election delayed the request for too long. This attempt changed nothing.',
    retriable: true,
  },
  BROKER_QUEUE_MOVED: {
    doc: 'The queue is moving to another broker group, or has moved. Nothing was stored. Retry.',
    retriable: true,
  },
  BROKER_DISK_FULL: {
    doc: 'No quorum of the group has disk space, or a file descriptor, for the request. Nothing was stored.',
    retriable: true,
  },
  BROKER_TOPIC_FULL: {
    doc: 'The topic has reached its share of the disk, or one of its limits. Nothing was stored. Retry when consumers have caught up.',
    retriable: true,
  },
  BROKER_DRAINING: {
    doc: 'The broker group is being drained. Nothing was stored. Send to another group.',
    retriable: true,
  },
  BROKER_OUTCOME_UNKNOWN: {
    doc: 'The request timed out, and may or may not have been stored.',
    retriable: true,
  },
  BROKER_METADATA_UNAVAILABLE: {
    doc: 'The metadata group is unreachable or is being replaced. Nothing was changed.',
    retriable: true,
  },
  BROKER_NEEDS_TICKET: {
    doc: 'An administrative change may be late, and changed nothing. If others keep changing the same target, stop them, and repeat it.',
    retriable: true,
  },
  BROKER_TIER_UNAVAILABLE: {
    doc: 'Tiered storage is slow, unreachable or damaged. Nothing was skipped. `raftmq tier status` shows the cause.',
    retriable: true,
  },
  BROKER_LIMIT_EXCEEDED: {
    doc: 'The request would exceed its owner’s share of a memory budget, or the size limit of one change. Nothing was stored.',
    retriable: false,
  },
  BROKER_MESSAGE_ILLEGAL: {
    doc: 'A message exceeds a limit on its body, properties or batch. Nothing was stored.',
    retriable: false,
  },
  BROKER_INVALID_PARAMETER: {
    doc: 'A request parameter is invalid.',
    retriable: false,
  },
  BROKER_UNVERIFIABLE_NODE: {
    doc: 'A learner was not promoted, because clients would reject its certificate.',
    retriable: false,
  },
  BROKER_UNAUTHENTICATED: {
    doc: 'The credentials are missing or wrong, or the user is disabled.',
    retriable: false,
  },
  BROKER_ACCESS_INVALID: {
    doc: 'A user or an ACL rule is invalid, or the change would remove the last super user. Nothing was changed.',
    retriable: false,
  },
  BROKER_USER_NOT_EXIST: { doc: 'The user that the request reads or changes does not exist.', retriable: false },
  BROKER_EXISTS: {
    doc: 'The user, ACL rule or quota to create already exists. Nothing was changed.',
    retriable: false,
  },
  BROKER_NO_PERMISSION: {
    doc: 'The permissions of the topic, consumer group or broker do not allow the request.',
    retriable: false,
  },
  BROKER_TOPIC_NOT_EXIST: {
    doc: 'The topic does not exist and cannot be created automatically by this request.',
    retriable: false,
  },
  BROKER_GROUP_NOT_EXIST: {
    doc: 'The subscription group does not exist and cannot be created automatically by this request.',
    retriable: false,
  },
  BROKER_SUBSCRIPTION_NOT_EXIST: {
    doc: 'The consumer group has no connected member that subscribes to the topic.',
    retriable: true,
  },
  BROKER_SUBSCRIPTION_NOT_LATEST: {
    doc: 'The node has an older subscription than the request, until the next heartbeat.',
    retriable: true,
  },
  BROKER_SUBSCRIPTION_UNREADABLE: {
    doc: 'The subscription expression cannot be parsed.',
    retriable: false,
  },
  BROKER_FILTER_NOT_EXIST: {
    doc: 'The SQL92 expression of the registered subscription cannot be parsed.',
    retriable: false,
  },
  BROKER_NO_MESSAGE: {
    doc: 'The receipt handle of a popped message refers to a queue offset that has no message.',
    retriable: false,
  },
  BROKER_NOT_FOUND: {
    doc: 'The requested item was not found.',
    retriable: false,
  },
  BROKER_CONSUMER_OFFLINE: {
    doc: 'No consumer of the group is connected.',
    retriable: true,
  },
  BROKER_CLIENT_TIMEOUT: {
    doc: 'A consumer did not respond to a request from the broker in time.',
    retriable: true,
  },
  BROKER_UNSUPPORTED: {
    doc: 'This version does not support the operation.',
    retriable: false,
  },
  BROKER_ILLEGAL_OPERATION: {
    doc: 'The operation is not allowed on its target, or no longer is.',
    retriable: false,
  },
  BROKER_REMOVED: {
    doc: 'This node was permanently removed from its group. Its data directory cannot be used to rejoin.',
    retriable: false,
  },
  BROKER_LOG_DIVERGED: {
    doc: 'The leader lacks entries that this node had committed, or the node lost its tables. The node archives its data and resyncs.',
    retriable: false,
  },
  BROKER_UPGRADE_REQUIRED: {
    doc: 'The group has finalized a feature level that this build does not support. The node stops; start it with a newer build.',
    retriable: false,
  },
  BROKER_REJECTED: {
    doc: 'The request was rejected.',
    retriable: false,
  },
})

export type BrokerErrorCode = Extract<keyof typeof brokerErrors.specs, string>

/** Shorthand for creating a broker error: `throw brokerError('BROKER_NO_PERMISSION', message)`. */
export function brokerError(code: BrokerErrorCode, message: string): RaftmqError<BrokerErrorCode> {
  return brokerErrors.create(code, message)
}

export function queueMoved({ topic, queueId }: { readonly topic: string; readonly queueId: number }): Error {
  return brokerError('BROKER_QUEUE_MOVED', `queue ${queueId} of topic ${topic} is moving between broker groups; retry`)
}

/** Why a request was refused as busy: the label `cause` of `raftmq_rejections_total` (docs/operations/limits.md). */
export const BUSY_CAUSES = [
  'inputWait',
  'logWait',
  'logBacklog',
  'inFlightBytes',
  'forwarding',
  'pendingRequests',
  'quota',
  'remote',
  'changingState',
] as const
type BusyCause = (typeof BUSY_CAUSES)[number]

/**
 * Creates a `BROKER_BUSY` error. A refusal for lack of capacity must name its `busyCause`. A refusal without one counts
 * as `changingState`: the request must wait for a change to end, such as a move or a deletion.
 */
export const busy = (message: string, busyCause?: BusyCause): Error =>
  withoutStack(() => Object.assign(brokerErrors.create('BROKER_BUSY', message), { busyCause }))
export const busyCauseOf = (error: Error & { readonly busyCause?: BusyCause | undefined }): BusyCause =>
  error.busyCause ?? 'changingState'

/**
 * Whether a send was refused only because it was unlikely to be stored within the timeout of stock clients, and not
 * because of a limit on memory or a quota. Another process reports this as `isLate`.
 */
export const isLate = (error: Error & { readonly isLate?: boolean | undefined }): boolean =>
  error.isLate ?? ['inputWait', 'logWait', 'logBacklog'].includes(busyCauseOf(error))
