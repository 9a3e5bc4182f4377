/** JMS queues, subscriptions and transactions, for the AMQP gateway (docs/client/jms.md). */
import { type BasicDeps, defineFeature } from '../../foundation/api/feature.ts'
import { type ConsumerOffsets, offsetCommands } from '../../foundation/metadata/consumer-offsets.ts'
import { keyParts } from '../../foundation/metadata/table-rows.ts'
import { DestinationServices, type DestinationServicesDeps } from './destination-services.ts'
import { destinationCommands, DestinationsTable } from './destinations-table.ts'
import { destinationHandlers } from './handlers.ts'
import { jmsOperations } from './operations.ts'
import type { Holdings } from '../protocol-state/holdings.ts'
import { movableJmsState, type MovableJmsStateDeps } from './movable-state.ts'
import { jmsConsumers } from './consumer-kind.ts'
import type { ConsumerProgress } from '../../foundation/progress/consumer-progress.ts'

export interface JmsDeps extends Pick<BasicDeps, 'listen'>, Omit<DestinationServicesDeps, 'table'> {
  readonly jmsTable: DestinationsTable
  readonly progress: Pick<ConsumerProgress, 'register'>
  readonly offsets: Pick<ConsumerOffsets, 'get'>
}

export const jmsFeature = defineFeature({
  featureLevel: 1,
  operations: jmsOperations,
  tables(deps: MovableJmsStateDeps & { readonly holdings: Holdings }) {
    const jmsTable = new DestinationsTable(deps)
    deps.holdings.register('jms', movableJmsState(jmsTable, deps))
    return { jmsTable }
  },
  services(deps: JmsDeps) {
    deps.progress.register(jmsConsumers(deps.jmsTable))
    return { destinations: deps.listen(new DestinationServices({ ...deps, table: deps.jmsTable })) }
  },
  handlers: destinationHandlers,
  *remains({ jmsTable }) {
    for (const { topic, group, queueId, unacknowledged } of jmsTable.backlogs.rows.values())
      yield { kind: 'unacknowledged messages', name: `${topic}/${queueId} by ${group}`, count: unacknowledged.size }
  },
  metrics: [
    {
      name: 'raftmq_jms_full_queues',
      type: 'gauge',
      help: 'JMS queues that deliver no new messages, because too many are unacknowledged or passed over by selectors',
      samples: ({ jmsTable }) => [{ value: jmsTable.backlogs.full().length }],
    },
  ],
  budgets: {
    jmsLeases: {
      size: 1 / 4,
      remedy: 'close unused AMQP connections',
      deleteRow: (id, { destinations }) => destinations.leases.closeLease(id),
    },
    jmsConsumers: {
      size: 1 / 2,
      remedy: 'close unused JMS consumers',
      deleteRow: (id, { destinations }) => destinations.leases.closeConsumer(id),
    },
    jmsSubscriptions: {
      size: 1 / 2,
      remedy: 'unsubscribe from unused durable subscriptions',
      deleteRow: 'group',
    },
    jmsTemporaries: {
      size: 1 / 32,
      remedy: 'delete unused temporary destinations',
      deleteRow: (topic, { destinations }) => destinations.deleteTemporary(topic),
    },
    jmsMessageGroups: {
      size: 1 / 2,
      remedy: 'acknowledge messages that have a JMSXGroupID, or close their consumers',
      deleteRow: (group, { proposals }) => proposals.command(destinationCommands.forgetMessageGroups({ group })),
    },
    jmsBacklogs: {
      size: 2 / 3,
      remedy: 'acknowledge messages, and consume those that selectors pass over',
      deleteRow(key, { offsets: committed, proposals }) {
        // The committed offset is the first unacknowledged message, so a reset to it loses nothing.
        const [topic, group, queueId] = keyParts(key)
        const offsets = new Map([[queueId, committed.get(topic, group, queueId) ?? 0]])
        return proposals.command(offsetCommands.reset([{ topic, group, offsets }]))
      },
    },
  },
})
