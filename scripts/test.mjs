// npm test: installs and builds if necessary, then runs the unit tests. Leading names select the tests of a layer,
// feature or module from every suite (npm test -- mqtt). Other arguments are passed to Vitest (npm test --
// test/cluster, npm test -- --coverage).
import { existsSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, relative, sep } from 'node:path'
import { setUp } from './setup.mjs'
import { readJson, root, runNode, summary, tool } from './steps.mjs'
import { expandSubjects } from './test-subjects.mjs'

const SLOWEST_FILES = 10

const nameOf = (path) => relative(root, path).replaceAll(sep, '/')
const hasFailed = ({ status }) => status === 'failed'

/** A file that failed to load or whose hooks failed. It counts as one failed test. */
const isBroken = (file) => hasFailed(file) && !file.assertionResults.some(hasFailed)

let hasUsageError = false

export async function runVitest(given) {
  const args = expandSubjects(given)
  // The unit tests import the sources, and the first steps build a copy of their own.
  const needsBuild = projectFor(args).length === 0 && !args.some((arg) => /^--project=(unit|first-steps)$/.test(arg))
  await setUp('tools', needsBuild ? 'release' : 'server')
  const directory = mkdtempSync(join(tmpdir(), 'raftmq-test-'))
  try {
    const results = join(directory, 'results.json')
    const reporters = ['--reporter=dot', '--reporter=json', `--outputFile.json=${results}`]
    const code = await runNode(tool('vitest'), ['run', ...reporters, ...projectFor(args), ...args], {
      rewriteErrors: shortenUsageError,
    })
    // Vitest ran nothing: it printed its usage or an argument error.
    if (!existsSync(results)) return code
    const report = readJson(results)
    // Vitest reports the tests that a name filter has left out as skipped.
    const isFiltered = args.some((arg) => /^(-t|--testNamePattern)/.test(arg))
    for (const line of [...slowestFiles(report), ...(isFiltered ? [] : skips(report)), ...failures(report)]) {
      console.log(line)
    }
    console.log(summary(counts(report)))
    return code
  } finally {
    rmSync(directory, { recursive: true, force: true })
  }
}

/** Without a file filter, a project or coverage, only the unit tests run. */
function projectFor(args) {
  return args.some((arg) => /^(?!-)|^--(project|coverage)/.test(arg)) ? [] : ['--project=unit']
}

/** Reduces Vitest's stack trace for an unknown option to its message. */
function shortenUsageError(text) {
  if (hasUsageError) return ''
  const [, usageError] = /^CACError: (.+)$/m.exec(text) ?? []
  hasUsageError = usageError !== undefined
  return hasUsageError ? `${usageError}\n` : text
}

function counts({ numPassedTests, numFailedTests, numPendingTests, numTodoTests, testResults }) {
  return {
    passed: numPassedTests,
    failed: numFailedTests + testResults.filter(isBroken).length,
    skipped: numPendingTests + numTodoTests,
  }
}

function slowestFiles({ testResults }) {
  const lines = testResults
    .map(({ name, startTime, endTime }) => ({ name, seconds: (endTime - startTime) / 1000 }))
    .sort((a, b) => b.seconds - a.seconds)
    .slice(0, SLOWEST_FILES)
    .map(({ name, seconds }) => `${seconds.toFixed(1).padStart(7)} s  ${nameOf(name)}`)
  return lines.length > 1 ? ['Slowest files:', ...lines] : []
}

/** One line per skipped test, for `.ci/run`, which fails on them. */
function skips({ testResults }) {
  return testResults.flatMap(({ name, assertionResults }) =>
    assertionResults
      .filter(({ status }) => status !== 'passed' && status !== 'failed')
      .map(({ fullName }) => `skipped: ${nameOf(name)}: ${fullName}`),
  )
}

/** One line per failure, repeated at the end of the output. */
function failures({ testResults }) {
  return testResults.flatMap((file) => {
    const line = (name, text = '') => `✗ ${nameOf(file.name)} ${name}: ${text.split('\n')[0]}`
    if (isBroken(file)) return [line('failed to run', file.message)]
    return file.assertionResults.filter(hasFailed).map((test) => line(test.fullName, test.failureMessages[0]))
  })
}
