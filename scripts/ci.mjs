// Implements .ci/run: runs every check, or the named steps, and prints the totals on the last line.
import { join } from 'node:path'
import { stripVTControlCharacters } from 'node:util'
import { failuresIn } from './failures.mjs'
import { main, npm, root, runNode, summary } from './steps.mjs'
import { countStep, printTotals } from './totals.mjs'

const MINUTE_MS = 60_000
/** Timeouts only catch hangs. The overall one leaves time to print the failures before CI's own limit of 90 minutes. */
const TOTAL_MINUTES = 88
const script = (name, ...args) => [join(root, 'scripts', `${name}.mjs`), args]

/** One scenario for each stock SDK, the proxy and batches. The nightly run has all of them. */
const INTEROP = ['gRPC', 'headers: sync', 'raftmq proxy', 'of a batch'].flatMap((name) => ['--only', name])

// Step timeouts are generous because machine speed varies threefold.
const install = {
  name: 'install',
  minutes: 10,
  command: () => [npm(), ['ci', '--no-audit', '--no-fund', '--loglevel=error']],
}

/** Steps that run concurrently must find their dependencies and builds complete, or one would replace the files that another uses. */
const build = { name: 'build', minutes: 10, command: () => script('build', 'tools', 'release', 'harnesses') }

/** Each is installed first if a selected step needs it. */
const tools = [
  { name: 'Toxiproxy', neededBy: ['integration', 'chaos'], minutes: 10, command: () => script('toxiproxy') },
  { name: 'HAProxy', neededBy: ['integration', 'interop', 'failover'], minutes: 10, command: () => script('haproxy') },
  { name: 'Mosquitto', neededBy: ['integration'], minutes: 10, command: () => script('mosquitto') },
  { name: 'SeaweedFS', neededBy: ['integration', 'chaos'], minutes: 10, command: () => script('seaweedfs') },
]

/** The unit tests keep two cores busy, and some have short timeouts. */
const unitTests = [{ name: 'test', minutes: 20, command: () => script('test') }]

/** The integration tests mostly wait for elections, delays and retries, so `systemTests` run beside them. */
const integrationTests = [{ name: 'integration', minutes: 65, command: () => script('test', '--project=integration') }]

/** These mostly wait too. They run one at a time, which also keeps their uses of apt and Maven apart. */
const systemTests = [
  { name: 'interop', minutes: 45, command: () => script('test-interop', '--quick', ...INTEROP) },
  { name: 'deploy', minutes: 15, command: () => script('test-deploy', 'files') },
  { name: 'console', minutes: 20, command: () => script('test-console', '--install-chromium') },
  { name: 'failover', minutes: 15, command: () => script('chaos-failover', '--smoke') },
]

/** These fail on a pause of a second or on an unexpected election, so no other step at normal priority may run beside them. */
const timedTests = [
  { name: 'chaos', minutes: 20, command: () => script('chaos', '--smoke', '--seed', '1') },
  { name: 'fuzz', minutes: 10, command: () => script('fuzz', '--seconds', '30', '--seed', '1') },
  {
    name: 'fuzz-cost',
    minutes: 10,
    command: () => script('fuzz-cost', '--brief', '--seed', '1', '--seconds', '45', '--turn-ms', '400'),
  },
  { name: 'abuse', minutes: 20, command: () => script('abuse', '--brief', '--seed', '1') },
]

/** The stages run in order. The lanes of a stage run concurrently, and the steps of a lane in order. */
const stages = [[unitTests], [integrationTests, systemTests], [timedTests]]

/**
 * These steps are CPU-bound and independent of real time, so they run during all stages at low priority. The nightly run tries far more
 * seeds, and all mutants.
 */
const background = [
  { name: 'check', minutes: 10, command: () => script('check') },
  { name: 'workflows', minutes: 10, command: () => script('check-workflows') },
  { name: 'sim-core', minutes: 15, command: () => script('sim', '--seeds', '1000') },
  { name: 'sim-node', minutes: 30, command: () => script('sim', '--scope', 'node', '--seeds', '40') },
  { name: 'sim-cluster', minutes: 15, command: () => script('sim', '--scope', 'cluster', '--seeds', '8') },
  { name: 'sim-mirror', minutes: 15, command: () => script('sim', '--scope', 'mirror', '--seeds', '4') },
  { name: 'sim-deletion', minutes: 15, command: () => script('sim', '--scope', 'deletion', '--seeds', '8') },
  { name: 'mutants', minutes: 20, command: () => script('sim-mutants', '--scope', 'core') },
  { name: 'docs', minutes: 15, command: () => script('docs') },
]

