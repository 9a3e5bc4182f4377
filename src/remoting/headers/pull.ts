/** Headers for pulls. */
import { boolean, defineHeader, type HeaderOf, int, long, string } from '../header.ts'

/** PULL_MESSAGE and LITE_PULL_MESSAGE. */
export const PullMessageRequestHeader = defineHeader({
  consumerGroup: string.required(),
  topic: string.required(),
  queueId: int.required(),
  queueOffset: long.required(),
  maxMsgNums: int.required(),
  sysFlag: int.required(),
  commitOffset: long.required(),
  suspendTimeoutMillis: long.required(),
  subscription: string.optional(),
  subVersion: long.required(),
  expressionType: string.optional(),
  maxMsgBytes: int.optional(),
  requestSource: int.optional(),
  proxyFrowardClientId: string.optional(),
  /** A RaftMQ extension: the response may contain batch records. */
  raftmqBatches: boolean.optional(),
})
export type PullMessageRequestHeader = HeaderOf<typeof PullMessageRequestHeader.fields>

/** The first four fields are always sent, because the Java client reads them without null checks. */
export const PullMessageResponseHeader = defineHeader({
  suggestWhichBrokerId: long.required(),
  nextBeginOffset: long.required(),
  minOffset: long.required(),
  maxOffset: long.required(),
  offsetDelta: long.optional(),
  topicSysFlag: int.optional(),
  groupSysFlag: int.optional(),
  forbiddenType: int.optional(),
})
export type PullMessageResponseHeader = HeaderOf<typeof PullMessageResponseHeader.fields>
