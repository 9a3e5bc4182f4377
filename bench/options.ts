import type { Command } from 'commander'
import { integer, positive, stringList } from '../src/lib/value-types.ts'
import { argument, harnessCommand, readFlags, repeated } from '../testkit/command-line.ts'
/** Command-line options of `npm run bench` and `npm run bench -- peers`. */

/** Milliseconds that are added to every sync of a server, and to every round trip between two processes. */
export interface Delays {
  readonly syncMs: number
  readonly roundTripMs: number
}

/** The options that scenarios read. */
export interface Settings {
  readonly publishes: boolean
  /** Undefined: all that are not optional. */
  readonly systems: readonly string[] | undefined
  /** Undefined: all. */
  readonly rows: readonly string[] | undefined
  /** Undefined: all. */
  readonly layouts: readonly string[] | undefined
  readonly delays: readonly Delays[]
  /** Undefined: the scenario's default. */
  readonly senders: readonly number[] | undefined
  readonly producers: number
  readonly otherBuild: string | undefined
  readonly profileDir: string | undefined
  /** The duration of each measurement of the workload matrix. */
  readonly rowSeconds: number
  /** Node.js executables that run RaftMQ: for `end-to-end` besides the current one, and otherwise instead of it. */
  readonly runtimes: readonly string[]
  readonly floorProgram: string | undefined
  readonly firstRound: number
  readonly sizes: readonly number[]
  readonly seconds: number
  /** Undefined: the scenario's default. */
  readonly minutes: number | undefined
  readonly warmUpFactor: number
  readonly isSaturatedOnly: boolean
  readonly messages: number
  readonly scheduled: number
  readonly queues: readonly number[]
  /** The usual size of `operations`. */
  readonly items: number
}

export interface Options {
  readonly settings: Settings
  readonly only: readonly string[]
  readonly rounds: number
  readonly quick: boolean
  readonly dir: string | undefined
  readonly json: string | undefined
  readonly compare: string | undefined
}

type Flags = {
  readonly only?: readonly (readonly string[])[]
  readonly rounds?: number
  readonly quick?: true
  readonly minutes?: number
  readonly dir?: string
  readonly json?: string
  readonly compare?: string
  readonly publish?: true
  readonly systems?: readonly string[]
  readonly rows?: readonly string[]
  readonly layouts?: readonly string[]
  readonly delays?: readonly Delays[]
  readonly senders?: readonly number[]
  readonly producers?: number
  readonly other?: string
  readonly profile?: string
  readonly node?: readonly string[]
  readonly floor?: string
  readonly firstRound?: number
  readonly sizes?: readonly number[]
  readonly seconds?: number
  readonly warmUp?: number
  readonly saturated?: true
  readonly messages?: number
  readonly scheduled?: number
  readonly queues?: readonly number[]
  readonly items?: number
}

/** Unlike the types that users see, it accepts exponents such as `1e8`. */
const atLeast = (min: number): ((text: string) => number) =>
  argument({
    allowed: `a number of at least ${min}`,
    fromText: (text) => (Number.isFinite(Number(text)) && Number(text) >= min ? Number(text) : undefined),
  })

const list = (text: string): string[] => text.split(',')

const delayPair = argument<Delays>({
  allowed: 'SYNC:ROUND_TRIP in milliseconds, such as 4:0.5, with a whole SYNC of at most 9',
  fromText(text) {
    const [, sync, roundTrip] = /^(\d):(\d+(?:\.\d+)?)$/.exec(text) ?? []
    return sync === undefined ? undefined : { syncMs: Number(sync), roundTripMs: Number(roundTrip) }
  },
})

