import type { Command } from 'commander'

/** Adds `--broker` and `--cluster` to a command that applies to all broker groups by default. */
export function withWhich(command: Command): Command {
  return command
    .option('--broker <name>', 'limit to this broker group')
    .option('--cluster <name>', 'limit to this cluster')
}
