/** Headers for pulls. */
import { flag, int32, integer, name, optional, required, text } from '../../net/shape.ts'
import { defineHeader, type HeaderOf } from '../header.ts'

/** PULL_MESSAGE and LITE_PULL_MESSAGE. */
export const PullMessageRequestHeader = defineHeader({
  consumerGroup: required(name),
  topic: required(name),
  queueId: required(int32),
  queueOffset: required(integer),
  maxMsgNums: required(int32),
  sysFlag: required(int32),
  commitOffset: required(integer),
  suspendTimeoutMillis: required(integer),
  subscription: optional(name),
  subVersion: required(integer),
  expressionType: optional(name),
  maxMsgBytes: optional(int32),
  requestSource: optional(int32),
  proxyFrowardClientId: optional(name),
  /** A RaftMQ extension: the response may contain batch records. */
  raftmqBatches: optional(flag),
  /** RaftMQ extensions for groups whose members subscribe differently. */
  raftmqClientId: optional(name),
  raftmqOtherFilters: optional(text),
})
export type PullMessageRequestHeader = HeaderOf<typeof PullMessageRequestHeader.fields>

/** The first four fields are always sent, because the Java client reads them without null checks. */
export const PullMessageResponseHeader = defineHeader({
  suggestWhichBrokerId: required(integer),
  nextBeginOffset: required(integer),
  minOffset: required(integer),
  maxOffset: required(integer),
  offsetDelta: optional(integer),
  topicSysFlag: optional(int32),
  groupSysFlag: optional(int32),
  forbiddenType: optional(int32),
  /** RaftMQ extensions: the next message is for another member, which is named if it is registered. */
  raftmqStopped: optional(flag),
  raftmqWantedBy: optional(name),
})

/** GET_GROUP_SHARES. */
export const GroupSharesRequestHeader = defineHeader({ consumerGroup: required(name), clientId: required(name) })

/** PASS_QUEUE. `clientId` is the member that gets the queue. */
export const PassQueueRequestHeader = defineHeader({
  consumerGroup: required(name),
  topic: required(name),
  queueId: required(int32),
  clientId: required(name),
})
