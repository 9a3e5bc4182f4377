/**
 * A mutant is a deliberate bug that verifies the checkers. It replaces text that must occur exactly once in the
 * source file, so production code needs no hooks.
 */
import type { RunSettings } from '../chunk.ts'
import type { Scope } from '../scopes.ts'

export interface Edit {
  /** Path relative to `src`, without the extension. */
  readonly file: string
  readonly find: string
  readonly replace: string
}

interface Bug extends Edit {
  readonly name: string
  /** A second edit, if the first alone causes no failure. */
  readonly and?: Edit
  /** The real bug or the specification that the mutant is based on. */
  readonly reference: string
}

export interface SimulatedMutant extends Bug {
  /** The seed that last detected the mutant. Keep it on the line after `name`, where `--write-seeds` updates it. */
  readonly seed: number
  /** The scope that must detect the mutant. */
  readonly scope: Scope
  /** Fixes the modes for a bug that appears only in a rare combination. Default: drawn from the seed. */
  readonly modes?: Required<Pick<RunSettings, 'flush' | 'replication'>>
  /** A script in `test/raft/scripts` that also detects the mutant, without the extension. */
  readonly script?: string
}

export interface NamedTest {
  /** Path relative to the repository. The test must run the mutated code in its own process. */
  readonly file: string
  /** Part of the full title. If several tests match, one of them must fail. */
  readonly title: string
  /** Part of the first line of the error with which it must fail. */
  readonly failure: string
}

/** For code that the seeds do not run, or a situation that they seldom reach. */
export interface TestedMutant extends Bug {
  readonly scope: 'test'
  readonly test: NamedTest
}

export type Mutant = SimulatedMutant | TestedMutant
