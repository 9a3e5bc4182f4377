/** The machine and commit on which a result was measured. */
import { execFileSync } from 'node:child_process'
import { machineFacts } from '../src/tools/compare/machine-facts.ts'
import type { MachineFacts } from '../src/tools/report/machine.ts'

export interface Environment extends MachineFacts {
  /** Short commit hash, followed by `+` if there are uncommitted changes. */
  readonly commit: string
}

/** `dir` is the directory that the scenarios write to. */
export function environmentOf(root: string, dir: string): Environment {
  return { commit: commitOf(root), ...machineFacts(dir) }
}

function commitOf(root: string): string {
  const git = (...args: string[]): string =>
    execFileSync('git', args, { cwd: root, encoding: 'utf8', stdio: ['ignore', 'pipe', 'ignore'] }).trim()
  try {
    const changed = git('status', '--porcelain', '--untracked-files=no', '--', 'src', 'package-lock.json')
    return `${git('rev-parse', '--short=10', 'HEAD')}${changed === '' ? '' : '+'}`
  } catch {
    return 'unknown'
  }
}