const names = [...stages.flat(2), ...background].map(({ name }) => name)

const USAGE = `.ci/run [STEP...]: runs the named steps and prints the totals
Without a step, it reinstalls the dependencies and runs every step. --list prints their names.`

await main(async (args) => {
  if (args.includes('--help')) return console.log(USAGE)
  if (args.includes('--list')) return console.log(names.join('\n'))
  const unknown = args.find((name) => !names.includes(name))
  if (unknown !== undefined) throw new Error(`unknown step ${unknown}; choose from ${names.join(', ')}`)
  const isSelected = (name) => args.length === 0 || args.includes(name)
  const selected = (steps) => steps.filter(({ name }) => isSelected(name))

  const results = args.length === 0 ? [await run(install)] : []
  const hasPassed = () => results.every(({ counts }) => counts.tests.failed === 0)
  if (hasPassed()) results.push(await run(build))
  if (hasPassed()) {
    results.push(...(await runSequentially(tools.filter(({ neededBy }) => neededBy.some(isSelected)))))
    const busyStages = stages.map((lanes) => lanes.map(selected).filter((lane) => lane.length > 0))
    const foreground = runStages(busyStages)
    const isAlone = busyStages.flat().length === 0
    const rest = await runSequentially(selected(background), isAlone ? {} : { isQuiet: true, yieldsTo: foreground })
    results.push(...(await foreground), ...rest)
    if (!isAlone) printOutput(rest)
  }
  const lines = results.map(({ name, counts, seconds }) => `${name}: ${summary(counts.tests)} in ${seconds} s`)
  const minutes = (performance.now() / MINUTE_MS).toFixed(1)
  console.log(`\n${[...lines, `${minutes} minutes in all`, ...results.flatMap(({ failures }) => failures)].join('\n')}`)
  return printTotals(results.map(({ counts }) => counts))
})

/** The first lane of a stage shows its output as it runs. That of the others follows when the stage has ended. */
async function runStages(stagesToRun) {
  const results = []
  for (const lanes of stagesToRun) {
    const byLane = await Promise.all(lanes.map((lane, at) => runSequentially(lane, { isQuiet: at > 0 })))
    printOutput(byLane.slice(1).flat())
    results.push(...byLane.flat())
  }
  return results
}

async function runSequentially(steps, options) {
  const results = []
  for (const step of steps) results.push(await run(step, options))
  return results
}

function printOutput(results) {
  for (const { name, text } of results) console.log(`\n== ${name}\n${text.trimEnd()}`)
}

/**
 * Runs one step. With `yieldsTo`, a promise for the end of the other steps, it runs at low priority, and its timeout starts when that
 * promise resolves.
 */
async function run({ name, command, minutes }, { isQuiet = false, yieldsTo } = {}) {
  if (!isQuiet) console.log(`\n== ${name}`)
  const startedMs = performance.now()
  const time = new AbortController()
  const endIn = (ms) => setTimeout(() => time.abort(), Math.max(1, ms)).unref()
  endIn(TOTAL_MINUTES * MINUTE_MS - startedMs)
  void Promise.resolve(yieldsTo).then(() => endIn(minutes * MINUTE_MS))
  const output = []
  const [file, args] = command()
  const code = await runNode(file, args, {
    capture: output,
    abortSignal: time.signal,
    quiet: isQuiet,
    lowPriority: yieldsTo !== undefined,
  })
  const text = stripVTControlCharacters(Buffer.concat(output).toString())
  const late = time.signal.aborted ? ['killed after its timeout'] : []
  const failures = [...failuresIn(text), ...late].map((line) => `${name}: ${line}`)
  const seconds = Math.round((performance.now() - startedMs) / 1000)
  return { name, text, counts: countStep(code, text), failures, seconds }
}
