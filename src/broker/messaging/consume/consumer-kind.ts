/** The progress of pull and push consumers that their committed offsets do not show yet. */
import type { ConsumerKind } from '../../foundation/progress/consumer-kind.ts'
import type { Clients } from '../../foundation/sessions/clients.ts'
import type { OffsetCommits } from './offset-commits.ts'
import type { PullOffsets } from './pull-offsets.ts'
import { retryReaders, type RetryTables } from './retry-topics.ts'

export interface PullConsumersDeps extends RetryTables {
  readonly commits: Pick<OffsetCommits, 'pending'>
  readonly pullOffsets: Pick<PullOffsets, 'get'>
  readonly clients: Pick<Clients, 'consumerGroup'>
}

export function pullConsumers(deps: PullConsumersDeps): ConsumerKind {
  const { commits, pullOffsets, clients } = deps
  return {
    readersOf: (topic) => retryReaders(deps, topic),
    reportedNextOf({ topic, group, queueId }) {
      // Broadcasting consumers keep their offsets to themselves.
      const isBroadcasting = clients.consumerGroup(group)?.messageModel === 'BROADCASTING'
      const pulled = isBroadcasting ? pullOffsets.get(topic, group, queueId) : undefined
      return pulled ?? commits.pending(topic, group, queueId)
    },
  }
}
