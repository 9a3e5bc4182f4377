// Implements .ci/run: runs the gate or the named suites of suites.mjs, and prints the totals on the last line.
import { appendFileSync, existsSync, mkdtempDisposableSync, writeFileSync } from 'node:fs'
import { availableParallelism, tmpdir } from 'node:os'
import { join, posix, relative } from 'node:path'
import { isDeepStrictEqual, parseArgs, stripVTControlCharacters } from 'node:util'
import { affectedSuites, changesSince } from './affected.mjs'
import { Evidence } from './evidence.mjs'
import { overBudget, predictSeconds, runPacked, STEP_NAMES, stepsOf, UNRECORDED, withTimes } from './plan.mjs'
import { judge, printTotals } from './results.mjs'
import { main, npm, root, runNode, summary } from './steps.mjs'
import { CAMPAIGNS, NOT_IN_ALL, SUITES } from './suites.mjs'
import { readTimes, writeTimes } from './times.mjs'

/** These only catch hangs: machine speed varies threefold. The gate's leaves time to report before CI's 90 minutes. */
const GATE_TIMEOUT_MS = 85 * 60_000
const SUITE_TIMEOUT_MS = 60 * 60_000
const LAST_TIMES = join(root, '.ci/last-times.tsv')
const RECORDED_TIMES = join(root, '.ci/times.tsv')
const TIME_STEP = `--import=${new URL('time-step.mjs', import.meta.url).href}`
const CHANGED_FILES_SHOWN = 3

const USAGE = `.ci/run [NAME...] [options]: runs the gate, or the named suites, campaigns and steps

  NAME            gate, a suite, a campaign, one step such as gate/check, or all: what a release needs, two steps at a
                  time, and without the steps that have passed on the same files (delete .ci/results to repeat them)
  --since COMMIT  select the suites that the changes since COMMIT affect, including uncommitted ones, but not the gate
  --exclude NAME  leave out a suite or a step, or accept the skipped tests of a file or scenario; repeatable.
                  Anything else that cannot run fails.
  --list          print the selected steps and their commands instead of running them
  --record        if all steps pass, keep their wall and CPU times in .ci/times.tsv; fail if a suite is over its budget

Suites: ${Object.keys(SUITES).join(', ')}
Campaigns: ${Object.keys(CAMPAIGNS).join(', ')}`

/** Set by a signal. `runNode` passes the signal on to the running steps, and no other step starts. */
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
  const steps = withTimes(select(positionals, values.since), readTimes(RECORDED_TIMES))
  const excluded = values.exclude.map((name) => posix.normalize(name))
  const isAll = positionals.includes('all')
  excluded.forEach(checkStepName)
  // Other runs also work in a copy of the sources, and store their results only in a clone.
  const evidence = isAll || existsSync(join(root, '.git')) ? new Evidence() : undefined
  if (values.list) return list(steps, { isAll, excluded, evidence })

  evidence?.prepare()
  const results = await runSteps(steps, { isAll, excluded, evidence })
  const times = new Map(results.flatMap((result) => result.times))
  writeTimes(LAST_TIMES, times)
  if (values.record && !results.some(hasFailed)) results.push(...record(times))
  const minutes = (performance.now() / 60_000).toFixed(1)
  const failures = results.flatMap(({ name, failures }) => failures.map((line) => `${name}: ${line}`))
  if (failures.some((line) => line.includes(': did not run: '))) {
    failures.push('Install what the skipped tests need, or accept them with --exclude FILE or --exclude SCENARIO.')
  }
  if (isAll) console.log(['', ...leftOut()].join('\n'))
  console.log(['', ...results.map(({ line }) => line), `${minutes} minutes in all`, ...failures].join('\n'))
  return printTotals(results)
})

function select(names, since) {
  if (since === undefined) return stepsOf(names.length === 0 ? ['gate'] : names)
  const { suites, unknown } = affectedSuites(changesSince(since))
  if (unknown !== undefined) {
    console.log(`Every suite is selected, because scripts/suites.mjs does not know ${unknown}.`)
  }
  const steps = stepsOf([...names, ...suites])
  if (steps.length === 0) console.log(`The changes since ${since} affect no suite. Run the gate: .ci/run`)
  return steps
}

