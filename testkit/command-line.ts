/** The command lines of the harnesses. Like the CLI, they use commander with the types of `src/lib/value-types.ts`. */
import { Command, type OptionValues } from 'commander'
import { argument, USAGE_EXIT_CODE } from '../src/cli/support/arguments.ts'
import { errorMessage } from '../src/lib/errors.ts'
import type { TextType } from '../src/lib/value-types.ts'

export { argument }

/**
 * The command of an npm script, such as `chaos`, or of one of its subcommands, such as `chaos fuzz`. It prints nothing
 * and throws a one-line error instead of exiting.
 */
export function harnessCommand(name: string, description = ''): Command {
  const [script, ...subcommand] = name.split(' ')
  return new Command(['npm run', script, '--', ...subcommand].join(' '))
    .description(description)
    .helpOption('--help', 'show this text')
    .showSuggestionAfterError(false)
    .configureOutput({ writeErr() {} })
    .exitOverride()
}

/** Parses `args` with a new `command`. `--help` takes precedence over invalid arguments. */
// oxlint-disable-next-line typescript/no-unnecessary-type-parameters -- commander cannot infer the values from its options.
export function readFlags<Flags extends OptionValues>(command: Command, args: readonly string[]): Flags | 'help' {
  return args.includes('--help') ? 'help' : command.parse(args, { from: 'user' }).opts<Flags>()
}

/** Like `readFlags` for the arguments of this process, which exits after printing the help or an error. */
// oxlint-disable-next-line typescript/no-unnecessary-type-parameters -- As above.
export function flagsOrExit<Flags extends OptionValues>(command: Command): Flags {
  try {
    const flags = readFlags<Flags>(command, process.argv.slice(2))
    if (flags !== 'help') return flags
    console.log(command.helpInformation())
    return process.exit(0)
  } catch (error) {
    console.error(errorMessage(error))
    return process.exit(USAGE_EXIT_CODE)
  }
}

/** Returns commander's parser for an option of `type` that may be repeated. */
export function repeated<T>(
  type: Pick<TextType<T>, 'allowed' | 'fromText'>,
): (text: string, previous?: readonly T[]) => T[] {
  return (text, previous = []) => [...previous, argument(type)(text)]
}
