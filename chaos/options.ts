/** Command-line options of the chaos suite. */
import { parseArgs } from 'node:util'
import type { Mode } from './scenario.ts'
import { scenarios, smoke } from './scenarios/index.ts'
import type { WorkloadName } from './traffic.ts'
import { isWorkload, workloads } from './workloads.ts'

export const USAGE = `npm run chaos -- [options]

  --scenario NAME           run this scenario; repeatable (default: all)
  --family NAME             run the scenarios of this family; repeatable
  --smoke                   run a few scenarios of each family, as \`.ci/run\` does
  --long                    include scenarios that take ten minutes or more
  --list                    list the selected scenarios and their hypotheses
  --rounds N                rounds of each scenario (1)
  --minutes N               duration of each scenario, instead of --rounds
  --flush sync|async        flush mode (sync)
  --replication sync|async  replication mode (sync)
  --workload NAME           client to use: ${Object.keys(workloads).join(', ')} (own)
  --features                also run the scheduled, transactional, POP, retry, ordered and filter workloads
  --seed N                  random seed (default: generated, and shown in the report)
  --rate N                  sends per second (2000)
  --acks N                  acknowledgements before and after each fault (500)
  --out PATH                the report, .json and .html (chaos/report)
  --keep                    keep logs, history and data even if the scenario passes
  --record                  add the results to chaos/tally.json and docs/internals/testing.md`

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
  readonly seed: number | undefined
  readonly ratePerSecond: number
  readonly acks: number
  readonly out: string
  readonly keep: boolean
  readonly record: boolean
  /** Set by `runIsolated` for the child process inside the namespaces. */
  readonly sealed: boolean
}

const modes = ['sync', 'async'] as const
const names = scenarios.map(({ name }) => name)
const families = [...new Set(scenarios.map(({ family }) => family))]

/** Throws a one-line error for invalid arguments. */
export function readOptions(args: readonly string[]): Options | 'help' {
  const { values } = parseArgs({
    args: [...args],
    options: {
      scenario: { type: 'string', multiple: true },
      family: { type: 'string', multiple: true, default: [] },
      smoke: { type: 'boolean', default: false },
      list: { type: 'boolean', default: false },
      minutes: { type: 'string' },
      rounds: { type: 'string', default: '1' },
      flush: { type: 'string', default: 'sync' },
      replication: { type: 'string', default: 'sync' },
      seed: { type: 'string' },
      features: { type: 'boolean', default: false },
      workload: { type: 'string', default: 'own' },
      rate: { type: 'string', default: '2000' },
      acks: { type: 'string', default: '500' },
      out: { type: 'string', default: 'chaos/report' },
      keep: { type: 'boolean', default: false },
      sealed: { type: 'boolean', default: false },
      record: { type: 'boolean', default: false },
      long: { type: 'boolean', default: false },
      help: { type: 'boolean', default: false },
    },
  })
  if (values.help) return 'help'
  const { scenario: named = values.smoke ? smoke : [], features, long, list, out, keep, record, sealed } = values
  const unknown = named.find((name) => !names.includes(name))
  if (unknown !== undefined) throw new Error(`unknown scenario ${unknown}; use --list to see all`)
  return {
    scenarios: named,
    families: values.family.map((name) => oneOf('family', name, families)),
    long,
    list,
    rounds: parseInteger('rounds', values.rounds, 1),
    minutes: values.minutes === undefined ? undefined : minutesOf(values.minutes),
    mode: {
      flush: oneOf('flush', values.flush, modes),
      replication: oneOf('replication', values.replication, modes),
    },
    workload: oneOf('workload', values.workload, Object.keys(workloads).filter(isWorkload)),
    features,
    seed: values.seed === undefined ? undefined : parseInteger('seed', values.seed, 0),
    ratePerSecond: parseInteger('rate', values.rate, 1),
    acks: parseInteger('acks', values.acks, 0),
    out,
    keep,
    record,
    sealed,
  }
}

function oneOf<T extends string>(name: string, value: string, known: readonly T[]): T {
  const found = known.find((each) => each === value)
  if (found === undefined) throw new Error(`--${name} must be one of ${known.join(', ')}, got ${value}`)
  return found
}

function parseInteger(name: string, text: string, min: number): number {
  const value = Number(text)
  if (text !== '' && Number.isSafeInteger(value) && value >= min) return value
  throw new Error(`--${name} must be an integer of at least ${min}, got ${text}`)
}

function minutesOf(text: string): number {
  const value = Number(text)
  if (Number.isFinite(value) && value > 0) return value
  throw new Error(`--minutes must be positive, got ${text}`)
}
