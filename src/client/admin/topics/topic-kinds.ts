/** Tells the topics of applications from those of brokers, which listings hide by default. */
import { type TopicKind, topicKind } from '../../../message/topic-name.ts'
import type { BrokerGroup } from '../../core/topic-route.ts'

/** What a topic is for in a cluster that has these broker groups. */
export function kindOfTopic(topic: string, brokers: readonly BrokerGroup[]): TopicKind {
  const names = brokers.map(({ brokerName, cluster }) => ({ brokerName, clusterName: cluster }))
  return topicKind(topic, names)
}
