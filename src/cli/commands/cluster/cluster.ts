import type { Command } from 'commander'
import { type ClientIo, processIo } from '../../support/client-io.ts'
import { addDrainCommands } from './cluster-drain.ts'
import { addMetadataCommands } from './cluster-metadata.ts'
import { addRebalanceCommand } from './queue-moves.ts'
import { addPlaceCommand } from './cluster-place.ts'

export function register(program: Command, io: ClientIo = processIo()): void {
  const cluster = program
    .command('cluster')
    .description('Operate several broker groups as one cluster (docs/operations/scaling.md).')
  addMetadataCommands(cluster, io)
  addRebalanceCommand(cluster, io)
  addDrainCommands(cluster, io)
  addPlaceCommand(cluster, io)
}
