// The results of the steps of .ci/run, stored in .ci/results under the hash of the files that they tested.
import { spawnSync } from 'node:child_process'
import {
  existsSync,
  mkdirSync,
  mkdtempDisposableSync,
  readdirSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { stepsOf } from './plan.mjs'
import { readJson, root } from './steps.mjs'

const RESULTS = join(root, '.ci/results')
const TREES_KEPT = 10
/** The run writes it, and no test reads it. */
const NOT_TESTED = '.ci/times.tsv'

function git(args, env) {
  const options = { cwd: root, encoding: 'utf8', env: { ...process.env, ...env } }
  const { status, stdout, stderr, error } = spawnSync('git', args, options)
  if (status !== 0) throw new Error(`cannot hash the files of ${root}: ${error?.message ?? stderr.trim()}`)
  return stdout.trim()
}

/**
 * The Git tree of the files as they are on disk, with uncommitted changes and with untracked files that are not
 * ignored. It uses a new index, because Git trusts the sizes, times and `assume-unchanged` flags of an existing one.
 */
function hashTree() {
  using directory = mkdtempDisposableSync(join(tmpdir(), 'raftmq-tree-'))
  const env = { GIT_INDEX_FILE: join(directory.path, 'index') }
  git(['read-tree', 'HEAD'], env)
  git(['add', '--all'], env)
  git(['update-index', '--force-remove', NOT_TESTED], env)
  return git(['write-tree'], env)
}

/** The results of the files as they are when it is created. */
export class Evidence {
  tree = hashTree()
  #directory = join(RESULTS, this.tree)

  /** Creates the directory of this tree, and deletes those of the oldest ones. */
  prepare() {
    mkdirSync(this.#directory, { recursive: true })
    const others = readdirSync(RESULTS)
      .filter((name) => name !== this.tree)
      .map((name) => join(RESULTS, name))
      .sort((a, b) => statSync(b).mtimeMs - statSync(a).mtimeMs)
    for (const path of others.slice(TREES_KEPT - 1)) rmSync(path, { recursive: true, force: true })
  }

  pathOf(name, extension) {
    return join(this.#directory, `${name.replace('/', '.')}.${extension}`)
  }

  /** The result of the step's last run, if any. */
  read(name) {
    const path = this.pathOf(name, 'json')
    return existsSync(path) ? readJson(path) : undefined
  }

  /** The paths that no longer are as in this tree. */
  changedFiles() {
    const now = hashTree()
    return now === this.tree ? [] : git(['diff-tree', '-r', '--name-only', this.tree, now]).split('\n')
  }

  write(result) {
    const path = this.pathOf(result.name, 'json')
    // A run that is killed must not leave half of a result.
    writeFileSync(`${path}.partial`, JSON.stringify(result))
    renameSync(`${path}.partial`, path)
  }

  /** A line for each step of `.ci/run all` that has not passed with all of its tests. */
  missing() {
    return stepsOf(['all']).flatMap(({ name }) => {
      const tests = this.read(name)?.tests
      if (tests === undefined) return `${name}: has not run`
      if (tests.failed > 0) return `${name}: failed`
      return tests.skipped > 0 ? `${name}: skipped tests` : []
    })
  }
}
