/**
 * Warns of members that hold less of the log than they said before: an old copy of a disk was put back, or the disk loses
 * what it has synced. The vote of such a member may elect a leader that lacks acknowledged messages, and nobody would
 * notice. Its leader warns once for each time.
 */
import type { Log } from '../../lib/log.ts'
import type { ReplicaStatus } from '../../raft/core/status.ts'

export class LogRegressionDetector {
  readonly #log: Log
  #term = 0
  /** What each held when it was looked at last. */
  #held: ReadonlyMap<string, number> = new Map()

  constructor({ log }: { readonly log: Log }) {
    this.#log = log
  }

  /** Once a second. In one term nobody cuts off what its leader was told of. Who does not lead has nobody's `progress`. */
  look({ term, progress }: Pick<ReplicaStatus, 'term' | 'progress'>): void {
    const before = term === this.#term ? this.#held : new Map<string, number>()
    this.#term = term
    this.#held = new Map(
      Object.entries(progress).map(([member, { match, filled }]) => {
        // A disk that is empty, or that is known to be in doubt, has no vote that counts.
        if (!filled) return [member, 0]
        const held = before.get(member) ?? 0
        if (match === 0 || match >= held) return [member, Math.max(match, held)]
        this.#log.warn(
          { member, held, holds: match },
          'a member holds less than it did: an old copy of its disk was put back, or the disk loses what it was told to keep. Until it has ' +
            'all of it again, the loss of another member may cost acknowledged messages',
        )
        return [member, match]
      }),
    )
  }
}
