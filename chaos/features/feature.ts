/** A workload beside the plain one, with promises of its own. A scenario has some of them. */
import type { Random } from '../../src/lib/prng.ts'
import type { Sends } from './sends.ts'

export interface FeatureDeps {
  readonly namesrv: string
  /** The group whose nodes are asked. */
  readonly brokerName: string
  readonly random: Random
  /** A line in the history: what was sent, told, delivered. */
  readonly tell: (text: string) => void
  /** Runs a check and records its `Violation`, if any, without interrupting the workload. */
  readonly guard: (check: () => void) => void
}

export interface Feature {
  /** What it sends to; it is there before the feature starts. */
  readonly topic: string
  /** Started and stopped by who runs the feature. */
  readonly sends: Sends
  /** Resolves when its producer and its consumers run. */
  start(): Promise<void>
  /** Whether consumers are to get the message; all are, where nothing is said. */
  isWanted?(id: string): boolean
  /** Checks the complete history at the end of the run. Throws a `Violation`. */
  check?(): void
  close(): Promise<void>
}
