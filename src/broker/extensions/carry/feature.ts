/**
 * Carries held messages out of old segments: it writes them to the log again, so that retention can delete the
 * segments. A hold then uses only the disk space of its own messages (docs/concepts/deletion.md).
 */
import { defineFeature } from '../../foundation/api/feature.ts'
import { busy } from '../../foundation/common/errors.ts'
import { logStartCommands, type LogStartTable } from '../../foundation/metadata/log-start-table.ts'
import type { Messaging } from '../../messaging/messaging.ts'
import { CarriedReader, type CarriedReaderDeps } from './reader.ts'
import { CarriedTable } from './table.ts'
import { CarryWriter, type CarryWriterDeps } from './writer.ts'

export type CarryDeps = CarriedReaderDeps & Omit<CarryWriterDeps, 'reader'> & Messaging

export const carryFeature = defineFeature({
  directory: 'extensions/carry',
  requires: ['extensions/compaction'],
  tables: ({ logStart }: { readonly logStart: LogStartTable }) => ({ carriedTable: new CarriedTable(logStart) }),
  services(deps: CarryDeps) {
    const { store, retention, leadership } = deps
    const reader = new CarriedReader(deps)
    const carryWriter = new CarryWriter({ ...deps, reader })
    store.addOlderMessages(reader)
    store.logical.carried = deps.carriedTable.listed
    store.logical.carriedCounts = deps.carriedTable.listedCounts
    store.olderRefusal = () =>
      !leadership.isReady && retention.isAheadOfLog
        ? busy('this node has deleted segments whose carried messages it does not have yet')
        : undefined
    deps.logHolds.carrier = carryWriter
    deps.queueCopier.carriedCopies = carryWriter
    deps.listen({
      applied(command) {
        if (logStartCommands.move.is(command)) carryWriter.logStartMoved()
      },
    })
    return { carryWriter }
  },
  metrics: [
    {
      name: 'raftmq_carried_bytes_total',
      type: 'counter',
      help: 'Bytes of held messages that this node has carried out of old segments',
      samples: ({ carryWriter }) => [{ value: carryWriter.writtenBytes }],
    },
  ],
})
