/**
 * `npm run chaos -- cost`: searches for the requests and sequences of an ordinary user that cost the most CPU time and
 * memory. Fails on a long event loop turn, excessive memory use, a crash, an error in a log, an election, or a reader
 * that fails on stored content.
 */
import { existsSync, mkdirSync, readdirSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { systemClock } from '../../src/lib/clock.ts'
import { seededRandom, systemRandom } from '../../src/lib/prng.ts'
import { integer, positive, string } from '../../src/lib/value-types.ts'
import { argument, flagsOrExit, harnessCommand, repeated } from '../../testkit/command-line.ts'
import { cacheDirectory, checkout } from '../../testkit/paths.ts'
import { chance, pick } from '../fuzz/mutations.ts'
import { OK } from './client.ts'
import { Corpus } from './corpus.ts'
import { Breeder } from './evolution.ts'
import {
  findingText,
  hotFunctionsOf,
  investigate,
  readInput,
  repeat,
  resultText,
  severityOf,
  worstOf,
} from './findings.ts'
import type { Input } from './genes.ts'
import { cpuMs } from './meter.ts'
import { parserActions } from './parsers.ts'
import { actions, roleOf, Runner } from './runner.ts'

type Flags = {
  readonly seconds: number
  readonly seed?: number
  readonly dir?: string
  readonly nodes: number
  readonly turnMs: number
  readonly memoryMb: number
  readonly replay?: readonly string[]
  readonly brief?: true
  readonly verbose?: true
}

const flags = flagsOrExit<Flags>(
  harnessCommand('chaos cost')
    .option('--seconds <n>', 'of the search', argument(positive), 600)
    .option('--seed <n>', 'of the generated input (default: random)', argument(integer(1)))
    .option(
      '--dir <path>',
      'for the corpus, which a later search continues, and the findings (default: in node_modules/.cache)',
    )
    .option('--nodes <n>', 'of the group; they share one thread, so their turns add up', argument(integer(1, 7)), 1)
    .option('--turn-ms <n>', 'the most CPU time that one event loop turn may take', argument(positive), 100)
    .option('--memory-mb <n>', 'the most memory that one step may take', argument(positive), 400)
    .option('--replay <file>', 'measure and profile a finding instead of searching; repeatable', repeated(string))
    .option(
      '--brief',
      'for CI: earlier findings and generated inputs without evolution; --turn-ms is scaled to the machine',
    )
    .option('--verbose', 'print the result of every step'),
)
const { seed = systemRandom.integer(1, 1e6), brief = false } = flags

const REGRESSIONS = join(checkout, 'chaos/cost/regressions')
/** The share of inputs that are generated and not bred. */
const FRESH_SHARE = 0.45
/** The share of CPU time for calling parsers directly, and that of requests which get the text of such a call. */
const PARSER_SHARE = 0.12
const GRAFT_SHARE = 0.4
/** An action that has a finding is investigated again if it is this much worse. */
const WORSE = 1.5
const REPORT_MS = 60_000
/** What `slowness` measures on the machine that the limits were chosen on. */
const REFERENCE_MS = 30

/** How many times slower this machine is than the reference, and at least 1. */
function slowness(): number {
  const times = Array.from({ length: 5 }, () => {
    const startMs = cpuMs()
    JSON.parse(JSON.stringify(Array.from({ length: 50_000 }, (_, at) => ({ at, text: `k${at}` }))))
    return cpuMs() - startMs
  })
  return Math.max(1, Math.min(...times) / REFERENCE_MS)
}

const limits = { turnMs: flags.turnMs * (brief ? slowness() : 1), memoryBytes: flags.memoryMb * 1e6 }
const random = seededRandom(seed)
const breeder = new Breeder(random)
const runner = new Runner(flags.nodes)
const startMs = systemClock.monotonicMs()
const elapsedSeconds = (): number => Math.round((systemClock.monotonicMs() - startMs) / 1_000)
const counts = { inputs: 0, steps: 0, parsed: 0, failed: 0 }
const progress = (): string =>
  `${counts.inputs} inputs with ${counts.steps} steps and ${counts.parsed} parser inputs in ${elapsedSeconds()} s and ${Math.round(cpuMs() / 1_000)} s of CPU time`

async function replay(file: string): Promise<void> {
  const input = readInput(file)
  const result = await repeat(runner, input, limits, brief ? 1 : 0)
  const hasFailed = severityOf(result, limits) > 1
  counts.inputs++
  counts.steps += input.steps.length
  if (hasFailed) counts.failed++
  if (flags.verbose) for (const step of await runner.run(input)) console.log(resultText(step))
  const text =
    hasFailed || flags.verbose
      ? findingText({ input, result, hotFunctions: await hotFunctionsOf(runner, input, limits) })
      : resultText(result)
  console.log(`${hasFailed ? 'FAILED' : 'ok  '} ${file}: ${text}`)
}

async function search(dir: string): Promise<void> {
  const findings = join(dir, 'findings')
  const running = join(dir, 'running.json')
  mkdirSync(findings, { recursive: true })
  if (existsSync(running)) {
    renameSync(running, join(findings, 'interrupted.json'))
    console.log(`the previous search ended during ${join(findings, 'interrupted.json')}`)
  }
  const corpus = new Corpus(dir)
  const untried = [...actions.values()].filter(
    ({ role, weight }) => role !== 'parse' && (brief ? weight > 2 || role === 'read' : corpus.size === 0),
  )
  const succeeded = new Set<string>()
  /** The severity of the worst finding of each action. */
  const known = new Map<string, number>()
  let isStopped = false
  let reportedMs = startMs
  let parserCpuMs = 0
  for (const signal of ['SIGINT', 'SIGTERM']) {
    process.once(signal, () => {
      isStopped = true
    })
  }
  const next = (): Input | undefined => {
    if (isStopped || elapsedSeconds() >= flags.seconds) return undefined
    if (untried.length > 0) return breeder.generate(untried.shift())
    if (brief) return undefined
    const parser = pick(random, parserActions)
    const parsed = corpus.chooseForParser(random, parser.name)
    if (parserCpuMs < PARSER_SHARE * cpuMs()) {
      return breeder.forParser(
        parser,
        chance(random, FRESH_SHARE) ? undefined : parsed,
        corpus.chooseForParser(random, parser.name),
      )
    }
    const [parent, other] = chance(random, FRESH_SHARE) ? [] : [corpus.choose(random), corpus.choose(random)]
    const input = parent === undefined || other === undefined ? breeder.generate() : breeder.mutate(parent, other)
    return parsed !== undefined && chance(random, GRAFT_SHARE) ? breeder.graft(input, parsed) : input
  }
  for (let input = next(); input !== undefined; input = next()) {
    const isParsed = roleOf(input.steps[0]?.action ?? '') === 'parse'
    const startCpuMs = cpuMs()
    // It remains if the input makes the process hang or run out of memory.
    writeFileSync(running, JSON.stringify({ input }))
    const results = await runner.run(input)
    if (isParsed) counts.parsed++
    else counts.inputs++
    if (!isParsed) counts.steps += input.steps.length
    for (const result of results) if (result.outcome === OK) succeeded.add(result.action)
    if (flags.verbose) for (const result of results) console.log(resultText(result))
    if (!brief) corpus.add(input, results, cpuMs() - startCpuMs)
    const worst = worstOf(results, limits)
    const kind = `${worst.action} ${worst.fault?.split(':')[0] ?? 'cost'}`
    const floor = Math.max(1, WORSE * (known.get(kind) ?? 0))
    const foundAfter = progress()
    const finding = severityOf(worst, limits) > floor ? await investigate(runner, input, limits, floor) : undefined
    if (finding !== undefined) {
      known.set(kind, Math.max(floor, severityOf(finding.result, limits)))
      const file = join(findings, `${kind.replaceAll(' ', '-')}-${seed}-${counts.inputs + counts.parsed}.json`)
      writeFileSync(file, JSON.stringify(finding))
      console.log(`FAILED ${file}, after ${foundAfter}\n    ${findingText(finding)}`)
      counts.failed++
    } else if (worst.fault !== undefined && !known.has(kind)) console.log(`not repeatable: ${resultText(worst)}`)
    if (isParsed) parserCpuMs += cpuMs() - startCpuMs
    if (systemClock.monotonicMs() - reportedMs < REPORT_MS) continue
    reportedMs = systemClock.monotonicMs()
    corpus.save()
    console.log(`${progress()}; ${corpus.size} in the corpus`)
  }
  rmSync(running, { force: true })
  corpus.save()
  console.log(`${succeeded.size - 1} of ${actions.size} actions succeeded at least once`)
}

console.log(`seed ${seed}, at most ${Math.round(limits.turnMs)} ms in a turn`)
try {
  const files = flags.replay ?? (brief ? readdirSync(REGRESSIONS).map((name) => join(REGRESSIONS, name)) : [])
  for (const file of files) if (!brief || elapsedSeconds() < flags.seconds) await replay(file)
  if (flags.replay === undefined) await search(flags.dir ?? cacheDirectory('cost-fuzzer'))
} catch (error) {
  console.log(`FAILED: ${error instanceof Error ? error.stack : String(error)}`)
  counts.failed++
}
await runner.close()
console.log(`${progress()}\n${Math.max(0, counts.inputs - counts.failed)} passed, ${counts.failed} failed, 0 skipped`)
process.exit(counts.failed === 0 ? 0 : 1)
