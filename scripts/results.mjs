// Reads the result of a step of .ci/run from its output, and adds up the results.
import { readSummary, summary } from './steps.mjs'

const FAILURES_SHOWN = 20
const LINE_CHARACTERS = 300
/** Detail lines shared by all failures of a step, so that the totals stay visible. */
const REASON_LINES = 18

/** A line that reports a failure, and the indented lines below it. */
const FAILURE = /^((?:✗ |failed: |FAILED |.+ breaks \w+: |.+: NOT found ).*)((?:\n {4}.*)*)/gm
/** `skipped: NAME: REASON`, where the name is that of a test file or a scenario. */
const SKIPPED = /^skipped: (.+)$/gm

/**
 * Judges a step by its exit code and output. A step that prints no `N passed, N failed, N skipped` line, such as a
 * simulator campaign, counts as one test. A non-zero exit code is a failure, whatever the step printed. So is a step
 * that ran no test, and a skipped test, unless `excluded` has the name of its file or scenario.
 *
 * Returns the counts, and in `failures` the lines to repeat next to the totals, because CI keeps only the end of a log.
 */
export function judge(code, output, excluded = []) {
  const printed = readSummary(output) ?? { passed: code === 0 ? 1 : 0, failed: 0, skipped: 0 }
  const skips = [...output.matchAll(SKIPPED)].map(([, text]) => text)
  const unexcused = skips.filter((text) => !excluded.some((name) => text.startsWith(`${name}: `)))
  const skipped = Math.min(printed.skipped, skips.length - unexcused.length)
  const hasRun = printed.passed + printed.failed + printed.skipped > 0
  const failed = Math.max(printed.failed + printed.skipped - skipped, code === 0 && hasRun ? 0 : 1)
  const read = (pattern) => {
    const [, run = 0, failed = 0] = pattern.exec(output) ?? []
    return { run: Number(run), failed: Number(failed) }
  }
  return {
    tests: { passed: printed.passed, failed, skipped },
    seeds: read(/^simulator seeds: (\d+) run, (\d+) failed$/m),
    mutants: read(/^mutants: (\d+) run, (\d+) survived$/m),
    failures: [...failuresIn(output), ...unexcused.slice(0, FAILURES_SHOWN).map((text) => `did not run: ${text}`)],
  }
}

/** Returns one string per failure: its line, followed by the first lines of its details. */
function failuresIn(text) {
  const reasons = new Map([...text.matchAll(FAILURE)].map(([, line, reason]) => [line, reason]))
  const shown = [...reasons].slice(0, FAILURES_SHOWN)
  const linesEach = Math.floor(REASON_LINES / shown.filter(([, reason]) => reason !== '').length)
  return shown.map(([line, reason]) => {
    const why = reason.split('\n').filter((one) => one.trim() !== '')
    return [line, ...why.slice(0, linesEach)].map((one) => one.slice(0, LINE_CHARACTERS)).join('\n')
  })
}

/** Prints the closing lines for a list of `judge` results and returns the exit code. Seeds and mutants count apart. */
export function printTotals(steps) {
  const sum = (kind, key) => steps.reduce((total, step) => total + step[kind][key], 0)
  const failed = sum('tests', 'failed')
  console.log(`simulator seeds: ${sum('seeds', 'run')} run, ${sum('seeds', 'failed')} failed`)
  console.log(`mutants: ${sum('mutants', 'run')} run, ${sum('mutants', 'failed')} survived`)
  console.log(summary({ passed: sum('tests', 'passed'), failed, skipped: sum('tests', 'skipped') }))
  return failed === 0 ? 0 : 1
}
