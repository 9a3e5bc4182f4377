/** The limits of what is derived from the log. */

export interface DerivedOptions {
  /** Size of one page file. */
  readonly pageFileBytes: number
  /** Pages kept in memory for reading. */
  readonly cacheBytes: number
  /** Open files of pages, and of key blocks. */
  readonly maxOpenFiles: number
  /** A checkpoint is due when so many bytes of log were applied since the last: what a start has to apply again. */
  readonly checkpointBytes: number
  /** A checkpoint is due when anything was applied and the last is so long ago. */
  readonly checkpointPeriodMs: number
  /** A checkpoint is due when so many bytes of units and keys are in memory alone. */
  readonly dirtyBytes: number
  /** Bytes of the newest units that stay in memory; with more of them, a checkpoint writes all into pages. */
  readonly tailBytes: number
  /** A queue is young while the log went on by at most so much since its first message, or that is so long ago. */
  readonly youngBytes: number
  readonly youngMs: number
}

export const DERIVED_DEFAULTS: DerivedOptions = {
  pageFileBytes: 64 * 1024 * 1024,
  cacheBytes: 8 * 1024 * 1024,
  maxOpenFiles: 32,
  checkpointBytes: 128 * 1024 * 1024,
  checkpointPeriodMs: 10_000,
  dirtyBytes: 16 * 1024 * 1024,
  tailBytes: 24 * 1024 * 1024,
  // What brokers of a few gigabytes of memory keep of the log in their page cache.
  youngBytes: 1024 * 1024 * 1024,
  // Stock consumers hear of a new queue up to 30 s after a producer, and share it out up to 20 s later.
  youngMs: 120_000,
}
