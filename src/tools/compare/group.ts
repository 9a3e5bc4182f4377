/**
 * What the comparison needs for its own load, besides a tested group. `compared-groups.ts` provides it with processes,
 * and `running-group.ts` with a deployment.
 */
import { defineErrors } from '../../lib/errors.ts'
import type { TestedGroup } from '../tested-group/tested-group.ts'
import type { Setup } from './setups.ts'

export const comparedGroupErrors = defineErrors({
  COMPARE_REFUSED: {
    doc: 'The running group cannot be compared: it is too small for a failover, or a disk is nearly full.',
    retriable: false,
  },
  COMPARE_MODE_ENDED: {
    doc: 'The running group returned to its own mode during a measurement, for example because of another producer.',
    retriable: false,
  },
  COMPARE_RATE: {
    doc: 'The comparison is inconclusive, because one of the modes does not sustain the rate.',
    retriable: false,
  },
  COMPARE_ELECTION: {
    doc: 'An unplanned election spoiled a measurement.',
    retriable: true,
  },
})

/** How long a step that has failed waits for its sends in flight, which could otherwise recreate its topic. */
export const ABANDON_SENDS_MS = 3_000

/** The consumer group that reads a topic back after the faults. */
export const readerGroup = (topic: string): string => `${topic}-reader`

export interface LoadedGroup extends TestedGroup {
  /** Exists and is empty. The group of its live consumers has the same name. */
  readonly topic: string
  /** Aborts when the comparison does, and when the group leaves the mode of the step. */
  readonly signal: AbortSignal
}

export interface Group extends LoadedGroup {
  /** Total bytes written by all nodes since they started. */
  bytesWritten(): Promise<{ readonly bytes: number; readonly from: 'system' | 'logs' }>
  /** Resolves when the group is in the mode of `setup`. Rejects as `confirmMode` does. */
  switchTo(setup: Setup): Promise<void>
  /** Called after the measurement. Rejects if the group was not in the mode of the step throughout. */
  confirmMode?(): Promise<void>
}

export interface Groups {
  /** Resolves when the group is ready for a step, which `signal` aborts. */
  start(setup: Setup, signal: AbortSignal): Promise<Group>
}
