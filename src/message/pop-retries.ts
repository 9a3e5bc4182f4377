/**
 * POP retry topics, one per group and topic, which hold unacknowledged messages for redelivery (RocketMQ KeyBuilder).
 */
import { isRetryTopic, retryTopic } from './topic-name.ts'

/** V2 names are unambiguous across groups; V1 names are not. */
export function popRetryTopic(topic: string, group: string, isV2: boolean): string {
  return `${retryTopic(group)}${isV2 ? '+' : '_'}${topic}`
}

/** Both names: after `enableRetryTopicV2` changes, messages may remain under the other one. */
export function popRetryTopics(topic: string, group: string): readonly [v1: string, v2: string] {
  return [popRetryTopic(topic, group, false), popRetryTopic(topic, group, true)]
}

/** The topic type as encoded in POP receipts and responses (RocketMQ ExtraInfoUtil.getRetry). */
export function retryFlag(topic: string): '0' | '1' | '2' {
  if (!isRetryTopic(topic)) return '0'
  return topic.includes('+') ? '2' : '1'
}
