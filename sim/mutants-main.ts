/** `npm run sim:mutants`: checks that the simulator detects every mutant of the compiled code within its seed limit. */
import { existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { availableParallelism } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { parseArgs } from 'node:util'
import { errorMessage } from '../src/lib/errors.ts'
import { replaceBetween } from './generated-section.ts'
import { markdownTable } from '../src/tools/report/text.ts'
import { runCampaign } from './campaign.ts'
import type { Failure } from './chunk.ts'
import { applyMutant } from './mutants/apply-mutant.ts'
import type { Mutant } from './mutants/mutant.ts'
import { mutants, seedsMax } from './mutants/table.ts'

const USAGE = `npm run sim:mutants -- [options]
  --only TEXT      run only mutants whose name contains TEXT
  --scope NAME     run only mutants of this scope (core or node)
  --survey N       run N seeds per mutant and report how many detect it
  --write-page     record the detecting seeds in docs/internals/testing.md
Each mutant first runs with the seed recorded in docs/internals/testing.md. If that seed no longer detects it,
seeds are tried in order, which can take minutes.`

const tree = fileURLToPath(new URL('../', import.meta.url))
const root = fileURLToPath(new URL('../../', import.meta.url))
const page = join(root, 'docs/internals/testing.md')
const CHUNK_SEEDS = { core: 10, node: 2 } as const

interface MutantResult {
  readonly mutant: Mutant
  readonly failures: readonly Failure[]
  readonly seeds: number
}

async function main(args: readonly string[]): Promise<number> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      only: { type: 'string', default: '' },
      scope: { type: 'string', default: '' },
      survey: { type: 'string' },
      'write-page': { type: 'boolean', default: false },
      help: { type: 'boolean', default: false },
    },
  })
  if (values.help) {
    console.log(USAGE)
    return 0
  }
  const chosen = mutants.filter(({ name, scope }) => name.includes(values.only) && scope.startsWith(values.scope))
  if (chosen.length === 0) throw new TypeError('no mutant matches --only and --scope')
  const survey = values.survey === undefined ? undefined : Number(values.survey)
  if (survey !== undefined && !(Number.isSafeInteger(survey) && survey > 0)) {
    throw new TypeError(`--survey must be a positive integer, got ${values.survey}`)
  }
  const recorded = survey === undefined ? recordedSeeds() : new Map<string, number>()
  const results = await inParallel(chosen, (mutant) => detect(mutant, { survey, recorded: recorded.get(mutant.name) }))
  if (values['write-page']) writePage(results)
  const caught = results.filter(({ failures }) => failures.length > 0)
  const moved = caught.filter(({ mutant, failures: [first] }) => first?.seed !== recorded.get(mutant.name))
  if (survey === undefined && !values['write-page'] && moved.length > 0) {
    console.log(
      `${moved.length} mutants were detected by a seed other than the recorded one; run with --write-page to update docs/internals/testing.md`,
    )
  }
  console.log(`mutants: ${results.length} run, ${results.length - caught.length} survived`)
  return caught.length === results.length ? 0 : 1
}

/** The detecting seeds recorded in `docs/internals/testing.md`, by mutant name. */
function recordedSeeds(): ReadonlyMap<string, number> {
  if (!existsSync(page)) return new Map()
  const rows = readFileSync(page, 'utf8').matchAll(/^\| ([^|]+) \|[^|]*\| (?:core|node) \| seed (\d+) \|/gm)
  return new Map([...rows].map(([, name = '', seed]) => [name, Number(seed)]))
}

interface DetectOptions {
  /** Run this many seeds, even after the mutant is detected. */
  readonly survey: number | undefined
  /** The seed that last detected the mutant. */
  readonly recorded: number | undefined
}

/** Runs seeds until one detects the mutant. */
async function detect(mutant: Mutant, { survey, recorded }: DetectOptions): Promise<MutantResult> {
  // Inside node_modules, so that the copy can resolve packages.
  const directory = join(root, 'node_modules/.cache/raftmq', `mutant-${mutants.indexOf(mutant)}-${process.pid}`)
  const failures: Failure[] = []
  let seeds = 0
  const run = (from: number, count: number): Promise<unknown> =>
    runCampaign({
      worker: join(directory, 'sim/worker.js'),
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
  try {
    applyMutant(mutant, { tree, parts: ['src', 'sim', 'testkit'], directory, extension: '.js' })
    const maxSeeds = seedsMax[mutant.scope]
    if (recorded !== undefined && recorded <= maxSeeds) await run(recorded, 1)
    if (failures.length === 0) await run(1, survey ?? maxSeeds)
  } finally {
    rmSync(directory, { recursive: true, force: true })
  }
  const [first] = failures
  const outcome = first === undefined ? `SURVIVED ${seeds} seeds` : `seed ${first.seed}: ${first.rule}`
  console.log(`${mutant.name}: ${outcome}${survey === undefined ? '' : ` (${failures.length} of ${seeds} seeds)`}`)
  return { mutant, failures, seeds }
}

function writePage(results: readonly MutantResult[]): void {
  if (!existsSync(page)) throw new Error('docs/internals/testing.md does not exist')
  const rows = results.map(({ mutant, failures: [first], seeds }) => [
    mutant.name,
    mutant.reference,
    mutant.scope,
    first === undefined ? `survived ${seeds} seeds` : `seed ${first.seed}`,
    [first?.rule ?? '', ...(mutant.modes === undefined ? [] : [`in ${Object.values(mutant.modes).join(' × ')}`])].join(
      ' ',
    ),
    mutant.script === undefined ? '' : `\`${mutant.script}\``,
  ])
  const head = ['mutant', 'reference', 'scope', 'detected by', 'violation', 'Raft script']
  writeFileSync(page, replaceBetween(readFileSync(page, 'utf8'), 'mutants', markdownTable([head, ...rows])))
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
