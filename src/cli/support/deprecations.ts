/** What keeps the command lines of 0.1.0 working for one minor release (docs/operations/support.md). */
import { type Command, Option } from 'commander'
import { type ClientIo, printStatus } from './client-io.ts'

/** The stable commands that asked nothing in 0.1.0. Without a terminal and without `--yes`, they still go ahead. */
export const RAN_UNATTENDED: ReadonlySet<string> = new Set([
  'acl delete',
  'clean',
  'cluster merge',
  'cluster move-metadata',
  'config kv delete',
  'config kv set',
  'group clone',
  'group delete',
  'group filter delete',
  'group reset',
  'member remove',
  'member replace',
  'metadata import',
  'quota delete',
  'topic create',
  'topic delete',
  'topic order',
  'upgrade finalize',
  'usage delete',
  'user delete',
])

/** The stable commands that only showed their plan in 0.1.0. Without a terminal and without `--yes`, they still do. */
export const PREVIEWED_UNATTENDED: ReadonlySet<string> = new Set(['recover'])

export function warnDeprecated(io: ClientIo, old: string, replacement: string): void {
  printStatus(io, `warning: ${old} is deprecated, and will stop working in the next minor release; use ${replacement}`)
}

/** Accepts the option `flags` as the arguments that `rewrite` returns for its value, which are then validated as usual. */
export function deprecatedOption(
  command: Command,
  io: ClientIo,
  flags: string,
  rewrite: (value: string) => readonly string[],
): Command {
  const option = new Option(flags).hideHelp()
  return command.addOption(option).on(`option:${option.name()}`, (value: string) => {
    const [name = '', ...values] = rewrite(value)
    warnDeprecated(io, `--${option.name()}`, name)
    command.parseOptions([name, ...values])
  })
}

/** For an option that only has a new name. */
export const renamedOption = (command: Command, io: ClientIo, old: string, name: string): Command =>
  deprecatedOption(command, io, `${old} <value>`, (value) => [name, value])
