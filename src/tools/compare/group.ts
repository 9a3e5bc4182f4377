/** The broker group interface that the comparison drives. `compared-groups.ts` implements it with processes. */
import type { StepKind } from './plan.ts'
import type { ReportedLoss } from './results.ts'
import type { Fault, Setup } from './setups.ts'

export interface FaultTargets {
  /** Resolves when the processes have exited. */
  kill(): Promise<void>
  /** Restarts the processes. */
  restart(): void
}

export interface Group {
  readonly namesrv: string
  /** Total bytes written by all nodes since they started. */
  bytesWritten(): Promise<{ readonly bytes: number; readonly from: 'system' | 'logs' }>
  /** The nodes that a fault affects: the leader, or all nodes. For `lag`, resolves once the followers lag. */
  faultTargets(fault: Fault): Promise<FaultTargets>
  /** Resolves when all nodes are up and the group has a leader. */
  waitUntilReady(): Promise<void>
  /** The losses that the leader reports for past elections. */
  losses(): Promise<readonly ReportedLoss[]>
  /** Stops the processes and deletes their data directory. */
  close(): Promise<void>
}

export interface Groups {
  /**
   * Resolves when the group is ready for a step of this kind. For `power`, the nodes buffer unsynced writes in memory,
   * so that killing them simulates a power loss.
   */
  start(setup: Setup, kind: StepKind): Promise<Group>
}