/** Any other name may be that of a file or scenario, which is known only once it has been skipped. */
function checkStepName(name) {
  const siblings = STEP_NAMES.filter((step) => posix.dirname(step) === posix.dirname(name))
  if (siblings.length > 0 && !siblings.includes(name)) {
    throw new Error(`--exclude ${name} names no step; choose from ${siblings.join(', ')}`)
  }
}

function list(steps, run) {
  const whyNot = (step) => (isExcluded(step, run.excluded) ? 'excluded' : earlierResult(step, run) && 'passed earlier')
  for (const step of steps) console.log(`${step.name}: ${whyNot(step) ?? step.command}`)
  const waiting = steps.filter((step) => whyNot(step) === undefined)
  if (run.isAll) console.log(['', forecast(waiting), ...leftOut()].join('\n'))
  return 0
}

function isExcluded({ name, suite }, excluded) {
  return excluded.includes(name) || excluded.includes(suite)
}

function hasFailed({ tests }) {
  return tests.failed > 0
}

function forecast(steps) {
  const cores = availableParallelism()
  const unrecorded = steps.filter(({ isRecorded, prepares }) => !isRecorded && !prepares).map(({ name }) => name)
  const assumed = ` These have no record and count ${UNRECORDED.wallSeconds / 60} minutes each: ${unrecorded.join(', ')}.`
  const minutes = Math.round(predictSeconds(steps, cores) / 60)
  return `The recorded times predict ${minutes} minutes on ${cores} cores.${unrecorded.length > 0 ? assumed : ''}`
}

function leftOut() {
  return [
    'Not part of "all":',
    ...Object.entries(NOT_IN_ALL).map(([name, reason]) => `  ${name}: ${reason}`),
    'Left to the campaigns:',
    ...Object.entries(CAMPAIGNS).map(([name, { adds }]) => `  ${name}: ${adds}`),
  ]
}

/** Resolves with the results in the order of `steps`. The first failure ends the gate, but not a suite. */
async function runSteps(steps, run) {
  const { isAll, excluded, evidence } = run
  const results = new Map()
  for (const step of steps) {
    const stored = earlierResult(step, run)
    if (isExcluded(step, excluded)) results.set(step, notRun(step, 'excluded', { skipped: 1 }))
    else if (stored !== undefined) {
      results.set(step, { ...stored, line: `${stored.line}, in an earlier run` })
    }
  }
  const spentMs = new Map()
  const take = async (step) => {
    const { suite } = step
    const startMs = performance.now()
    const leftMs = (suite === 'gate' ? GATE_TIMEOUT_MS : SUITE_TIMEOUT_MS) - (spentMs.get(suite) ?? 0)
    const hasGateFailed = results.entries().some(([other, result]) => other.suite === 'gate' && hasFailed(result))
    if (isInterrupted || leftMs <= 0) results.set(step, notRun(step, 'not run: interrupted', { failed: 1 }))
    else if (suite === 'gate' && hasGateFailed) results.set(step, notRun(step, 'not run: an earlier step failed'))
    else if (suite in CAMPAIGNS) results.set(step, await runAndStore(step, new AbortController().signal, run))
    else {
      results.set(step, await runAndStore(step, AbortSignal.timeout(Math.ceil(leftMs)), run))
      spentMs.set(suite, (spentMs.get(suite) ?? 0) + performance.now() - startMs)
    }
  }
  const waiting = steps.filter((step) => !results.has(step))
  if (isAll) {
    console.log(`Tree ${evidence.tree}: ${waiting.length} of ${steps.length} steps to run. ${forecast(waiting)}`)
    await runPacked(waiting, availableParallelism(), take)
  } else for (const step of waiting) await take(step)
  return steps.map((step) => results.get(step))
}

