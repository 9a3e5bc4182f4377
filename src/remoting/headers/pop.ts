/** Headers for POP consumption. */
import { flag, int32, integer, name, optional, required, text } from '../../net/shape.ts'
import { defineHeader, type HeaderOf } from '../header.ts'

/** POP_MESSAGE. */
export const PopMessageRequestHeader = defineHeader({
  consumerGroup: required(name),
  topic: required(name),
  queueId: required(int32),
  maxMsgNums: required(int32),
  invisibleTime: required(integer),
  pollTime: required(integer),
  bornTime: required(integer),
  initMode: required(int32),
  expType: optional(name),
  exp: optional(name),
  order: optional(flag),
  attemptId: optional(text),
  /** RaftMQ extension: replaces `maxMsgNums` in an unordered pop, and may exceed RocketMQ's limit. */
  raftmqMaxMsgNums: optional(int32),
  /** RaftMQ extensions for groups whose members subscribe differently. */
  raftmqClientId: optional(name),
  raftmqOtherFilters: optional(text),
})
export type PopMessageRequestHeader = HeaderOf<typeof PopMessageRequestHeader.fields>

/** ACK_MESSAGE. */
export const AckMessageRequestHeader = defineHeader({
  consumerGroup: required(name),
  topic: required(name),
  queueId: required(int32),
  extraInfo: required(text),
  offset: required(integer),
  /** If set, `offset` counts the messages of this lite topic. */
  liteTopic: optional(text),
})
export type AckMessageRequestHeader = HeaderOf<typeof AckMessageRequestHeader.fields>

/** PEEK_MESSAGE. */
export const PeekMessageRequestHeader = defineHeader({
  topic: required(name),
  queueId: required(int32),
  maxMsgNums: required(int32),
  consumerGroup: required(name),
})

/** CHANGE_MESSAGE_INVISIBLETIME. */
export const ChangeInvisibleTimeRequestHeader = defineHeader({
  consumerGroup: required(name),
  topic: required(name),
  queueId: required(int32),
  extraInfo: required(text),
  offset: required(integer),
  /** If set, `offset` counts the messages of this lite topic. */
  liteTopic: optional(text),
  invisibleTime: required(integer),
  /** The redelivery does not count as a retry. */
  suspend: optional(flag),
})

/** NOTIFICATION. */
export const NotificationRequestHeader = defineHeader({
  consumerGroup: required(name),
  topic: required(name),
  queueId: required(int32),
  pollTime: required(integer),
  bornTime: required(integer),
  order: optional(flag),
  attemptId: optional(text),
  expType: optional(name),
  exp: optional(name),
})

/** POLLING_INFO. */
export const PollingInfoRequestHeader = defineHeader({
  consumerGroup: required(name),
  topic: required(name),
  queueId: required(int32),
})
