/** Runs the tests that mutants name, and judges whether a test has failed because of its mutant. */
import { execFile } from 'node:child_process'
import { readFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { parseJson } from '../../testkit/json.ts'
import { checkout, temporaryDirectory } from '../../testkit/paths.ts'
import type { NamedTest, TestedMutant } from './mutant.ts'

/** A file in Vitest's JSON report. If it could not be loaded, it has a `message` and no tests. */
export interface FileResult {
  readonly name: string
  readonly message: string
  readonly assertionResults: readonly {
    readonly fullName: string
    readonly status: string
    readonly failureMessages: readonly string[]
  }[]
}

/** What a mutant causes that is itself broken, such as one that names a variable which has been renamed. */
const BROKEN_CODE = /\b(?:Reference|Syntax|Type)Error\b/

/** Throws unless every test passes without its mutant. Its failure would otherwise prove nothing. */
export async function checkPassing(tests: readonly NamedTest[]): Promise<void> {
  if (tests.length === 0) return
  const files = await runVitest(tests, null)
  for (const test of tests) {
    const results = resultsOf(test, files)
    if (results.length > 0 && results.every(({ status }) => status === 'passed')) continue
    throw new Error(`"${test.title}" in ${test.file} does not pass without a mutant: ${describe(test, files)}`)
  }
}

export async function runTestOf(mutant: TestedMutant): Promise<ReturnType<typeof judge>> {
  return judge(mutant.test, await runVitest([mutant.test], mutant))
}

export function judge(test: NamedTest, files: readonly FileResult[]) {
  const failures = failuresOf(test, files)
  const isDetected = failures.some((text) => text.includes(test.failure)) && !BROKEN_CODE.test(failures.join('\n'))
  return { isDetected, outcome: describe(test, files) }
}

function resultsOf({ file, title }: NamedTest, files: readonly FileResult[]): FileResult['assertionResults'] {
  const results = files.find(({ name }) => name.endsWith(file))?.assertionResults ?? []
  return results.filter(({ fullName }) => fullName.includes(title))
}

/** The first line of each error. The other lines are its stack. */
const failuresOf = (test: NamedTest, files: readonly FileResult[]): string[] =>
  resultsOf(test, files).flatMap(({ failureMessages }) => failureMessages.map((text) => text.split('\n')[0] ?? ''))

function describe(test: NamedTest, files: readonly FileResult[]): string {
  const failures = new Set(failuresOf(test, files))
  if (failures.size > 0) return [...failures].join('; ')
  if (resultsOf(test, files).some(({ status }) => status === 'passed')) return 'the test passed'
  return files.find(({ name }) => name.endsWith(test.file))?.message || 'no test with this title ran'
}

async function runVitest(tests: readonly NamedTest[], mutant: TestedMutant | null): Promise<readonly FileResult[]> {
  const directory = temporaryDirectory('mutant')
  const report = join(directory, 'report.json')
  // Vitest matches the pattern with a name whose parts are joined by " > ", but reports them joined by spaces.
  const titles = tests
    .map(({ title }) =>
      title
        .split(' ')
        .map((word) => RegExp.escape(word))
        .join('(?: | > )'),
    )
    .join('|')
  const args = [
    'node_modules/vitest/vitest.mjs',
    'run',
    '--maxWorkers=1',
    '--reporter=json',
    `--outputFile=${report}`,
    '--config=sim/mutants/vitest.config.mjs',
    `--testNamePattern=${titles}`,
    ...new Set(tests.map(({ file }) => file)),
  ]
  // The times of these runs must not replace those of the whole files.
  const env = { ...process.env, MUTANT: JSON.stringify(mutant), TIMES_FILE: '' }
  const errors = await new Promise<string>((resolve) => {
    execFile(process.execPath, args, { cwd: checkout, env }, (_error, _output, text) => resolve(text))
  })
  try {
    return parseJson<{ testResults: FileResult[] }>(readFileSync(report, 'utf8')).testResults
  } catch (error) {
    throw new Error(`Vitest wrote no report: ${errors}`, { cause: error })
  } finally {
    rmSync(directory, { recursive: true, force: true })
  }
}
