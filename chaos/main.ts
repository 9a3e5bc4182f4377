/** Entry point of `npm run chaos`: runs scenarios and reports the results. See `README.md`. */
import { writeFileSync } from 'node:fs'
import { errorMessage } from '../src/lib/errors.ts'
import { useIoThreads } from '../testkit/io-threads.ts'
import { isBusy } from './cpu-load.ts'
import { withFeatures, type Result, type RunRequest, type Scenario, untimed } from './scenario.ts'
import { gapText } from './gap-text.ts'
import { command, type Options, readOptions } from './options.ts'
import { page } from './report.ts'
import { runScenario } from './run-scenario.ts'
import { runIsolated } from './run-isolated.ts'
import { scenarios } from './catalog.ts'

const MINUTE_MS = 60_000

function chosen({ scenarios: named, families, long }: Options): readonly Scenario[] {
  const areAllAcknowledged = named.length === 0 && families.length === 0
  const selected = scenarios.filter(
    ({ name, family }) => areAllAcknowledged || named.includes(name) || families.includes(family),
  )
  const runnable = selected.filter(({ name, isLong = false }) => !isLong || long || named.includes(name))
  for (const { name } of selected) {
    if (!runnable.some((one) => one.name === name)) console.log(`not run: ${name} takes a long time; use --long`)
  }
  return runnable
}

const isTerminal = process.stdout.isTTY
const CLEAR_LINE = '\r\u001B[K'

function showProgress(line: string): void {
  if (isTerminal) process.stdout.write(`${CLEAR_LINE}${line.slice(0, process.stdout.columns - 1)}`)
}

function printResult(result: Result): void {
  if (isTerminal) process.stdout.write(CLEAR_LINE)
  const { scenario, outcome, rounds, acknowledged, indeterminate, lost, reasons, seconds, busyBefore } = result
  const sends = gapText(rounds.map(({ gapMs }) => gapMs))
  const deliveries = gapText(rounds.map(({ deliveryGapMs }) => deliveryGapMs))
  const counts = `${rounds.length} rounds, ${acknowledged} acknowledged, ${indeterminate} with unknown outcome, ${lost} lost`
  const summary = `${counts}, longest gap in sends ${sends} ms, in deliveries ${deliveries} ms (p50 / p99 / worst), ${seconds} s`
  const parts = outcome === 'skipped' ? [] : [summary]
  const busy = isBusy(busyBefore)
    ? [`background load was ${Math.round(busyBefore * 100)}%, so the gaps are unreliable`]
    : []
  console.log(`${outcome}: ${scenario}: ${[...parts, ...busy, ...reasons].join('; ')}`)
  for (const line of result.summary ?? []) console.log(`  ${line}`)
}

async function run(options: Options): Promise<readonly Result[]> {
  const { minutes, rounds, workload, ratePerSecond, acks, keep, diskHook, out } = options
  const results: Result[] = []
  for (const one of chosen(options)) {
    const mode = one.mode ?? options.mode
    const timed = options.features ? withFeatures(one) : one
    const scenario = options.untimed ? untimed(timed) : timed
    const request: RunRequest = {
      scenario,
      workload,
      mode,
      ms: minutes === undefined ? Infinity : minutes * MINUTE_MS,
      maxRounds: minutes === undefined ? rounds : Infinity,
      seed: options.seed ?? Math.floor(performance.timeOrigin) % 1_000_000,
      ratePerSecond,
      acks,
      keep,
      diskHook,
      onProgress: showProgress,
    }
    const isSealed = scenario.ownNamespaces === true && !options.sealed && scenario.skipReason?.() === undefined
    const result = isSealed ? await runIsolated(request) : await runScenario(request)
    printResult(result)
    results.push(result)
    writeFileSync(`${out}.json`, `${JSON.stringify(results, null, 1)}\n`)
    writeFileSync(`${out}.html`, page(results))
  }
  return results
}

async function main(args: readonly string[]): Promise<number> {
  const options = readOptions(args)
  if (options === 'help') {
    console.log(command().helpInformation())
    return 0
  }
  if (options.list) {
    for (const { name, family, number, hypothesis } of chosen({ ...options, long: true })) {
      console.log(`${name} (${family}; ${number}): ${hypothesis}`)
    }
    return 0
  }
  useIoThreads(options.ioThreads)
  const results = await run(options)
  const sum = (outcome: Result['outcome']): number => results.filter((one) => one.outcome === outcome).length
  console.log(`report: ${options.out}.html`)
  console.log(`${sum('passed')} passed, ${sum('failed')} failed, ${sum('skipped')} skipped`)
  return sum('failed') === 0 ? 0 : 1
}

// The clock's timers are unreferenced, so keep the process alive.
setInterval(() => {}, MINUTE_MS)
try {
  process.exit(await main(process.argv.slice(2)))
} catch (error) {
  console.error(errorMessage(error))
  process.exit(1)
}
