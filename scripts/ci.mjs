// Implements .ci/run: runs the gate or the named suites of suites.mjs, and prints the totals on the last line.
import { existsSync, writeFileSync } from 'node:fs'
import { join, posix } from 'node:path'
import { parseArgs, stripVTControlCharacters } from 'node:util'
import { affectedSuites, changesSince } from './affected.mjs'
import { judge, printTotals } from './results.mjs'
import { main, npm, root, runNode, summary } from './steps.mjs'
import { CAMPAIGNS, GATE, SUITES } from './suites.mjs'
import { mergeTimes, recordTime, startStopwatch } from './times.mjs'

/** These only catch hangs: machine speed varies threefold. The gate's leaves time to report before CI's 90 minutes. */
const GATE_TIMEOUT_MS = 85 * 60_000
const SUITE_TIMEOUT_MS = 60 * 60_000
const LAST_TIMES = join(root, '.ci/last-times.tsv')
const RECORDED_TIMES = join(root, '.ci/times.tsv')

const EVERYTHING = { gate: GATE, ...SUITES, ...CAMPAIGNS }
const stepNames = (suite) => Object.keys(EVERYTHING[suite].steps).map((step) => `${suite}/${step}`)
const ALL_STEPS = Object.keys(EVERYTHING).flatMap(stepNames)

const USAGE = `.ci/run [NAME...] [options]: runs the gate, or the named suites, campaigns and steps

  NAME            gate, all (the gate and every suite), a suite, a campaign, or one step such as gate/check
  --since COMMIT  select the suites that the changes since COMMIT affect, including uncommitted ones, but not the gate
  --exclude NAME  leave out a suite or a step, or accept the skipped tests of a file or scenario; repeatable.
                  Anything else that cannot run fails.
  --list          print the selected steps and their commands instead of running them
  --record        if all steps pass, keep their wall and CPU times in .ci/times.tsv

Suites: ${Object.keys(SUITES).join(', ')}
Campaigns: ${Object.keys(CAMPAIGNS).join(', ')}`

/** Set by a signal. `runNode` passes the signal on to the running step, and no other step starts. */
let isInterrupted = false
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) {
  process.on(signal, () => {
    isInterrupted = true
  })
}

await main(async (args) => {
  const { values, positionals } = parseArgs({
    args,
    allowPositionals: true,
    options: {
      since: { type: 'string' },
      exclude: { type: 'string', multiple: true, default: [] },
      list: { type: 'boolean' },
      record: { type: 'boolean' },
      help: { type: 'boolean' },
    },
  })
  if (values.help) return console.log(USAGE)
  const { suites: affected = [], unknown } =
    values.since === undefined ? {} : affectedSuites(changesSince(values.since))
  if (unknown !== undefined) {
    console.log(`Every suite is selected, because scripts/suites.mjs does not know ${unknown}.`)
  }
  const excluded = values.exclude.map((name) => posix.normalize(name))
  const names = values.since === undefined && positionals.length === 0 ? ['gate'] : [...positionals, ...affected]
  const steps = [...new Set(names.flatMap(expand))].map(stepOf)
  if (steps.length === 0) console.log(`The changes since ${values.since} affect no suite. Run the gate: .ci/run`)
  if (values.list) {
    for (const step of steps) console.log(`${step.name}: ${isExcluded(step, excluded) ? 'excluded' : step.command}`)
    return 0
  }

  writeFileSync(LAST_TIMES, '')
  process.env.TIMES_FILE = LAST_TIMES
  const results = []
  for (const suite of new Set(steps.map((step) => step.suite))) {
    const own = steps.filter((step) => step.suite === suite)
    results.push(...(await runSuite(own, excluded)))
  }
  if (values.record && results.every(({ tests }) => tests.failed === 0)) {
    mergeTimes(LAST_TIMES, RECORDED_TIMES, (name) => ALL_STEPS.includes(name) || existsSync(join(root, name)))
  }
  const minutes = (performance.now() / 60_000).toFixed(1)
  const failures = results.flatMap(({ name, failures }) => failures.map((line) => `${name}: ${line}`))
  if (failures.some((line) => line.includes(': did not run: '))) {
    failures.push('Install what the skipped tests need, or accept them with --exclude FILE or --exclude SCENARIO.')
  }
  console.log(['', ...results.map(({ line }) => line), `${minutes} minutes in all`, ...failures].join('\n'))
  return printTotals(results)
})

function expand(name) {
  if (name === 'all') return ['gate', ...Object.keys(SUITES)].flatMap(stepNames)
  if (Object.hasOwn(EVERYTHING, name)) return stepNames(name)
  if (ALL_STEPS.includes(name)) return name
  const [suite] = name.split('/')
  const choices = Object.hasOwn(EVERYTHING, suite) ? stepNames(suite) : ['all', ...Object.keys(EVERYTHING)]
  throw new Error(`unknown suite or step ${name}; choose from ${choices.join(', ')}`)
}

function stepOf(name) {
  const [suite, step] = name.split('/')
  const command = EVERYTHING[suite].steps[step]
  const words = command.split(' ')
  const start = words.indexOf('npm')
  const env = Object.fromEntries(words.slice(0, start).map((variable) => variable.split('=')))
  return { name, suite, command, env, npmArgs: words.slice(start + 1) }
}

function isExcluded({ name, suite }, excluded) {
  return excluded.includes(name) || excluded.includes(suite)
}

/** Runs steps one at a time, since they would starve each other. The first failure ends the gate, but not a suite. */
async function runSuite(steps, excluded) {
  const [{ suite }] = steps
  const timeoutMs = suite === 'gate' ? GATE_TIMEOUT_MS : SUITE_TIMEOUT_MS
  const abortSignal = suite in CAMPAIGNS ? new AbortController().signal : AbortSignal.timeout(timeoutMs)
  const results = []
  for (const step of steps) {
    const hasFailed = results.some(({ tests }) => tests.failed > 0)
    if (isExcluded(step, excluded)) results.push(notRun(step, 'excluded', { skipped: 1 }))
    else if (isInterrupted || abortSignal.aborted) results.push(notRun(step, 'not run: interrupted', { failed: 1 }))
    else if (hasFailed && suite === 'gate') results.push(notRun(step, 'not run: an earlier step failed'))
    else results.push(await runStep(step, excluded, abortSignal))
  }
  return results
}

function notRun({ name }, reason, counts) {
  return { ...judge(0, ''), name, line: `${name}: ${reason}`, tests: { passed: 0, failed: 0, skipped: 0, ...counts } }
}

async function runStep({ name, command, npmArgs, env }, excluded, abortSignal) {
  console.log(`\n== ${name}: ${command}`)
  const elapsed = startStopwatch()
  const capture = []
  const code = await runNode(npm(), npmArgs, { env, capture, abortSignal })
  const time = elapsed()
  recordTime(name, time)
  const output = stripVTControlCharacters(Buffer.concat(capture).toString())
  const result = judge(code, output, excluded)
  if (abortSignal.aborted) result.failures.push('killed after its timeout')
  // A step that could not start has printed only the reason.
  if (code !== 0 && result.failures.length === 0) result.failures.push(...output.trimEnd().split('\n').slice(-3))
  const cpu = Number.isNaN(time.cpuSeconds) ? '' : `, with ${Math.round(time.cpuSeconds)} s of CPU time`
  return { name, line: `${name}: ${summary(result.tests)} in ${Math.round(time.wallSeconds)} s${cpu}`, ...result }
}
