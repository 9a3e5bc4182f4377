/** Command-line options of the chaos suite. */
import { type Command, Option } from 'commander'
import { integer, oneOf, positive } from '../src/lib/value-types.ts'
import { argument, harnessCommand, readFlags, repeated } from '../testkit/command-line.ts'
import { ioThreadsOption } from '../testkit/io-threads.ts'
import type { Mode } from './scenario.ts'
import { scenarios, smoke } from './catalog.ts'
import type { WorkloadName } from './traffic.ts'
import { isWorkload, workloads } from './workloads.ts'

export interface Options {
  /** If both `scenarios` and `families` are empty, all scenarios run. */
  readonly scenarios: readonly string[]
  readonly families: readonly string[]
  readonly long: boolean
  readonly list: boolean
  readonly rounds: number
  /** If undefined, `rounds` applies. */
  readonly minutes: number | undefined
  readonly mode: Mode
  readonly workload: WorkloadName
  /** Run all feature workloads, also in scenarios that have none. */
  readonly features: boolean
  /** Judge only safety and eventual recovery, so that a slow or busy machine cannot fail the run. */
  readonly untimed: boolean
  readonly seed: number | undefined
  readonly ioThreads?: number
  readonly ratePerSecond: number
  readonly acks: number
  readonly out: string
  readonly keep: boolean
  /** A shell command that mounts a file system at a data directory and cuts its power. See `README.md`. */
  readonly diskHook?: string
  /** Set by `runIsolated` for the child process inside the namespaces. */
  readonly sealed: boolean
}

type Flags = Pick<Options, 'rounds' | 'workload' | 'acks' | 'out'> &
  Partial<
    Pick<
      Options,
      'long' | 'list' | 'minutes' | 'features' | 'untimed' | 'seed' | 'ioThreads' | 'keep' | 'diskHook' | 'sealed'
    >
  > &
  Mode & { scenario?: string[]; family?: string[]; smoke?: true; rate: number }

const mode = argument(oneOf(['sync', 'async']))
const scenarioName = {
  allowed: 'a name that --list shows',
  fromText: (text: string) => scenarios.find(({ name }) => name === text)?.name,
}
const familyName = oneOf([...new Set(scenarios.map(({ family }) => family))])
const workloadName = oneOf(Object.keys(workloads).filter(isWorkload))

export const command = (): Command =>
  harnessCommand('chaos')
    .option('--scenario <name>', 'run this scenario; repeatable (default: all)', repeated(scenarioName))
    .option('--family <name>', 'run the scenarios of this family; repeatable', repeated(familyName))
    .option('--smoke', 'run a few scenarios of each family, as `.ci/run chaos` does')
    .option('--long', 'include scenarios that take ten minutes or more')
    .option('--list', 'list the selected scenarios and their hypotheses')
    .option('--rounds <n>', 'rounds of each scenario', argument(integer(1)), 1)
    .option('--minutes <n>', 'duration of each scenario, instead of --rounds', argument(positive))
    .option('--flush <sync|async>', 'flush mode', mode, 'sync')
    .option('--replication <sync|async>', 'replication mode', mode, 'sync')
    .option('--workload <name>', `client to use: ${workloadName.allowed}`, argument(workloadName), 'own')
    .option(
      '--features',
      'also run the scheduled, transactional, POP, retry, ordered, filter, quota and limit workloads',
    )
    .option('--untimed', 'judge only safety and eventual recovery, and not the length of an outage')
    .addOption(ioThreadsOption())
    .option('--seed <n>', 'random seed (default: generated, and shown in the report)', argument(integer(0)))
    .option('--rate <n>', 'sends per second', argument(integer(1)), 2_000)
    .option('--acks <n>', 'acknowledgements before and after each fault', argument(integer(0)), 500)
    .option(
      '--disk-hook <command>',
      'in the scenario everything, run this with mount, cut or unmount and each data directory',
    )
    .option('--out <path>', 'the report, .json and .html', 'chaos/report')
    .option('--keep', 'keep logs, history and data even if the scenario passes')
    .addOption(new Option('--sealed').hideHelp())

/** Throws a one-line error for invalid arguments. */
export function readOptions(args: readonly string[]): Options | 'help' {
  const flags = readFlags<Flags>(command(), args)
  if (flags === 'help') return flags
  const { scenario, family = [], smoke: isSmoke, flush, replication, rate, minutes, seed, ...rest } = flags
  if (rest.diskHook !== undefined && (scenario?.join() !== 'everything' || family.length > 0)) {
    throw new Error('--disk-hook needs --scenario everything, and no other scenario')
  }
  return {
    long: false,
    list: false,
    features: false,
    untimed: false,
    keep: false,
    sealed: false,
    ...rest,
    scenarios: scenario ?? (isSmoke === true ? smoke : []),
    families: family,
    minutes,
    mode: { flush, replication },
    seed,
    ratePerSecond: rate,
  }
}
