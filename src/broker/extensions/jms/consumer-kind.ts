/** The progress of JMS consumers. The committed offset of their group is only its first unacknowledged message. */
import type { ConsumerKind } from '../../foundation/progress/consumer-kind.ts'
import { isTemporaryTopic } from '../../../message/topic-name.ts'
import type { DestinationsTable } from './destinations-table.ts'

export function jmsConsumers(table: Pick<DestinationsTable, 'backlogs' | 'subscriptions'>): ConsumerKind {
  return {
    isTransient: isTemporaryTopic,
    *durableSubscriptions() {
      for (const [group, { kind, topic }] of table.subscriptions.entries())
        if (kind === 'durable') yield { topic, group }
    },
    nextOf: (queue) => table.backlogs.get(queue)?.next,
    unacknowledgedOf(queue) {
      const queueOffsets = table.backlogs.get(queue)?.unacknowledged
      return queueOffsets && { count: queueOffsets.size, first: queueOffsets.first() ?? Infinity, queueOffsets }
    },
  }
}
