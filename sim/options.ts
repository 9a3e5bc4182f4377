/** Options of `npm run sim`, also used by the lines of `seeds.txt`. */
import type { Command } from 'commander'
import { integer, oneOf } from '../src/lib/value-types.ts'
import { argument, harnessCommand, readFlags } from '../testkit/command-line.ts'
import type { RunSettings } from './chunk.ts'
import { scopeNames, type Scope } from './scopes.ts'
import type { Mode } from './seed-run.ts'
import { formatNumbers, parseNumbers } from './runtime/step-numbers.ts'

export interface Options {
  readonly settings: RunSettings
  /** A single seed to run in this process. */
  readonly seed: number | undefined
  readonly without: ReadonlySet<number>
  readonly showsTrace: boolean
  readonly seeds: number
  readonly from: number
  readonly jobs: number | undefined
  /** Resume from the recorded totals, add to them, and regenerate the documentation table. */
  readonly isCampaign: boolean
}

type Flags = {
  readonly scope: Scope
  readonly seeds?: number
  readonly from?: number
  readonly seed?: number
  readonly without?: ReadonlySet<number>
  readonly trace?: true
  readonly nodes?: '3' | '5'
  readonly flush?: Mode
  readonly replication?: Mode
  readonly jobs?: number
  readonly campaign?: true
}

const mode = argument(oneOf(['sync', 'async']))

export const command = (): Command =>
  harnessCommand('sim')
    .option(
      '--scope <core|node|cluster|mirror|tier|limits|mqtt|deletion|starvation|backup|slaves>',
      'simulate the Raft core, one broker group or several',
      argument(oneOf(scopeNames)),
      'core',
    )
    .option('--seeds <n>', 'number of seeds to run (default: 1000)', argument(integer(1)))
    .option('--from <n>', 'first seed (default: 1)', argument(integer(0)))
    .option('--seed <n>', 'run one seed in this process and shrink it if it fails', argument(integer(0)))
    .option('--without <steps>', 'skip these steps of the seed, such as 12,20-40', parseNumbers)
    .option('--trace', 'print every event of the seed')
    .option('--nodes <3|5>', 'group size (default: drawn from the seed)', argument(oneOf(['3', '5'])))
    .option('--flush <sync|async>', 'flush mode (default: drawn from the seed)', mode)
    .option(
      '--replication <sync|async>',
      'replication mode, node and cluster scopes only (default: drawn from the seed)',
      mode,
    )
    .option('--jobs <n>', 'number of worker processes (default: one per CPU)', argument(integer(1)))
    .option('--campaign', 'resume after the last recorded seed; update sim/tally.json and docs/internals/testing.md')

/** Throws if an option is invalid or conflicts with another. */
export function readOptions(args: readonly string[]): Options | 'help' {
  const flags = readFlags<Flags>(command(), args)
  if (flags === 'help') return flags
  rejectConflicts(flags)
  const { scope, nodes, flush, replication, seed, without = new Set(), seeds = 1000, from = 1, jobs } = flags
  return {
    settings: { scope, nodes: nodes && ({ 3: 3, 5: 5 } as const)[nodes], flush, replication },
    seed,
    without,
    showsTrace: flags.trace === true,
    seeds,
    from,
    jobs,
    isCampaign: flags.campaign === true,
  }
}

type OptionValues = Readonly<Record<string, unknown>>

/** Option combinations that are rejected because an option would have no effect. */
const conflicts: readonly (readonly [
  names: readonly string[],
  when: (output: OptionValues) => boolean,
  why: string,
])[] = [
  [['trace', 'without'], ({ seed }) => seed === undefined, 'requires --seed'],
  [['seeds', 'from', 'jobs', 'campaign'], ({ seed }) => seed !== undefined, 'cannot be combined with --seed'],
  [
    ['from'],
    ({ campaign }) => campaign === true,
    'cannot be combined with --campaign, which resumes after the last recorded seed',
  ],
  [['replication'], ({ scope }) => scope !== 'node' && scope !== 'cluster', 'requires --scope node or cluster'],
  [['flush'], ({ scope }) => scope === 'tier', 'cannot be combined with --scope tier'],
  [['flush'], ({ scope }) => scope === 'limits', 'cannot be combined with --scope limits'],
  [['flush'], ({ scope }) => scope === 'mirror', 'cannot be combined with --scope mirror'],
  [['flush'], ({ scope }) => scope === 'mqtt', 'cannot be combined with --scope mqtt'],
  [['flush'], ({ scope }) => scope === 'deletion', 'cannot be combined with --scope deletion'],
  [['flush'], ({ scope }) => scope === 'starvation', 'cannot be combined with --scope starvation'],
  [['flush'], ({ scope }) => scope === 'backup', 'cannot be combined with --scope backup'],
  [['nodes'], ({ scope }) => scope === 'slaves', 'cannot be combined with --scope slaves'],
]

function rejectConflicts(output: OptionValues): void {
  for (const [names, applies, reason] of conflicts) {
    const name = names.find((each) => output[each] !== undefined)
    if (name !== undefined && applies(output)) throw new TypeError(`--${name} ${reason}`)
  }
}

/** The command-line options that reproduce a seed. */
export function seedOptions(settings: RunSettings, seed: number, without: ReadonlySet<number> = new Set()): string {
  const output = {
    scope: settings.scope,
    nodes: settings.nodes,
    flush: settings.flush,
    replication: settings.replication,
    seed,
    without: without.size === 0 ? undefined : formatNumbers(without),
  }
  return Object.entries(output)
    .filter(([, value]) => value !== undefined)
    .map(([name, value]) => `--${name} ${value}`)
    .join(' ')
}
