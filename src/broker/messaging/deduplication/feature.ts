/** Recognizes retried sends, and repeated keys within the window of a topic (docs/concepts/deduplication.md). */
import { defineFeature, type TableDeps } from '../../foundation/api/feature.ts'
import type { Topics } from '../../foundation/metadata/topics.ts'
import { SENDS_TABLE } from '../../../message/send-id.ts'
import { Deduplicator, type DeduplicatorDeps } from './deduplicator.ts'
import { sendsCommands, SendsTable } from './sends-table.ts'

export const deduplicationFeature = defineFeature({
  directory: 'messaging/deduplication',
  routineTables: [SENDS_TABLE],
  tables: ({ topics, owners }: TableDeps & { readonly topics: Topics }) => ({
    sends: new SendsTable((topic) => topics.has(topic), undefined, {
      chargeTo: (owner) => owners.chargeTo(owner),
      ownerOfTopic: (topic) => owners.ownerOf('topics', topic),
      isAboveAverage: (producerId, unit) => owners.isAboveAverage('producerSessions', producerId, unit),
    }),
  }),
  services: (deps: Omit<DeduplicatorDeps, 'table'> & { readonly sends: SendsTable }) => ({
    deduplicator: new Deduplicator({ ...deps, table: deps.sends }),
  }),
  budgets: {
    // The size is only reported, and nothing is refused because of it. The real limits are the constants in
    // `producer-sessions.ts`, which amount to about a third of the default `maxStateBytes`.
    producerSessions: {
      size: 1 / 3,
      isCache: true,
      remedy: 'reuse producers',
      deleteRow: (producerId, { proposals }) => proposals.command(sendsCommands.forgetProducer(producerId)),
    },
    deduplicationKeys: {
      size: 'deduplicationMaxKeys',
      unitBytes: 250,
      isCache: true,
      remedy: 'shorten the windows',
      deleteRow: (key, { proposals }) => proposals.command(sendsCommands.forgetKeys(key)),
    },
  },
})
