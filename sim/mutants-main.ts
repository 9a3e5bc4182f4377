/**
 * `npm run sim -- mutants`: checks that every mutant is detected, by the simulator within its seed limit or by the test
 * that it names.
 */
import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { availableParallelism } from 'node:os'
import { join } from 'node:path'
import { errorMessage } from '../src/lib/errors.ts'
import { integer } from '../src/lib/value-types.ts'
import { argument, harnessCommand, readFlags } from '../testkit/command-line.ts'
import { checkout } from '../testkit/paths.ts'
import { runCampaign } from './campaign.ts'
import type { Failure } from './chunk.ts'
import { applyEdit, editsOf } from './mutants/apply-mutant.ts'
import type { Mutant, SimulatedMutant } from './mutants/mutant.ts'
import { checkPassing, runTestOf } from './mutants/named-tests.ts'
import { mutants, seedsMax } from './mutants/table.ts'

type Flags = {
  readonly only?: string
  readonly files?: string
  readonly scope?: string
  readonly survey?: number
  readonly writeSeeds?: true
}

const command = harnessCommand(
  'sim mutants',
  'A mutant runs the test that it names, or the seed in its definition. If that seed no longer detects it, seeds are tried in order, which can take minutes.',
)
  .option('--only <text>', 'run only mutants whose name contains the text')
  .option('--files <a,b>', 'run only mutants of the files whose paths in src start with one of these')
  .option(
    '--scope <core|node|cluster|mirror|tier|limits|late|mqtt|deletion|starvation|liveness|space|backup|slaves|test>',
    'run only mutants of this scope',
  )
  .option('--survey <n>', 'run this many seeds per mutant and report how many detect it', argument(integer(1)))
  .option('--write-seeds', 'store the detecting seeds in sim/mutants')

const CHUNK_SEEDS = {
  core: 10,
  node: 2,
  cluster: 1,
  mirror: 1,
  tier: 1,
  limits: 1,
  late: 1,
  mqtt: 1,
  deletion: 1,
  starvation: 1,
  liveness: 1,
  space: 1,
  backup: 1,
  slaves: 1,
} as const

interface MutantResult {
  readonly mutant: Mutant
  readonly isDetected: boolean
  /** The first seed that detected it. */
  readonly seed?: number | undefined
}

async function main(args: readonly string[]): Promise<number> {
  const flags = readFlags<Flags>(command, args)
  if (flags === 'help') {
    console.log(command.helpInformation())
    return 0
  }
  const { only = '', files = '', scope = '', survey } = flags
  const chosen = mutants
    .filter((mutant) => mutant.name.includes(only) && mutant.scope.startsWith(scope))
    .filter(({ file }) => files.split(',').some((prefix) => file.startsWith(prefix)))
  if (chosen.length === 0) throw new TypeError('no mutant matches --only, --files and --scope')
  checkSourceText()
  await checkPassing(chosen.flatMap((mutant) => (mutant.scope === 'test' ? mutant.test : [])))
  const results = await inParallel(chosen, (mutant) => detect(mutant, survey))
  const caught = results.filter(({ isDetected }) => isDetected)
  const moved = caught.flatMap(({ mutant, seed }) =>
    mutant.scope === 'test' || seed === undefined || seed === mutant.seed ? [] : { mutant, seed },
  )
  if (flags.writeSeeds === true) for (const { mutant, seed } of moved) writeSeed(mutant, seed)
  else if (survey === undefined && moved.length > 0) {
    console.log(
      `${moved.length} mutants were detected by a seed other than their own; --write-seeds stores the new ones`,
    )
  }
  console.log(`mutants: ${results.length} run, ${results.length - caught.length} survived`)
  return caught.length === results.length ? 0 : 1
}

/** CI runs only some of the mutants, so every run checks that all of them still match the sources. */
function checkSourceText(): void {
  for (const mutant of mutants) {
    for (const edit of editsOf(mutant)) {
      applyEdit(mutant.name, edit, readFileSync(join(checkout, 'src', `${edit.file}.ts`), 'utf8'))
    }
  }
}

async function detect(mutant: Mutant, survey: number | undefined): Promise<MutantResult> {
  if (mutant.scope !== 'test') return simulate(mutant, survey)
  const { isDetected, outcome } = await runTestOf(mutant)
  console.log(`${mutant.name}: ${isDetected ? '' : `SURVIVED, expected "${mutant.test.failure}": `}${outcome}`)
  return { mutant, isDetected }
}

/** Runs seeds until one detects the mutant, or exactly `survey` seeds. */
async function simulate(mutant: SimulatedMutant, survey: number | undefined): Promise<MutantResult> {
  const failures: Failure[] = []
  let seeds = 0
  const run = (from: number, count: number): Promise<unknown> =>
    runCampaign({
      mutant,
      settings: { scope: mutant.scope, ...mutant.modes },
      from,
      count,
      jobs: 1,
      chunkSeeds: CHUNK_SEEDS[mutant.scope],
      onChunk(report) {
        // A worker crash does not count as a detection.
        failures.push(...report.failures.filter(({ rule }) => rule !== 'process'))
        seeds += report.seeds
        return survey !== undefined || failures.length === 0
      },
    })
  const maxSeeds = seedsMax[mutant.scope]
  if (survey === undefined && mutant.seed <= maxSeeds) await run(mutant.seed, 1)
  if (failures.length === 0) await run(1, survey ?? maxSeeds)
  const [first] = failures
  const outcome = first === undefined ? `SURVIVED ${seeds} seeds` : `seed ${first.seed}: ${first.rule}`
  console.log(`${mutant.name}: ${outcome}${survey === undefined ? '' : ` (${failures.length} of ${seeds} seeds)`}`)
  return { mutant, isDetected: first !== undefined, seed: first?.seed }
}

function writeSeed({ name }: Mutant, seed: number): void {
  const directory = join(checkout, 'sim/mutants')
  for (const file of readdirSync(directory)) {
    const lines = readFileSync(join(directory, file), 'utf8').split('\n')
    const at = lines.findIndex((line) => /^ {4}name: .(.*).,$/.exec(line)?.[1] === name) + 1
    if (at > 0 && lines[at]?.startsWith('    seed: ') === true) {
      return writeFileSync(join(directory, file), lines.with(at, `    seed: ${seed},`).join('\n'))
    }
  }
  throw new Error(`cannot store seed ${seed} for the mutant "${name}"; put its seed on the line after its name`)
}

/** Maps `items` with one task per CPU, preserving their order. */
async function inParallel<T, R>(items: readonly T[], work: (item: T) => Promise<R>): Promise<readonly R[]> {
  const results: R[] = []
  let next = 0
  const run = async (): Promise<void> => {
    for (let at = next++; at < items.length; at = next++) {
      const item = items[at]
      if (item !== undefined) results[at] = await work(item)
    }
  }
  await Promise.all(Array.from({ length: Math.min(availableParallelism(), items.length) }, run))
  return results
}

try {
  process.exitCode = await main(process.argv.slice(2))
} catch (error) {
  console.error(errorMessage(error))
  process.exitCode = 1
}
