/** System topics, which listings hide by default. */
import type { BrokerGroup } from '../../client/core/topic-route.ts'

const systemNames =
  /^(?:TBW102|SELF_TEST_TOPIC|BenchmarkTest|OFFSET_MOVED_EVENT|SCHEDULE_TOPIC_XXXX|RMQ_SYS_.*|rmq_sys_.*|TRANS_CHECK_MAX_TIME_TOPIC|%RETRY%.*|%DLQ%.*|.*_REPLY_TOPIC)$/

/** Also excludes the topics that brokers create under their broker name and cluster name. */
export function isUserTopic(topic: string, brokers: readonly BrokerGroup[]): boolean {
  return (
    !systemNames.test(topic) && !brokers.some(({ brokerName, cluster }) => topic === brokerName || topic === cluster)
  )
}
