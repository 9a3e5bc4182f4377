import { type Command, Option } from 'commander'
import { decimal, integer, oneOf, port } from '../../src/lib/value-types.ts'
import { argument, harnessCommand, repeated } from '../../testkit/command-line.ts'
import { ioThreadsOption } from '../../testkit/io-threads.ts'
/** Command-line options of the interop suite. */

const targetNames = ['raftmq', 'stock', 'mixed', 'dledger'] as const
export type TargetName = (typeof targetNames)[number]

export interface RunOptions {
  readonly verb: 'run'
  readonly target: TargetName
  readonly only: readonly string[]
  readonly quick: boolean
  /** Whether the run has only the scenarios that judge durations, or only the others. Default: both. */
  readonly timed: boolean | undefined
  /** The run has every `count`th scenario, from the `number`th on. */
  readonly shard: { readonly number: number; readonly count: number }
  readonly lanes: number
  readonly repeat: number
  readonly fillGigabytes: number
  readonly ioThreads?: number
}

export interface ServeOptions {
  readonly verb: 'serve'
  readonly namesrvPort?: number
  readonly brokerPort?: number
}

export type Options = RunOptions | ServeOptions | { readonly verb: 'record' | 'record-stores' } | 'help'

type RunFlags = Pick<RunOptions, 'target' | 'shard' | 'lanes' | 'repeat' | 'ioThreads'> & {
  only?: string[]
  quick?: true
  timed?: true
  untimed?: true
  fill: number
}

function command(names: readonly string[], onParsed: (options: Options) => void): Command {
  const count = argument(integer(1, 1_000))
  const partOfName = {
    allowed: "part of a scenario's name",
    fromText: (text: string) => (names.some((name) => name.includes(text)) ? text : undefined),
  }
  const shard = {
    allowed: 'a number and the count of shards, such as 1/3',
    fromText(text: string) {
      const [number = 0, shards = 0] = /^\d+\/\d+$/.test(text) ? text.split('/').map(Number) : []
      return number >= 1 && number <= shards ? { number, count: shards } : undefined
    },
  }
  const program = harnessCommand('test interop').helpCommand(false)
  program
    .command('run', { isDefault: true })
    .description('run the scenarios (default)')
    .option('--target <name>', `system under test: ${targetNames.join(', ')}`, argument(oneOf(targetNames)), 'raftmq')
    .option(
      '--only <text>',
      'run scenarios whose name contains the text; repeatable (default: all)',
      repeated(partOfName),
    )
    .option('--quick', 'skip the long scenarios')
    .addOption(
      new Option('--timed', 'run only the scenarios that judge durations, which need an idle machine').conflicts(
        'untimed',
      ),
    )
    .option('--untimed', 'skip those scenarios')
    .option('--shard <i/n>', 'run only the i-th of n equal parts', argument(shard), { number: 1, count: 1 })
    .option('--lanes <n>', 'concurrent scenarios; at most two that stop nodes, in separate clusters', count, 3)
    .option('--repeat <n>', 'repetitions on the same cluster', count, 1)
    .addOption(ioThreadsOption())
    .option('--fill <n>', 'gigabytes to write to every node first', argument(decimal(0, 999)), 0)
    .action(({ only = [], quick, timed, untimed, fill, ...rest }: RunFlags) =>
      onParsed({
        verb: 'run',
        only,
        quick: quick === true,
        timed: untimed === true ? false : timed,
        fillGigabytes: fill,
        ...rest,
      }),
    )
  program
    .command('serve')
    .description('run a stock name server and broker until Ctrl-C')
    .argument('[namesrv-port]', 'default: a free port', argument(port))
    .argument('[broker-port]', 'default: a free port', argument(port))
    .action((namesrvPort?: number, brokerPort?: number) =>
      onParsed({
        verb: 'serve',
        ...(namesrvPort === undefined ? {} : { namesrvPort }),
        ...(brokerPort === undefined ? {} : { brokerPort }),
      }),
    )
  program
    .command('record')
    .description('record the golden frames again')
    .action(() => onParsed({ verb: 'record' }))
  program
    .command('record-stores')
    .description('record the RocketMQ stores of the migration tests again')
    .action(() => onParsed({ verb: 'record-stores' }))
  return program
}

export const usage = (): string =>
  command([], () => {})
    .commands.map((verb) => verb.helpInformation())
    .join('\n')

/** Throws a one-line error for invalid arguments. `names` are the scenario names. */
export function readOptions(args: readonly string[], names: readonly string[]): Options {
  let options: Options = 'help'
  if (!args.includes('--help')) {
    command(names, (parsed) => {
      options = parsed
    }).parse(args, { from: 'user' })
  }
  return options
}
