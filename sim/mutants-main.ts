/** `npm run sim:mutants`: checks that the simulator detects every mutant of the compiled code within its seed limit. */
import { existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { availableParallelism } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { errorMessage } from '../src/lib/errors.ts'
import { integer } from '../src/lib/value-types.ts'
import { argument, harnessCommand, readFlags } from '../testkit/command-line.ts'
import { replaceBetween } from './generated-section.ts'
import { markdownTable } from '../src/tools/report/text.ts'
import { runCampaign } from './campaign.ts'
import type { Failure } from './chunk.ts'
import { applyEdit, applyMutant, editsOf } from './mutants/apply-mutant.ts'
import type { Mutant } from './mutants/mutant.ts'
import { mutants, seedsMax } from './mutants/table.ts'

type Flags = { readonly only?: string; readonly scope?: string; readonly survey?: number; readonly writePage?: true }

const command = harnessCommand(
  'sim:mutants',
  'Each mutant first runs with the seed recorded in docs/internals/testing.md. If that seed no longer detects it, seeds are tried in order, which can take minutes.',
)
  .option('--only <text>', 'run only mutants whose name contains the text')
  .option(
    '--scope <core|node|cluster|mirror|tier|limits|mqtt|deletion|starvation|backup|slaves>',
    'run only mutants of this scope',
  )
  .option('--survey <n>', 'run this many seeds per mutant and report how many detect it', argument(integer(1)))
  .option('--write-page', 'record the detecting seeds in docs/internals/testing.md')

const tree = fileURLToPath(new URL('../', import.meta.url))
const root = fileURLToPath(new URL('../../', import.meta.url))
const page = join(root, 'docs/internals/testing.md')
const CHUNK_SEEDS = {
  core: 10,
  node: 2,
  cluster: 1,
  mirror: 1,
  tier: 1,
  limits: 1,
  mqtt: 1,
  deletion: 1,
  starvation: 1,
  backup: 1,
  slaves: 1,
} as const

interface MutantResult {
  readonly mutant: Mutant
  readonly failures: readonly Failure[]
  readonly seeds: number
}

async function main(args: readonly string[]): Promise<number> {
  const flags = readFlags<Flags>(command, args)
  if (flags === 'help') {
    console.log(command.helpInformation())
    return 0
  }
  const { only = '', scope = '', survey } = flags
  const chosen = mutants.filter((mutant) => mutant.name.includes(only) && mutant.scope.startsWith(scope))
  if (chosen.length === 0) throw new TypeError('no mutant matches --only and --scope')
  checkCompiledText()
  const recorded = survey === undefined ? recordedSeeds() : new Map<string, number>()
  const results = await inParallel(chosen, (mutant) => detect(mutant, { survey, recorded: recorded.get(mutant.name) }))
  if (flags.writePage === true) writePage(results)
  const caught = results.filter(({ failures }) => failures.length > 0)
  const moved = caught.filter(({ mutant, failures: [first] }) => first?.seed !== recorded.get(mutant.name))
  if (survey === undefined && flags.writePage !== true && moved.length > 0) {
    console.log(
      `${moved.length} mutants were detected by a seed other than the recorded one; run with --write-page to update docs/internals/testing.md`,
    )
  }
  console.log(`mutants: ${results.length} run, ${results.length - caught.length} survived`)
  return caught.length === results.length ? 0 : 1
}

/** CI runs only the mutants of the core, so every run checks that all of them still match the compiled code. */
function checkCompiledText(): void {
  for (const mutant of mutants)
    for (const edit of editsOf(mutant))
      applyEdit(mutant.name, edit, readFileSync(join(tree, 'src', `${edit.file}.js`), 'utf8'))
}

/** The detecting seeds recorded in `docs/internals/testing.md`, by mutant name. */
function recordedSeeds(): ReadonlyMap<string, number> {
  if (!existsSync(page)) return new Map()
  const rows = readFileSync(page, 'utf8').matchAll(
    /^\| ([^|]+) \|[^|]*\| (?:core|node|cluster|mirror|tier|limits|mqtt|deletion|starvation|backup|slaves) \| seed (\d+) \|/gm,
  )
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
  const text = readFileSync(page, 'utf8')
  const rows = mutants.flatMap((mutant) => {
    const result = results.find((each) => each.mutant === mutant)
    if (result !== undefined) return [rowOf(result)]
    // A mutant that did not run keeps its row.
    const line = text.split('\n').find((each) => each.startsWith(`| ${mutant.name} |`))
    return line === undefined
      ? []
      : [
          line
            .split('|')
            .slice(1, -1)
            .map((cell) => cell.trim()),
        ]
  })
  const head = ['mutant', 'reference', 'scope', 'detected by', 'violation', 'Raft script']
  writeFileSync(page, replaceBetween(text, 'mutants', markdownTable([head, ...rows])))
}

function rowOf({ mutant, failures: [first], seeds }: MutantResult): string[] {
  const modes = mutant.modes === undefined ? [] : [`in ${Object.values(mutant.modes).join(' × ')}`]
  return [
    mutant.name,
    mutant.reference,
    mutant.scope,
    first === undefined ? `survived ${seeds} seeds` : `seed ${first.seed}`,
    [first?.rule ?? '', ...modes].join(' '),
    mutant.script === undefined ? '' : `\`${mutant.script}\``,
  ]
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
