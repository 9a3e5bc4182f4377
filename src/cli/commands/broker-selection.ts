import type { Command } from 'commander'

/** Options of a command that is about all broker groups unless one is named (`Which` of the client). */
export function withWhich(command: Command): Command {
  return command
    .option('--broker <name>', 'of this broker group only')
    .option('--cluster <name>', 'of this cluster only')
}
