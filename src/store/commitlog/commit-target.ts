import { traced } from '../common/activities.ts'
import type { LogPosition } from '../common/log-position.ts'
import type { Flush } from '../journal/journal.ts'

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
  /** A call that takes a thread as a flush does, but does not wait for the disk. */
  probe(): Promise<unknown>
  /** Whether `writeOverlapping` takes this many bytes now. Asking makes the target get ready for it. */
  canOverlap(bytes: number): boolean
  /** Like `write`, and starts a flush of these bytes. Those from `durableOffset` on must be in such flushes already. */
  writeOverlapping(buffers: readonly Buffer[], offset: number, durableOffset: number): Promise<Flush>
  /** Fsyncs the active segment and durably creates the next one at `start`. */
  roll(start: LogPosition): Promise<void>
  /** Durably truncates the log to `to`, deleting later segments if necessary. */
  truncate(to: LogPosition): Promise<void>
}

/** Observes each fsync: its start and its successful completion. */
export interface SyncObserver {
  /** `isOverlapping` if another one is in flight. */
  began(isOverlapping: boolean): void
  ended(): void
}

/** Wraps `target` to report its fsyncs to `observer` and to the tracing channel. */
export function observedTarget(target: CommitTarget, observer: SyncObserver): CommitTarget {
  let inFlight = 0
  const observed = async (activity: 'logWrite' | 'rollover', start: () => Promise<void>): Promise<void> => {
    const work = traced(activity, start)
    observer.began(inFlight++ > 0)
    try {
      await work
    } finally {
      inFlight--
    }
    observer.ended()
  }
  return {
    write: (buffers, offset) => target.write(buffers, offset),
    writeDurable: (buffers, offset) => observed('logWrite', () => target.writeDurable(buffers, offset)),
    probe: () => target.probe(),
    canOverlap: (bytes) => target.canOverlap(bytes),
    async writeOverlapping(buffers, offset, durableOffset) {
      const writing = target.writeOverlapping(buffers, offset, durableOffset)
      // The write can hang too. One that fails is retried as another flush, so it must end this one.
      const durable = observed('logWrite', () =>
        writing.then(
          (flush) => flush.durable,
          () => undefined,
        ),
      )
      await writing
      return { durable }
    },
    sync: () => observed('logWrite', () => target.sync()),
    // A roll fsyncs both the full segment and the new one.
    roll: (start) => observed('rollover', () => target.roll(start)),
    truncate: (to) => target.truncate(to),
  }
}
