/**
 * Warns when a member's log becomes shorter than it previously acknowledged, which means that an old backup was
 * restored or the disk loses fsynced data. Such a member's vote could silently elect a leader that lacks acknowledged
 * messages. The leader warns once per occurrence.
 */
import type { Log } from '../../../lib/log.ts'
import type { ReplicaStatus } from '../../../raft/core/status.ts'

export class LogRegressionDetector {
  readonly #log: Log
  #term = 0
  /** Each member's match index at the last check. */
  #matchIndexes: ReadonlyMap<string, number> = new Map()

  constructor({ log }: { readonly log: Log }) {
    this.#log = log
  }

  /** Called once per second. A match index never decreases within a term. `progress` is empty on a follower. */
  check({ term, progress }: Pick<ReplicaStatus, 'term' | 'progress'>): void {
    const before = term === this.#term ? this.#matchIndexes : new Map<string, number>()
    this.#term = term
    this.#matchIndexes = new Map(
      Object.entries(progress).map(([member, { match, isSynced }]) => {
        // The vote of a member that has not completed its initial sync does not count, so it is harmless.
        if (!isSynced) return [member, 0]
        const held = before.get(member) ?? 0
        if (match === 0 || match >= held) return [member, Math.max(match, held)]
        this.#log.warn(
          { member, previousMatchIndex: held, matchIndex: match },
          'a member lost log entries that it had acknowledged: an old backup was restored, or its disk loses fsynced data. Until it ' +
            'catches up, losing another member may lose acknowledged messages',
        )
        return [member, match]
      }),
    )
  }
}
