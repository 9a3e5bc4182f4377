/** The broker group interface that the comparison drives. `compared-groups.ts` implements it with processes, and `running-group.ts` with a deployment. */
import { defineErrors } from '../../lib/errors.ts'
import type { ClusterAccess } from '../load/topic-follower.ts'
import type { StepKind } from './plan.ts'
import type { ReportedLoss } from './results.ts'
import type { Fault, Setup } from './setups.ts'

export const comparedGroupErrors = defineErrors({
  COMPARE_REFUSED: {
    doc: 'The running group cannot be compared: its feature level is too low, it is too small for a failover, or a disk is nearly full.',
    retriable: false,
  },
  COMPARE_MODE_ENDED: {
    doc: 'The running group has returned to its own mode during a measurement, for example because another producer has appeared.',
    retriable: false,
  },
  COMPARE_ELECTION: {
    doc: 'An unplanned election has spoiled a measurement of the running group. The step is attempted three times.',
    retriable: true,
  },
})

/** How long a step that has failed waits for its sends in flight, which could otherwise recreate its topic. */
export const ABANDON_SENDS_MS = 3_000

export interface FaultTargets {
  /** Resolves when the processes have exited. */
  kill(): Promise<void>
  /** Restarts the processes. */
  restart(): void | Promise<void>
}

export interface Group {
  readonly access: ClusterAccess
  /** Exists and is empty. The consumer group that reads it has the same name. */
  readonly topic: string
  /** Aborts when the comparison does, and when the group leaves the mode of the step. */
  readonly signal: AbortSignal
  /** Total bytes written by all nodes since they started. */
  bytesWritten(): Promise<{ readonly bytes: number; readonly from: 'system' | 'logs' }>
  /** The nodes that a fault affects: the leader, or all nodes. For `lag`, resolves once the followers lag. */
  faultTargets(fault: Fault): Promise<FaultTargets>
  /** Resolves when all nodes are up and the group has a leader. */
  waitUntilReady(): Promise<void>
  /** The losses that the leader reports for past elections. */
  losses(): Promise<readonly ReportedLoss[]>
  /** Called after the measurement. Rejects if the group was not in the mode of the step throughout. */
  confirmMode?(): Promise<void>
  /** Removes what the step has created. */
  close(): Promise<void>
}

export interface Groups {
  /**
   * Resolves when the group is ready for a step of this kind. For `power`, the nodes buffer unsynced writes in memory,
   * so that killing them simulates a power loss.
   */
  start(setup: Setup, kind: StepKind): Promise<Group>
}
