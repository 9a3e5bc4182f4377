import { type Options, readOptions, type RunOptions, type ServeOptions, type TargetName, usage } from './options.ts'
import { all, exclusive, measured, concurrent } from './scenarios/index.ts'
import { useIoThreads } from '../../testkit/io-threads.ts'
import { missingTool } from '../../testkit/java/maven.ts'
import { startDledger } from './support/dledger.ts'
import { startMixed } from './support/mixed.ts'
import { startRaftmq } from './support/raftmq.ts'
import { type Result, runScenarios } from './support/runner.ts'
import type { Scenario } from './support/scenario.ts'
import { startStock } from './support/stock.ts'
import type { Target } from './support/target.ts'
import { recordStores } from './tools/record-stores.ts'
import { recordGolden } from './tools/record-golden.ts'

function summary(results: readonly Result[]): string {
  const count = (outcome: Result['outcome']): number => results.filter((one) => one.outcome === outcome).length
  return `${count('passed')} passed, ${count('failed')} failed, ${count('skipped')} skipped`
}

/** `stock` validates the harness; `mixed` is our name server with a stock broker; `dledger` is the reverse. */
const targets: Readonly<Record<TargetName, (fillBytes: number) => Promise<Target>>> = {
  raftmq: (fillBytes) => startRaftmq({ fillBytes, settings: ['enableScriptFilter=true'] }),
  stock: () => startStock(),
  mixed: () => startMixed(),
  dledger: () => startDledger(),
}

/** True when no scenario failed. */
async function run(options: RunOptions): Promise<boolean> {
  const { target: name, only, quick, timed, shard, lanes, repeat, fillGigabytes } = options
  useIoThreads(options.ioThreads)
  const missing = await missingTool()
  if (missing !== undefined) {
    throw new Error(`the stock clients need a JDK and Maven, but ${missing} is not installed`)
  }
  const inShard = all.filter((_, at) => at % shard.count === shard.number - 1)
  const chosen = (scenario: Scenario): boolean =>
    inShard.includes(scenario) &&
    (timed === undefined || timed === measured.includes(scenario)) &&
    !(quick && scenario.isLong === true) &&
    (only.length === 0 || only.some((part) => scenario.name.includes(part)))
  const pick = (scenarios: readonly Scenario[]): Scenario[] => scenarios.filter(chosen)
  // Two clusters let two exclusive scenarios run at the same time.
  const clusters = Math.min(2, lanes, Math.max(1, pick(exclusive).length))
  const started: Target[] = []
  const close = async (): Promise<void> => void (await Promise.all(started.map((target) => target.close())))
  const interrupted = (): void => {
    void close().finally(() => process.exit(1))
  }
  process.once('SIGTERM', interrupted).once('SIGINT', interrupted)
  const runId = Math.floor(performance.timeOrigin).toString(36)
  try {
    const first = await targets[name](fillGigabytes * 1e9)
    started.push(first)
    const results: Result[] = []
    for (let round = 0; round < repeat; round++) {
      const sharedLanes = Array.from({ length: lanes }, () => first)
      results.push(...(await runScenarios(pick(concurrent), sharedLanes, `${runId}-${round}`)))
      while (started.length < clusters) started.push(await targets[name](fillGigabytes * 1e9))
      results.push(...(await runScenarios(pick(exclusive), started, `${runId}-${round}-alone`)))
      results.push(...(await runScenarios(pick(measured), [first], `${runId}-${round}-measured`)))
    }
    const failed = results.some(({ outcome }) => outcome === 'failed')
    if (failed) console.log(`\nRecent server output:\n${started.map((target) => target.output()).join('\n')}`)
    console.log(`\n${summary(results)}`)
    return !failed
  } finally {
    await close()
  }
}

/** Runs a stock name server and broker until Ctrl-C. */
async function serve({ namesrvPort, brokerPort }: ServeOptions): Promise<boolean> {
  const stock = await startStock({
    ...(namesrvPort === undefined ? {} : { namesrvPort }),
    ...(brokerPort === undefined ? {} : { brokerPort }),
  })
  console.log(`stock RocketMQ is up: name server ${stock.namesrv}`)
  await new Promise((resolve) => process.once('SIGINT', resolve).once('SIGTERM', resolve))
  await stock.close()
  return true
}

/** True when nothing failed. */
async function runCommand(options: Options): Promise<boolean> {
  if (options === 'help') {
    console.log(usage())
    return true
  }
  if (options.verb === 'run') return run(options)
  if (options.verb === 'serve') return serve(options)
  await (options.verb === 'record' ? recordGolden() : recordStores())
  return true
}

const names = all.map(({ name }) => name)
try {
  process.exit((await runCommand(readOptions(process.argv.slice(2), names))) ? 0 : 1)
} catch (error) {
  console.error(error instanceof Error ? error.message : error)
  process.exit(1)
}
