/** `npm run sim -- [options]`: runs seeds and reports violations. See `docs/internals/testing.md`. */
import { join } from 'node:path'
import { errorMessage } from '../src/lib/errors.ts'
import { runCampaign } from './campaign.ts'
import { addReports, emptyReport, type ChunkReport } from './chunk.ts'
import { addRegressionSeed } from './regression-seeds.ts'
import { command, readOptions, seedOptions, type Options } from './options.ts'
import { Progress } from './progress.ts'
import { scopes, type Scope } from './scopes.ts'
import { SEEDS_WITH } from './seed-run.ts'
import { shrink } from './shrink.ts'
import { judgeSkippedChecks } from './skipped-checks.ts'
import { checkActivity, twice } from './self-test.ts'

const SEEDS_FILE = join(import.meta.dirname, 'seeds.txt')

/** Seeds per chunk, sized for one or two seconds of work. */
const chunkSeeds: Readonly<Record<Scope, number>> = {
  core: 50,
  node: 1,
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
}
const shrinkRuns: Readonly<Record<Scope, number>> = {
  core: 400,
  node: 60,
  cluster: 30,
  mirror: 30,
  tier: 20,
  limits: 20,
  late: 20,
  mqtt: 30,
  deletion: 30,
  starvation: 1,
  liveness: 1,
  space: 1,
  backup: 30,
  slaves: 30,
}
const FAILURES_SHOWN = 3
const TRACE_LINES_SHOWN = 60

async function main(args: readonly string[]): Promise<number> {
  const options = readOptions(args)
  if (options === 'help') {
    console.log(command().helpInformation())
    return 0
  }
  if (options.seed !== undefined) return (await runOne(options, options.seed)) ? 0 : 1
  const endMs = performance.now() + (options.minutes ?? Infinity) * 60_000
  let report = emptyReport
  for (const [at, scope] of options.scopes.entries()) {
    // A scope finishes the seeds that it has started, so the later scopes share the time that is left.
    const budgetMs = (endMs - performance.now()) / (options.scopes.length - at)
    report = addReports(report, await runMany({ ...options, settings: { ...options.settings, scope } }, budgetMs))
  }
  console.log(`simulator seeds: ${report.seeds} run, ${report.failures.length} failed`)
  return report.failures.length === 0 ? 0 : 1
}

/** Runs one seed in this process and shrinks it if it fails, unless it is traced. */
async function runOne({ settings, without, showsTrace }: Options, seed: number): Promise<boolean> {
  const { scope, isSelfTest, ...rest } = settings
  const trace = showsTrace ? (line: string) => console.log(line) : undefined
  const request = { ...rest, seed, without, trace }
  const failed = await (isSelfTest ? twice(scope, scopes[scope]) : scopes[scope])(request)
  const { violation, simulatedMs, commits, hash } = failed
  if (violation === undefined) {
    console.log(
      `seed ${seed} passed: ${Math.round(simulatedMs)} ms simulated, ${commits} entries committed, trace ${hash}`,
    )
    return true
  }
  console.log(`seed ${seed} violates ${violation.rule}: ${violation.message}`)
  // Shrinking takes minutes, and a traced seed has usually been shrunk already.
  if (showsTrace || violation.rule === 'determinism') return false
  const skipped = await shrink({ run: scopes[scope], request, failed, runsMax: shrinkRuns[scope] })
  const lines: string[] = []
  const replay = await scopes[scope]({ ...request, without: skipped, trace: (line) => lines.push(line) })
  console.log(`\nShrunk to ${failed.steps - skipped.size} of ${failed.steps} steps. End of the trace:\n`)
  console.log(lines.slice(-TRACE_LINES_SHOWN).join('\n'))
  console.log(`\n${replay.violation?.message ?? ''}\n\nnpm run sim -- ${seedOptions(settings, seed, skipped)} --trace`)
  return false
}

async function runMany(options: Options, budgetMs: number): Promise<ChunkReport> {
  const endMs = performance.now() + budgetMs
  const { settings, seeds, from, jobs } = options
  const { scope } = settings
  const progress = new Progress({ what: `${scope} seeds`, count: seeds, budgetMs })
  let sum = emptyReport
  await runCampaign({
    settings,
    from,
    count: seeds,
    jobs,
    chunkSeeds: chunkSeeds[scope],
    onChunk(report) {
      sum = addReports(sum, report)
      for (const { seed, rule, message } of report.failures) {
        console.log(`✗ ${scope} seed ${seed} violates ${rule}: ${message.split('\n')[0]}`)
        console.log(
          `    replay: npm run sim -- ${seedOptions(settings, seed)}${settings.isSelfTest ? ' --self-test' : ''}`,
        )
      }
      progress.show(sum.seeds, sum.failures.length)
      return sum.failures.length < FAILURES_SHOWN && performance.now() < endMs
    },
  })
  progress.end()
  for (const { seed, rule, message } of sum.failures) {
    addRegressionSeed(SEEDS_FILE, seedOptions(settings, seed), `${rule}: ${message}`)
  }
  // Shrinking takes minutes, so a run with a time budget leaves it to the replay.
  for (const { seed } of sum.failures.slice(0, options.minutes === undefined ? FAILURES_SHOWN : 0)) {
    if (sum.failures.find((each) => each.seed === seed)?.rule !== 'process') await runOne(options, seed)
  }
  const hours = (sum.simulatedMs / 3_600_000).toFixed(1)
  console.log(
    `${scope}: ${sum.seeds} seeds from ${from}, ${hours} simulated hours, ${sum.leaders} leaders, ${sum.commits} entries`,
  )
  for (const [name, count] of Object.entries(sum.faults)) {
    if (name.startsWith(SEEDS_WITH)) console.log(`  ${count} ${name}`)
  }
  judgeSkippedChecks(scope, sum.faults)
  if (settings.isSelfTest && sum.failures.length === 0) checkActivity(scope, sum)
  return sum
}

try {
  process.exitCode = await main(process.argv.slice(2))
} catch (error) {
  console.error(errorMessage(error))
  process.exitCode = 1
}
