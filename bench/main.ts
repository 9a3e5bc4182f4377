/** Entry point of `npm run bench` and, with `peers` as first argument, `npm run bench -- peers`. See `method.md`. */
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { errorMessage } from '../src/lib/errors.ts'
import { Children } from './children.ts'
import { checkout } from '../testkit/paths.ts'
import { endToEnd, goodput } from './end-to-end/scenario.ts'
import { environmentOf } from './environment.ts'
import { command, readOptions } from './options.ts'
import { mqttPeers } from './peers/mqtt.ts'
import { reportPage } from './report.ts'
import { compareResults, parseResults, type Result, resultText, twoColumns } from './results.ts'
import type { Bench, Scenario } from './scenario.ts'
import { scenarios } from './scenarios/index.ts'
import { startStealTimeMeter } from './stolen-time.ts'
import { cores, scaling, sizing, slowDisks, workloads } from './workloads/scenario.ts'

async function main(
  available: readonly Scenario[],
  args: readonly string[],
  defaults?: readonly string[],
): Promise<number> {
  const names = available.map(({ name }) => name)
  const options = readOptions(args, names, defaults)
  if (options === 'help') {
    console.log(
      `${command(names).helpInformation()}\nScenarios:\n${twoColumns(available.map(({ name, title }) => [name, title]))}`,
    )
    return 0
  }
  const baseline = options.compare === undefined ? [] : parseResults(readFileSync(options.compare, 'utf8'))
  const children = Children.untilInterrupted()
  const dir = mkdtempSync(join(resolve(options.dir ?? tmpdir()), 'raftmq-bench-'))
  children.removeOnClose(dir)
  const { quick: isQuick, rounds, settings } = options
  const results: Result[] = []
  let hasFailed = false
  try {
    for (const scenario of available.filter(({ name }) => options.only.includes(name))) {
      const result = await run(scenario, {
        dir: join(dir, scenario.name),
        isQuick,
        rounds,
        settings,
        children,
        log,
      })
      results.push(result)
      console.log(`\n${resultText(result)}\n`)
      const before = baseline.find((old) => old.scenario === scenario.name)
      const comparison = before === undefined ? undefined : compareResults(before, result)
      if (comparison !== undefined) console.log(`${comparison.text}\n`)
      hasFailed ||= result.failed !== undefined || (comparison?.regressions.length ?? 0) > 0
    }
  } finally {
    await children.close()
  }
  if (options.json !== undefined) writeFileSync(options.json, `${JSON.stringify(results)}\n`)
  const report = join(checkout, 'bench/report.html')
  writeFileSync(report, reportPage(results))
  console.log(`Report: ${report}`)
  return hasFailed ? 1 : 0
}

const log = (line: string): void => console.error(`  ${line}`)

async function run(scenario: Scenario, bench: Bench): Promise<Result> {
  const { name, title } = scenario
  mkdirSync(bench.dir)
  console.error(`${name}: ${title}`)
  const environment = environmentOf(checkout, bench.dir)
  const takenAt = new Date().toISOString()
  const empty = { scenario: name, title, takenAt, isQuick: bench.isQuick, environment, metrics: [], notes: [] }
  const stolen = startStealTimeMeter()
  try {
    return { ...empty, ...(await scenario.run(bench)), stolenPercent: stolen() }
  } catch (error) {
    return { ...empty, failed: errorMessage(error) }
  } finally {
    rmSync(bench.dir, { recursive: true, force: true })
  }
}

try {
  const args = process.argv.slice(2)
  process.exitCode = await (args[0] === 'peers'
    ? main([workloads, cores, scaling, sizing, slowDisks, endToEnd, goodput, mqttPeers], args.slice(1), [
        workloads.name,
      ])
    : main(scenarios, args))
} catch (error) {
  console.error(errorMessage(error))
  process.exitCode = 1
}
