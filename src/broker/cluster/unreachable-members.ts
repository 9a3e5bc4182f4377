/**
 * Warns once per outage, on the leader, about an unreachable member. Clients notice nothing until the quorum is lost.
 */
import type { Log } from '../../lib/log.ts'
import { majority } from '../../raft/membership/quorum.ts'
import type { ReplicaStatus } from '../../raft/core/status.ts'

/** Spans many heartbeat intervals. */
const SILENT_MS = 1_000
/** Longer than a restart takes. */
const LOOKS = 10

export class UnreachableMembers {
  readonly #log: Log
  /**
   * Consecutive failed checks by member. Counting checks rather than time avoids false alarms after a process pause.
   */
  #looks: ReadonlyMap<string, number> = new Map()

  constructor({ log }: { readonly log: Log }) {
    this.#log = log
  }

  /** Called once per second. `progress` is empty on a follower. */
  look({ members, progress }: Pick<ReplicaStatus, 'members' | 'progress'>): void {
    const before = this.#looks
    const silent = Object.entries(progress).filter(([, { lastContactMs }]) => lastContactMs >= SILENT_MS)
    this.#looks = new Map(silent.map(([id]) => [id, (before.get(id) ?? 0) + 1]))
    for (const [member, looks] of before) {
      const isBack = looks >= LOOKS && member in progress && !this.#looks.has(member)
      if (isBack) this.#log.info({ member }, 'a member is reachable again')
    }
    for (const [member, looks] of this.#looks) if (looks === LOOKS) this.#tell(member, members.voters)
  }

  #tell(member: string, voters: readonly string[]): void {
    const heard = voters.filter((id) => !this.#looks.has(id)).length
    this.#log.warn(
      { member, voters, votersToSpare: Math.max(0, heard - majority(voters.length)) },
      'a member has been unreachable for 10 seconds and the group is running without it; restart it or ' +
        'replace it (raftmq member replace)',
    )
  }
}
