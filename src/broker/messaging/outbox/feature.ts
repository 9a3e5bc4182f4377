/** Hands messages that the broker writes itself to another broker group, exactly once and in order. */
import { defineFeature } from '../../foundation/api/feature.ts'
import { MessageHomes } from './homes.ts'
import { Inbox } from './inbox.ts'
import { outboxOperations } from './operations.ts'
import { Outbox, type OutboxDeps } from './outbox.ts'
import { OutboxTable } from './table.ts'

export type OutboxFeatureDeps = Omit<OutboxDeps, 'messageHomes'>

export const outboxFeature = defineFeature({
  directory: 'messaging/outbox',
  operations: outboxOperations,
  tables: () => ({ outboxTable: new OutboxTable() }),
  services(deps: OutboxFeatureDeps) {
    const messageHomes = new MessageHomes(deps)
    const outbox = deps.listen(new Outbox({ ...deps, messageHomes }))
    deps.logHolds.addSource(outbox)
    return { messageHomes, outbox, inbox: new Inbox({ ...deps, messageHomes }) }
  },
  handlers: ({ inbox }) => ({ receiveHandOver: (request) => inbox.receive(request) }),
  remains: ({ outbox }) =>
    outbox.backlogs().map(({ target, messages, error }) => ({
      kind: 'hand-overs',
      name: `to ${target}`,
      count: messages,
      remedy: error === undefined ? undefined : `waiting for ${target}: ${error}`,
    })),
  metrics: [
    {
      name: 'raftmq_outbox_messages',
      type: 'gauge',
      help: 'Messages that wait to be handed to the broker group `target`',
      samples: ({ outbox, leadership }) =>
        leadership.isReady
          ? outbox.backlogs().map(({ target, messages }) => ({ labels: { target }, value: messages }))
          : [],
    },
    {
      name: 'raftmq_outbox_shipped_messages_total',
      type: 'counter',
      help: 'Messages that this node has handed to other broker groups',
      samples: ({ outbox }) => [{ value: outbox.shippedCount }],
    },
    {
      name: 'raftmq_outbox_received_messages_total',
      type: 'counter',
      help: 'Messages that other broker groups have handed to this node',
      samples: ({ inbox }) => [{ value: inbox.receivedCount }],
    },
  ],
})
