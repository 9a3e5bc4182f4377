/** Queue locks for ordered consumption (RocketMQ AdminBrokerProcessor.lockBatchMQ). */
import { groupNameError } from '../../../message/topic-name.ts'
import type { QueueRef } from '../../foundation/api/shapes.ts'
import { brokerError } from '../../foundation/common/errors.ts'
import type { QueueLocks } from '../../foundation/metadata/queue-locks.ts'
import { consumableTopic, type Topics } from '../../foundation/metadata/topics.ts'
import type { Leadership } from '../../foundation/replication/leadership.ts'
import { ownerOf } from '../../foundation/limits/owner.ts'
import type { ConsumeHandlers } from './operations.ts'

export interface QueueLockDeps {
  readonly topics: Pick<Topics, 'get'>
  readonly locks: Pick<QueueLocks, 'lock' | 'unlock'>
  readonly leadership: Pick<Leadership, 'readBarrier'>
}

export function queueLockHandlers({
  topics,
  locks,
  leadership,
}: QueueLockDeps): Pick<ConsumeHandlers, 'lockQueues' | 'unlockQueues'> {
  return {
    async lockQueues({ group, clientId, queues }, context) {
      const problem = groupNameError(group)
      if (problem !== undefined) throw brokerError('BROKER_INVALID_PARAMETER', problem)
      // A renewal writes no log entry, so leadership must be confirmed.
      await leadership.readBarrier()
      // Locks on queues that do not exist would let a client grow the table without bound.
      return locks.lock(group, clientId, queues.filter(exists), ownerOf(context))
    },

    async unlockQueues({ group, clientId, queues }, context) {
      await locks.unlock(group, clientId, queues, ownerOf(context))
    },
  }

  function exists({ topic, queueId }: QueueRef): boolean {
    const config = consumableTopic(topics, topic)
    return config !== undefined && queueId >= 0 && queueId < Math.max(config.readQueueNums, config.writeQueueNums)
  }
}
