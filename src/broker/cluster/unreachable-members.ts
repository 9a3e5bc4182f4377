/**
 * A group goes on without some of its members, and no client notices before one more is away: its leader says who it is, once for
 * each time.
 */
import type { Log } from '../../lib/log.ts'
import { majority } from '../../raft/membership/quorum.ts'
import type { ReplicaStatus } from '../../raft/core/status.ts'

/** Heartbeats are answered many times a second. */
const SILENT_MS = 1_000
/** A restart takes less. */
const LOOKS = 10

export class UnreachableMembers {
  readonly #log: Log
  /** For how many looks in a row each was silent. By looks and not by time: a process that stood still has missed nobody. */
  #looks: ReadonlyMap<string, number> = new Map()

  constructor({ log }: { readonly log: Log }) {
    this.#log = log
  }

  /** Once a second. Who does not lead has nobody's `progress`. */
  look({ members, progress }: Pick<ReplicaStatus, 'members' | 'progress'>): void {
    const before = this.#looks
    const silent = Object.entries(progress).filter(([, { lastContactMs }]) => lastContactMs >= SILENT_MS)
    this.#looks = new Map(silent.map(([id]) => [id, (before.get(id) ?? 0) + 1]))
    for (const [member, looks] of before) {
      const isBack = looks >= LOOKS && member in progress && !this.#looks.has(member)
      if (isBack) this.#log.info({ member }, 'a member of this group is back')
    }
    for (const [member, looks] of this.#looks) if (looks === LOOKS) this.#tell(member, members.voters)
  }

  #tell(member: string, voters: readonly string[]): void {
    const heard = voters.filter((id) => !this.#looks.has(id)).length
    this.#log.warn(
      { member, voters, votersToSpare: Math.max(0, heard - majority(voters.length)) },
      'a member of this group is away for ten seconds, and the group goes on without it: start it again, or put another in its ' +
        'place (raftmq member replace)',
    )
  }
}
