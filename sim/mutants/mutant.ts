/**
 * A mutant is a deliberate bug that verifies the checkers. It replaces text that must occur exactly once in both the
 * source file and its compiled output, so production code needs no hooks.
 */
import type { RunSettings } from '../chunk.ts'
import type { Scope } from '../scopes.ts'

export interface Edit {
  /** Path relative to `src`, without the extension. */
  readonly file: string
  readonly find: string
  readonly replace: string
}

export interface Mutant extends Edit {
  readonly name: string
  /** The seed that last detected the mutant. Keep it on the line after `name`, where `--write-seeds` updates it. */
  readonly seed: number
  /** A second edit, if the first alone causes no failure. */
  readonly and?: Edit
  /** The scope that must detect the mutant. */
  readonly scope: Scope
  /** Fixes the modes for a bug that appears only in a rare combination. Default: drawn from the seed. */
  readonly modes?: Required<Pick<RunSettings, 'flush' | 'replication'>>
  /** A script in `test/raft/scripts` that also detects the mutant, without the extension. */
  readonly script?: string
  /** The real bug or the specification that the mutant is based on. */
  readonly reference: string
}
