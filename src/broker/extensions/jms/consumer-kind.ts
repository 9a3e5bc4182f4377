/**
 * The progress of JMS consumers. Their group's committed offset marks only the first unacknowledged message, so the
 * backlog supplies the rest.
 */
import { compileSelector, type Selector } from '../../../filter/jms-selector.ts'
import type { Clock } from '../../../lib/clock.ts'
import { collectPaced, pace } from '../../../lib/pacing.ts'
import { decodeProperties } from '../../../message/properties.ts'
import { recordBornTimestampMs, recordProperties } from '../../../message/record.ts'
import { scopedName } from '../../foundation/auth/scoped-name.ts'
import type { ConsumerKind } from '../../foundation/progress/consumer-kind.ts'
import { isTemporaryTopic } from '../../../message/topic-name.ts'
import type { Consumer, DestinationsTable } from './destinations-table.ts'

/**
 * In the worst case, each term of a selector scans a whole property, so the work is the selector's length times that of
 * the properties. This divisor converts the product to the units of `pace`.
 */
const COMPARISONS_PER_UNIT = 2_000

export function jmsConsumers(table: DestinationsTable, clock: Clock): ConsumerKind {
  const clientOf = ({ lease }: Consumer): string => table.leases.get(lease)?.clientId || lease
  return {
    isTransient: isTemporaryTopic,
    *durableSubscriptions() {
      for (const [group, { kind, topic }] of table.subscriptions.entries()) {
        if (kind === 'durable') yield { topic, group }
      }
    },
    ownedBy: (username) =>
      collectPaced(clock, table.subscriptions.entries(), ([group, { kind, name, adopter }]) =>
        kind === 'durable' && (adopter === username || name.startsWith(scopedName(username, '')))
          ? `the durable subscription ${group}`
          : undefined,
      ),
    nextOf: (queue) => table.backlogs.get(queue)?.next,
    filterOf({ topic, group }) {
      // The subscription's selector applies to its whole backlog, because changing the selector discards the backlog.
      const subscription = table.subscriptions.get(group)
      if (subscription?.topic !== topic || subscription.selector === '') return undefined
      let selector: Selector | undefined
      return async (record) => {
        const encoded = recordProperties(record, 0)
        await pace(clock, 5 + (subscription.selector.length * encoded.length) / COMPARISONS_PER_UNIT)
        selector ??= compileSelector(subscription.selector)
        return selector({ properties: decodeProperties(encoded), bornTimestampMs: recordBornTimestampMs(record, 0) })
      }
    },
    consumersOf(group) {
      if (!table.subscriptions.has(group)) return undefined
      const clientIds = new Set(table.consumersOfGroup(group).map(clientOf))
      return Array.from(clientIds, (clientId) => ({ clientId, address: 'JMS' }))
    },
    holderOf(queue, queueOffset) {
      if (!table.subscriptions.has(queue.group)) return undefined
      const backlog = table.backlogs.get(queue)
      const holder = table.consumers.get(backlog?.pending.get(queueOffset)?.holder ?? '')
      if (holder !== undefined) return { client: clientOf(holder) }
      const hasPassed = ({ id }: Consumer): boolean => (backlog?.scanned.get(id) ?? 0) > queueOffset
      return {
        isUnwanted:
          backlog?.available.has(queueOffset) === true && table.consumersOfGroup(queue.group).every(hasPassed),
      }
    },
    unacknowledgedOf(queue) {
      const queueOffsets = table.backlogs.get(queue)?.unacknowledged
      return queueOffsets && { count: queueOffsets.size, first: queueOffsets.first() ?? Infinity, queueOffsets }
    },
  }
}
