import type { CommitTarget } from './commit-target.ts'

/** Observes each fsync: its start and its successful completion. */
export interface SyncWatch {
  began(): void
  ended(): void
}

/** Wraps `target` to report its fsyncs to `watch`. */
export function watchedTarget(target: CommitTarget, watch: SyncWatch): CommitTarget {
  const watched = async (work: Promise<void>): Promise<void> => {
    watch.began()
    await work
    watch.ended()
  }
  return {
    write: (buffers, offset) => target.write(buffers, offset),
    writeDurable: (buffers, offset) => watched(target.writeDurable(buffers, offset)),
    sync: () => watched(target.sync()),
    // A roll fsyncs both the full segment and the new one.
    roll: (start) => watched(target.roll(start)),
    truncate: (to) => target.truncate(to),
  }
}