/** The stored result that makes it unnecessary to run `step`. */
function earlierResult(step, { isAll, excluded, evidence }) {
  const stored = isAll && !step.prepares ? evidence.read(step.name) : undefined
  if (stored === undefined || hasFailed(stored)) return undefined
  return stored.tests.skipped === 0 || isDeepStrictEqual(stored.excluded, excluded) ? stored : undefined
}

function notRun({ name }, reason, counts) {
  const tests = { passed: 0, failed: 0, skipped: 0, ...counts }
  return { ...judge(0, ''), name, line: `${name}: ${reason}`, tests, times: [] }
}

async function runAndStore(step, abortSignal, { isAll, excluded, evidence }) {
  // The output of steps that run together would mix.
  const log = isAll ? evidence.pathOf(step.name, 'log') : undefined
  console.log(`\n== ${step.name}: ${step.command}${isAll ? ` > ${relative(root, log)}` : ''}`)
  const result = await runStep(step, { excluded, abortSignal, log })
  if (evidence !== undefined && !isInterrupted) store(result, evidence, isAll)
  if (isAll) console.log([result.line, ...result.failures].join('\n'))
  return result
}

function store(result, evidence, isRequired) {
  const changed = evidence.changedFiles()
  if (changed.length > 0) {
    if (!isRequired) return
    result.tests.failed += 1
    result.failures.push(
      `not stored, because the run's files changed: ${changed.slice(0, CHANGED_FILES_SHOWN).join(', ')}`,
    )
    return
  }
  // A step that passes only at its second attempt may have a flaky test, which the next run must not hide.
  const earlier = evidence.read(result.name)?.failedRuns ?? 0
  if (earlier > 0) result.line += ` (${earlier} earlier runs on these files failed)`
  evidence.write({ ...result, failedRuns: earlier + (hasFailed(result) ? 1 : 0) })
}

async function runStep({ name, npmArgs, env }, { excluded, abortSignal, log }) {
  using directory = mkdtempDisposableSync(join(tmpdir(), 'raftmq-step-'))
  const timesFile = join(directory.path, 'times.tsv')
  const chunks = []
  if (log !== undefined) writeFileSync(log, '')
  const capture = {
    push(chunk) {
      chunks.push(chunk)
      if (log !== undefined) appendFileSync(log, chunk)
    },
  }
  const startMs = performance.now()
  const code = await runNode(TIME_STEP, [npm(), ...npmArgs], {
    env: { ...env, TIMES_FILE: timesFile, TIMED_STEP: name },
    capture,
    quiet: log !== undefined,
    abortSignal,
  })
  const wallSeconds = Math.round((performance.now() - startMs) / 1000)
  const output = stripVTControlCharacters(Buffer.concat(chunks).toString())
  const result = judge(code, output, excluded)
  if (abortSignal.aborted) result.failures.push('killed after its timeout')
  else if (isInterrupted && code !== 0) result.failures.push('interrupted')
  // A step that could not start has printed only the reason.
  if (code !== 0 && result.failures.length === 0) result.failures.push(...output.trimEnd().split('\n').slice(-3))
  const times = readTimes(timesFile)
  const cpuSeconds = times.get(name)?.cpuSeconds
  const cpu = cpuSeconds === undefined ? '' : `, with ${Math.round(cpuSeconds)} s of CPU time`
  return {
    name,
    line: `${name}: ${summary(result.tests)} in ${wallSeconds} s${cpu}`,
    excluded,
    times: [...times],
    ...result,
  }
}

function isCurrent([name]) {
  return STEP_NAMES.includes(name) || existsSync(join(root, name))
}

/** Adds `times` to the record, without the steps and files that no longer exist. Fails a suite over its budget. */
function record(times) {
  const recorded = new Map([...readTimes(RECORDED_TIMES).entries().filter(isCurrent), ...times])
  writeTimes(RECORDED_TIMES, recorded)
  const failures = overBudget(times)
  return failures.length === 0 ? [] : [{ ...notRun({ name: 'budget' }, 'exceeded', { failed: 1 }), failures }]
}
