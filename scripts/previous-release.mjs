// Builds the previous release from the Git history into a cache. As a program, it prints the directory,
// or with the argument `older` that of the release before it.
import { execFileSync, spawnSync } from 'node:child_process'
import { join, resolve } from 'node:path'
import { fileURLToPath } from 'node:url'
import { cached } from './deploy-downloads.mjs'
import { main, root } from './steps.mjs'

/** The commit of 0.5.0. */
const RELEASE = 'ad0cba264b57a0c113502e3c3b42f4d4a51d4709'
/** The commit of 0.4.0. */
const OLDER_RELEASE = 'e92ca3e8ed7ae1d03253319a5139cb7ba4316ba4'

/** Returns the directory of a built checkout of `revision`. */
export function buildRevision(revision) {
  const git = ['rev-parse', '--verify', '--quiet', `${revision}^{commit}`]
  const commit = spawnSync('git', git, { cwd: root, encoding: 'utf8' }).stdout?.trim()
  if (!commit) {
    throw new Error(
      `the Git history of ${root} does not have ${revision}; use a full clone, or run "git fetch --unshallow"`,
    )
  }
  return cached(commit, (directory) => {
    execFileSync('git', ['archive', `--output=${directory}/source.tar`, commit], { cwd: root })
    execFileSync('tar', ['-xf', 'source.tar'], { cwd: directory })
    execFileSync(process.execPath, [join(directory, 'scripts/build.mjs')], { stdio: ['ignore', 2, 2] })
  })
}

/** The variable PREVIOUS_RELEASE_DIR names a checkout that is already built. */
export function buildPreviousRelease() {
  const directory = process.env.PREVIOUS_RELEASE_DIR
  return directory ? resolve(directory) : buildRevision(RELEASE)
}

if (process.argv[1] === fileURLToPath(import.meta.url)) {
  await main(() => {
    console.log(process.argv[2] === 'older' ? buildRevision(OLDER_RELEASE) : buildPreviousRelease())
    return 0
  })
}
