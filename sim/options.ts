/** What `npm run sim` and the lines of `seeds.txt` may say. */
import { parseArgs } from 'node:util'
import type { World } from './chunk.ts'
import { scopeNames, type Scope } from './scopes.ts'
import type { Mode, NodeCount } from './seed-run.ts'
import { formatNumbers, parseNumbers } from './world/step-numbers.ts'

export interface Options {
  readonly world: World
  /** One seed: it is run here, and its trace can be shown. */
  readonly seed: number | undefined
  readonly without: ReadonlySet<number>
  readonly showsTrace: boolean
  readonly seeds: number
  readonly from: number
  readonly jobs: number | undefined
  /** Goes on where the tally stands, adds to it, and writes the table of the page. */
  readonly isCampaign: boolean
}

export const USAGE = `npm run sim -- [options]

  --scope core|node         what is simulated (core)
  --seeds N                 how many seeds (1000)
  --from N                  the first of them (1)
  --seed N                  this one, here, and the shortest run that shows what it shows
  --without 12,20-40        leaves out these steps of the seed
  --trace                   shows everything that happens in the seed
  --nodes 3|5               drawn from the seed where nothing is said
  --flush sync|async        likewise
  --replication sync|async  likewise, of whole nodes
  --jobs N                  worker processes (one a processor)
  --campaign                goes on where the last campaign ended, and adds to sim/tally.json and docs/internals/testing.md`

/** Throws a `TypeError` that says what cannot be. */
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
  refuseIdle({ ...values, scope })
  return {
    world: {
      scope,
      nodes: nodesOf(values.nodes),
      flush: modeOf('flush', values.flush),
      replication: modeOf('replication', values.replication),
    },
    seed: values.seed === undefined ? undefined : wholeOf('seed', values.seed),
    without: values.without === undefined ? new Set() : parseNumbers(values.without),
    showsTrace: values.trace === true,
    seeds: wholeOf('seeds', values.seeds ?? '1000', 1),
    from: wholeOf('from', values.from ?? '1'),
    jobs: values.jobs === undefined ? undefined : wholeOf('jobs', values.jobs, 1),
    isCampaign: values.campaign === true,
  }
}

type Said = Readonly<Record<string, unknown>>

/** Options that would change nothing beside the others, and why. */
const idle: readonly (readonly [names: readonly string[], when: (said: Said) => boolean, why: string])[] = [
  [['trace', 'without'], ({ seed }) => seed === undefined, 'is about one seed: name it with --seed'],
  [
    ['seeds', 'from', 'jobs', 'campaign'],
    ({ seed }) => seed !== undefined,
    'is about many seeds, and --seed names one',
  ],
  [
    ['from'],
    ({ campaign }) => campaign === true,
    'says nothing to a --campaign, which goes on where the last one ended',
  ],
  [['replication'], ({ scope }) => scope === 'core', 'is about whole nodes: --scope node'],
]

function refuseIdle(said: Said): void {
  for (const [names, isIdle, why] of idle) {
    const name = names.find((each) => said[each] !== undefined)
    if (name !== undefined && isIdle(said)) throw new TypeError(`--${name} ${why}`)
  }
}

/** The options that give this seed again. */
export function seedOptions(world: World, seed: number, without: ReadonlySet<number> = new Set()): string {
  const said = {
    scope: world.scope,
    nodes: world.nodes,
    flush: world.flush,
    replication: world.replication,
    seed,
    without: without.size === 0 ? undefined : formatNumbers(without),
  }
  return Object.entries(said)
    .filter(([, value]) => value !== undefined)
    .map(([name, value]) => `--${name} ${value}`)
    .join(' ')
}

function oneOf<T extends string>(name: string, value: string, known: readonly T[]): T {
  const found = known.find((each) => each === value)
  if (found === undefined) throw new TypeError(`--${name} is one of ${known.join(', ')}, not ${value}`)
  return found
}

function modeOf(name: string, value: string | undefined): Mode | undefined {
  return value === undefined ? undefined : oneOf<Mode>(name, value, ['sync', 'async'])
}

function nodesOf(value: string | undefined): NodeCount | undefined {
  if (value === undefined) return undefined
  return oneOf('nodes', value, ['3', '5']) === '3' ? 3 : 5
}

function wholeOf(name: string, value: string, least = 0): number {
  const number = Number(value)
  if (/^\d+$/.test(value) && Number.isSafeInteger(number) && number >= least) return number
  throw new TypeError(`--${name} is a whole number from ${least} on, not ${value}`)
}
