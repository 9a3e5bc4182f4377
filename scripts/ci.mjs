// What .ci/run runs after it found Node: every step, and one last line that adds them up.
import { join } from 'node:path'
import { stripVTControlCharacters } from 'node:util'
import { failuresIn } from './failures.mjs'
import { main, npm, root, runNode, summary } from './steps.mjs'
import { countStep, printTotals } from './totals.mjs'

const MINUTE_MS = 60_000
/** Timeouts only catch hangs. The overall one leaves time to print the failures before CI's own limit of 90 minutes. */
const MINUTES_IN_ALL = 80
const script = (name, ...args) => [join(root, 'scripts', `${name}.mjs`), args]

// A step that says no counts is one test. One that takes longer than its minutes hangs; machines differ by a factor of three.
const install = {
  name: 'install',
  minutes: 10,
  command: () => [npm(), ['ci', '--no-audit', '--no-fund', '--loglevel=error']],
}

/** They wait much, for elections, delays and retries, and what they find depends on how soon they get a processor. */
const inRealTime = [
  { name: 'Toxiproxy', minutes: 10, command: () => script('toxiproxy') },
  { name: 'check', minutes: 10, command: () => script('check') },
  { name: 'workflows', minutes: 10, command: () => script('check-workflows') },
  { name: 'test', minutes: 35, command: () => script('test') },
  { name: 'interop', minutes: 45, command: () => script('test-interop', '--quick') },
  { name: 'chaos', minutes: 20, command: () => script('chaos', '--smoke') },
]

/** They never wait, and find the same however slowly they run: they take the processor time that the others leave. */
const inSimulatedTime = [
  { name: 'simulation of the core', minutes: 15, command: () => script('sim', '--seeds', '10000') },
  { name: 'simulation of nodes', minutes: 30, command: () => script('sim', '--scope', 'node', '--seeds', '500') },
  { name: 'mutants', minutes: 20, command: () => script('sim-mutants') },
]

const USAGE = '.ci/run: a fresh install, then every step; one last line adds them up'

await main(async () => {
  const results = [await run(install)]
  if (results[0].counts.tests.failed === 0) {
    const real = inTurn(inRealTime)
    const simulated = await inTurn(inSimulatedTime, real)
    results.push(...(await real), ...simulated)
    for (const { name, text } of simulated) console.log(`\n== ${name}\n${text.trimEnd()}`)
  }
  const lines = results.map(({ name, counts, seconds }) => `${name}: ${summary(counts.tests)} in ${seconds} s`)
  console.log(`\n${[...lines, ...results.flatMap(({ failures }) => failures)].join('\n')}`)
  return printTotals(results.map(({ counts }) => counts))
}, USAGE)

async function inTurn(steps, others) {
  const results = []
  for (const step of steps) results.push(await run(step, others))
  return results
}

/** `others`: the end of the steps that this one gives way to. Its minutes count from then, and it prints nothing among theirs. */
async function run({ name, command, minutes }, others) {
  const givesWay = others !== undefined
  if (!givesWay) console.log(`\n== ${name}`)
  const startedMs = performance.now()
  const time = new AbortController()
  const endIn = (ms) => setTimeout(() => time.abort(), Math.max(1, ms)).unref()
  endIn(MINUTES_IN_ALL * MINUTE_MS - startedMs)
  void Promise.resolve(others).then(() => endIn(minutes * MINUTE_MS))
  const output = []
  const [file, args] = command()
  const code = await runNode(file, args, { capture: output, timeUp: time.signal, quiet: givesWay, givesWay })
  const text = stripVTControlCharacters(Buffer.concat(output).toString())
  const late = time.signal.aborted ? ['ended, as its time was up'] : []
  const failures = [...failuresIn(text), ...late].map((line) => `${name}: ${line}`)
  const seconds = Math.round((performance.now() - startedMs) / 1000)
  return { name, text, counts: countStep(code, text), failures, seconds }
}
