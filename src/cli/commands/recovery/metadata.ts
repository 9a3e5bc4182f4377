import type { Command } from 'commander'
import { type ClientIo, processIo } from '../../support/client-io.ts'
import { addExportCommand } from './metadata-export.ts'
import { addImportCommand } from './metadata-import.ts'

export function register(program: Command, io: ClientIo = processIo()): void {
  const metadata = program
    .command('metadata')
    .description(
      "Copy topics, consumer groups and offsets from and to the files of RocketMQ's store/config directory, and users.",
    )
  addExportCommand(metadata, io)
  addImportCommand(metadata, io)
}
