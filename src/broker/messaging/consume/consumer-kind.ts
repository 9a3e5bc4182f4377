/**
 * The `ConsumerKind` of pull and push consumers: their progress beyond the committed offsets, and the groups that read
 * each retry topic.
 */
import type { Foundation } from '../../foundation/foundation.ts'
import type { ConsumerKind } from '../../foundation/progress/consumer-kind.ts'
import type { OffsetCommits } from './offset-commits.ts'
import type { PullOffsets } from './pull-offsets.ts'
import { isSharedRetryTopic, retryReaders, type RetryTables } from './retry-topics.ts'
import { popRetryTopics } from '../../../message/pop-retries.ts'

export interface PullConsumersDeps extends Foundation, RetryTables {
  readonly commits: OffsetCommits
  readonly pullOffsets: PullOffsets
}

export function pullConsumers(deps: PullConsumersDeps): ConsumerKind {
  const { offsets, commits, pullOffsets, clients } = deps
  return {
    readersOf: (topic) => retryReaders(deps, topic),
    retryTopicsOf: ({ topic, group }) =>
      popRetryTopics(topic, group).filter(
        (name) =>
          deps.topics.has(name) && (offsets.ofTopic(name, group).size > 0 || !isSharedRetryTopic(deps, name, group)),
      ),
    receivedOf(queue) {
      const connected = clients.consumerGroup(queue.group)
      if (connected?.messageModel !== 'BROADCASTING' || !connected.subscriptions.has(queue.topic)) return undefined
      // Broadcasting consumers do not commit. A committed offset that does not come from a reset therefore shows that
      // the group also has clustering consumers.
      const { topic, group, queueId } = queue
      const isCommitted = offsets.ofTopic(topic, group).has(queueId) && !offsets.isMoved(topic, group, queueId)
      return isCommitted ? undefined : pullOffsets.slowestOf(queue, connected.members)
    },
    reportedNextOf({ topic, group, queueId }) {
      // Broadcasting consumers keep their offsets to themselves (`broadcasting/member-offsets.ts`).
      const isBroadcasting = clients.consumerGroup(group)?.messageModel === 'BROADCASTING'
      return isBroadcasting ? undefined : commits.pending(topic, group, queueId)
    },
  }
}
