// Finds the suites that a change affects, for `.ci/run --since COMMIT`.
import { spawnSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { join, posix } from 'node:path'
import { root } from './steps.mjs'
import { filesIn, ONLY_THE_GATE, projectOf, SUITES } from './suites.mjs'

/** The directories of tests and their harnesses. */
const TEST_CODE = ['test/', 'testkit/', 'sim/', 'chaos/', 'bench/', 'console/test/']

/** It lists all pages, and the many tests that import it read only those that they name. */
const PAGE_LIST = 'test/docs/pages.ts'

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
 * The names of the `suites` that test the files `paths`. If suites.mjs does not know one of the files, which is then
 * returned as `unknown`, they are all suites.
 *
 * A change also affects the test code that imports the file, or names it or its directory. That rule would be useless
 * for `src`, all of which every cluster imports.
 */
export function affectedSuites(paths) {
  const references = referencesOfTestCode()
  const changed = new Set(paths)
  for (const path of changed) {
    for (const { file, target } of references) {
      if (refersTo(target, path)) changed.add(file)
    }
  }
  const isKnown = (path) =>
    path.endsWith('.test.ts') ||
    isUnder(path, ONLY_THE_GATE) ||
    suitesOf(path).length > 0 ||
    (isUnder(path, TEST_CODE) && references.some(({ target }) => target === path))
  const unknown = [...changed].find((path) => !isKnown(path))
  const affected = new Set([...changed].flatMap(suitesOf))
  return { suites: Object.keys(SUITES).filter((name) => unknown !== undefined || affected.has(name)), unknown }
}

function refersTo(target, path) {
  if (target === path) return true
  // Tests find the pages of docs/ by their file names.
  if (path.startsWith('docs/') && path.endsWith(`/${target}`)) return true
  // A single word is rarely meant as a directory.
  return target.includes('/') && path.startsWith(`${target}/`)
}

const isUnder = (path, prefixes) => prefixes.some((prefix) => path.startsWith(prefix))

function suitesOf(path) {
  return Object.entries(SUITES).flatMap(([name, { covers }]) => {
    // A page does not change the behavior of the code beside it.
    if (path.endsWith('.md')) return name === 'docs' || covers.includes(path) ? name : []
    return projectOf(path) === name || isUnder(path, covers) ? name : []
  })
}

/** Every string of the test code that may be a path outside `src`, relative to its `file` or to the repository. */
function referencesOfTestCode() {
  return TEST_CODE.flatMap((directory) => filesIn(directory.slice(0, -1)))
    .filter((file) => /\.(ts|mjs)$/.test(file))
    .flatMap((file) =>
      [...readFileSync(join(root, file), 'utf8').matchAll(/'([\w.-]*[./][\w./-]*\w)\/?'/g)].map(([, text]) => ({
        file,
        target: /^\.\.?\//.test(text) ? posix.join(posix.dirname(file), text) : text,
      })),
    )
    .filter(({ file, target }) => !target.startsWith('src/') && !(file === PAGE_LIST && target.endsWith('.md')))
}
