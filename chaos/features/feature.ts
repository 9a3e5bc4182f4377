/** A feature workload runs alongside the plain traffic and checks its own invariants. */
import type { Random } from '../../src/lib/prng.ts'
import type { Sends } from './sends.ts'

export interface FeatureDeps {
  readonly namesrv: string
  /** The broker group under test. */
  readonly brokerName: string
  /** By node; empty unless a feature sets `gateway`. */
  readonly gatewayPorts: readonly number[]
  readonly random: Random
  /** Appends a note to the history. */
  readonly note: (text: string) => void
  /** Runs a check and records its `Violation`, if any, without interrupting the workload. */
  readonly guard: (check: () => void) => void
}

export interface Feature {
  /** The topic, which is created before the feature starts. */
  readonly topic: string
  /** Default: 2. */
  readonly queues?: number
  /** Whether a message may be stored more than once. */
  readonly allowsDuplicates?: boolean
  /** The send loop. The runner starts and stops it. */
  readonly sends: Sends
  /** Resolves when the producer and consumers are running. */
  start(): Promise<void>
  /** Whether the message should be delivered. Defaults to true. */
  isExpected?(id: string): boolean
  /** Checks the complete history at the end of the run. Throws a `Violation`. */
  check?(): void
  close(): Promise<void>
}
