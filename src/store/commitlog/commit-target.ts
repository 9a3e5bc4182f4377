import type { LogPosition } from '../common/log-position.ts'

/** The files that the group commit writes to. Operations are idempotent, because they are retried on a full disk. */
export interface CommitTarget {
  /**
   * Writes the buffers consecutively at `offset` in the active segment. Returns undefined if it completed
   * synchronously.
   */
  write(buffers: readonly Buffer[], offset: number): Promise<void> | undefined
  /** Like `write`, but these bytes are durable on resolution. Earlier writes need not be. */
  writeDurable(buffers: readonly Buffer[], offset: number): Promise<void>
  /** Makes all earlier writes durable. May run concurrently with `write`. */
  sync(): Promise<void>
  /** Fsyncs the active segment and durably creates the next one at `start`. */
  roll(start: LogPosition): Promise<void>
  /** Durably truncates the log to `to`, deleting later segments if necessary. */
  truncate(to: LogPosition): Promise<void>
}