/** @param names the available scenarios. */
export function command(names: readonly string[]): Command {
  const scenarios = stringList(`a list of ${names.join(', ')}`, (name) => names.includes(name))
  const sizes = (text: string): number[] => text.split(',').map((size) => Math.round(atLeast(8)(size)))
  return harnessCommand('bench', 'Measures RaftMQ. `npm run bench -- peers` compares it with Kafka, RocketMQ and NATS.')
    .option(
      '--only <names>',
      'scenarios to run, comma-separated or repeated (default: all; for peers, workloads)',
      repeated(scenarios),
    )
    .option('--rounds <n>', 'repetitions of each measurement (default: 3)', argument(integer(1)))
    .option('--quick', 'smoke test: one short round; the numbers are not meaningful')
    .option(
      '--minutes <n>',
      'duration of tail (default: 5); end-to-end omits rounds that would exceed it',
      argument(positive),
    )
    .option('--dir <dir>', "parent of the data directories (default: the system's temporary directory)")
    .option('--json <file>', 'write all samples to the file')
    .option('--compare <file>', 'compare with an earlier --json file; exit with 1 on a regression')
    .optionsGroup('The scenarios of peers, and backlog, queues, operations and tail:')
    .option('--publish', 'write the results into the pages that show them; goodput, operations and tail have none')
    .option('--systems <names>', 'comma-separated; see bench/method.md', list)
    .option('--rows <names>', 'comma-separated; see bench/method.md (default: all)', list)
    .option('--layouts <names>', 'of workloads and cores: loopback, secured or deployed (default: all)', list)
    .option('--delays <pairs>', 'of slow-disks: added ms per sync and round trip (default: 4:0,4:2)', (text) =>
      list(text).map(delayPair),
    )
    .option(
      '--senders <counts>',
      'sending threads, comma-separated (default: 64; cores: 64,512; slow-disks: 1,16,64)',
      (text) => list(text).map(argument(integer(1))),
    )
    .option('--producers <n>', 'the connections among which the senders are divided (default: 8)', argument(integer(1)))
    .option('--other <dir>', 'the dist directory of another build of RaftMQ, which is the system other')
    .option('--profile <dir>', "write CPU profiles of RaftMQ's nodes for each row of workloads")
    .option(
      '--node <executables>',
      'the Node.js executable to run RaftMQ on; for end-to-end, further ones, comma-separated',
      list,
    )
    .option('--floor <program>', 'a program that measures the limit of the machine; see bench/method.md')
    .option(
      '--first-round <n>',
      'continue an interrupted run: keep the published rounds before n',
      argument(integer(1)),
    )
    .option('--sizes <bytes>', 'body sizes, comma-separated (default: 128,1024)', sizes)
    .option(
      '--seconds <n>',
      'duration of each measurement (default: 8 for workloads, cores, scaling, sizing and slow-disks, otherwise 3)',
      atLeast(0.1),
    )
    .option('--warm-up <n>', 'factor for the warm-up times and their limits (default: 1)', atLeast(0))
    .option('--saturated', 'skip the latency at half of the peak rate')
    .option('--messages <n>', 'size of the backlog; 0 skips it (default: 1e7)', atLeast(0))
    .option('--scheduled <n>', 'number of scheduled messages; 0 skips them (default: 1e6)', atLeast(0))
    .option('--queues <counts>', 'numbers of queues, comma-separated (default: 400,4000,40000)', sizes)
    .option(
      '--items <n>',
      'the usual size of operations, whose --rows are parts of names (default: 50)',
      argument(integer(4)),
    )
}

/** @param defaults the scenarios, among the available `names`, that run without `--only`. */
export function readOptions(args: readonly string[], names: readonly string[], defaults = names): Options | 'help' {
  const flags = readFlags<Flags>(command(names), args)
  if (flags === 'help') return flags
  const { quick = false, rounds = quick ? 1 : 3, minutes, dir, json, compare } = flags
  const settings: Settings = {
    publishes: flags.publish === true,
    systems: flags.systems,
    rows: flags.rows,
    layouts: flags.layouts,
    delays: flags.delays ?? ['4:0', '4:2'].map(delayPair),
    senders: flags.senders,
    producers: flags.producers ?? 8,
    otherBuild: flags.other,
    profileDir: flags.profile,
    rowSeconds: flags.seconds ?? (quick ? 1 : 8),
    runtimes: flags.node ?? [],
    floorProgram: flags.floor,
    firstRound: flags.firstRound ?? 1,
    sizes: flags.sizes ?? [128, 1_024],
    seconds: flags.seconds ?? (quick ? 0.5 : 3),
    minutes,
    warmUpFactor: flags.warmUp ?? (quick ? 0 : 1),
    isSaturatedOnly: flags.saturated === true,
    messages: flags.messages ?? (quick ? 1e5 : 1e7),
    scheduled: flags.scheduled ?? (quick ? 2e4 : 1e6),
    queues: flags.queues ?? (quick ? [400] : [400, 4_000, 40_000]),
    items: flags.items ?? (quick ? 4 : 50),
  }
  return { only: flags.only?.flat() ?? defaults, rounds, quick, dir, json, compare, settings }
}
