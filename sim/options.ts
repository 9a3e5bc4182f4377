/** Options of `npm run sim`, also used by the lines of `seeds.txt`. */
import { parseArgs } from 'node:util'
import type { RunSettings } from './chunk.ts'
import { scopeNames, type Scope } from './scopes.ts'
import type { Mode, NodeCount } from './seed-run.ts'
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

export const USAGE = `npm run sim -- [options]
  --scope core|node         simulate the Raft core or complete nodes (default: core)
  --seeds N                 number of seeds to run (default: 1000)
  --from N                  first seed (default: 1)
  --seed N                  run one seed in this process and shrink it if it fails
  --without 12,20-40        skip these steps of the seed
  --trace                   print every event of the seed
  --nodes 3|5               group size (default: drawn from the seed)
  --flush sync|async        flush mode (default: drawn from the seed)
  --replication sync|async  replication mode, node scope only (default: drawn from the seed)
  --jobs N                  number of worker processes (default: one per CPU)
  --campaign                resume after the last recorded seed; update sim/tally.json and docs/internals/testing.md`

/** Throws if an option is invalid or conflicts with another. */
export function readOptions(args: readonly string[]): Options | 'help' {
  const { values } = parseArgs({
    args: [...args],
    options: {
      scope: { type: 'string' },
      seeds: { type: 'string' },
      from: { type: 'string' },
      seed: { type: 'string' },
      without: { type: 'string' },
      trace: { type: 'boolean' },
      nodes: { type: 'string' },
      flush: { type: 'string' },
      replication: { type: 'string' },
      jobs: { type: 'string' },
      campaign: { type: 'boolean' },
      help: { type: 'boolean' },
    },
  })
  if (values.help === true) return 'help'
  const scope = oneOf<Scope>('scope', values.scope ?? 'core', scopeNames)
  rejectConflicts({ ...values, scope })
  return {
    settings: {
      scope,
      nodes: nodesOf(values.nodes),
      flush: modeOf('flush', values.flush),
      replication: modeOf('replication', values.replication),
    },
    seed: values.seed === undefined ? undefined : parseInteger('seed', values.seed),
    without: values.without === undefined ? new Set() : parseNumbers(values.without),
    showsTrace: values.trace === true,
    seeds: parseInteger('seeds', values.seeds ?? '1000', 1),
    from: parseInteger('from', values.from ?? '1'),
    jobs: values.jobs === undefined ? undefined : parseInteger('jobs', values.jobs, 1),
    isCampaign: values.campaign === true,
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
  [['replication'], ({ scope }) => scope === 'core', 'requires --scope node'],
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

function oneOf<T extends string>(name: string, value: string, allowed: readonly T[]): T {
  const found = allowed.find((each) => each === value)
  if (found === undefined) throw new TypeError(`--${name} must be one of ${allowed.join(', ')}, got ${value}`)
  return found
}

function modeOf(name: string, value: string | undefined): Mode | undefined {
  return value === undefined ? undefined : oneOf<Mode>(name, value, ['sync', 'async'])
}

function nodesOf(value: string | undefined): NodeCount | undefined {
  if (value === undefined) return undefined
  return oneOf('nodes', value, ['3', '5']) === '3' ? 3 : 5
}

function parseInteger(name: string, value: string, min = 0): number {
  const number = Number(value)
  if (/^\d+$/.test(value) && Number.isSafeInteger(number) && number >= min) return number
  throw new TypeError(`--${name} must be an integer of at least ${min}, got ${value}`)
}
