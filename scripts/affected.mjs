// Finds the suites that a change affects, for `.ci/run --since COMMIT`.
import { spawnSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { join, posix } from 'node:path'
import { root } from './steps.mjs'
import { filesIn, ONLY_THE_GATE, projectOf, SUITES } from './suites.mjs'

/** The directories of tests and their harnesses. */
const TEST_CODE = ['test', 'testkit', 'sim', 'chaos', 'bench', 'console/test']

/** The files that differ between `commit` and the working tree, including untracked ones and both names of a rename. */
export function changesSince(commit) {
  const git = (...args) => {
    const { status, stdout, stderr, error } = spawnSync('git', args, { cwd: root, encoding: 'utf8' })
    if (status !== 0) throw new Error(`cannot list the changes since ${commit}: ${error?.message ?? stderr.trim()}`)
    return stdout.split('\0').filter((path) => path !== '')
  }
  return [
    ...git('diff', '--name-only', '--no-renames', '-z', '--end-of-options', commit, '--'),
    ...git('ls-files', '--others', '--exclude-standard', '-z'),
  ]
}

/**
 * The names of the suites that test the files `paths`. A file that suites.mjs does not know affects all of them.
 *
 * A change to test code also affects the tests that import it. That rule would be useless for `src`, all of which every
 * cluster imports.
 */
export function affectedSuites(paths) {
  const importers = importersOfTestCode()
  const changed = new Set(paths)
  for (const path of changed) {
    for (const importer of importers.get(path) ?? []) changed.add(importer)
  }
  const isKnown = (path) =>
    importers.has(path) || path.endsWith('.test.ts') || isUnder(path, ONLY_THE_GATE) || suitesOf(path).length > 0
  if (![...changed].every(isKnown)) return Object.keys(SUITES)
  const affected = new Set([...changed].flatMap(suitesOf))
  return Object.keys(SUITES).filter((name) => affected.has(name))
}

const isUnder = (path, prefixes) => prefixes.some((prefix) => path.startsWith(prefix))

function suitesOf(path) {
  // Only the tests of the documentation read pages.
  if (path.endsWith('.md')) return ['docs']
  return Object.keys(SUITES).filter((name) => projectOf(path) === name || isUnder(path, SUITES[name].covers))
}

/** Maps each file of the test code to the files that import it. */
function importersOfTestCode() {
  const importers = new Map()
  for (const file of TEST_CODE.flatMap(filesIn).filter((path) => /\.(ts|mjs)$/.test(path))) {
    for (const [, specifier] of readFileSync(join(root, file), 'utf8').matchAll(/(?:from |import\(?) ?'(\.[^']+)'/g)) {
      const imported = posix.join(posix.dirname(file), specifier)
      if (isUnder(imported, TEST_CODE)) importers.set(imported, [...(importers.get(imported) ?? []), file])
    }
  }
  return importers
}
