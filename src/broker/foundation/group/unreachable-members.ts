/**
 * Warns once per outage, on the leader, about an unreachable member. Clients notice nothing until the quorum is lost.
 */
import type { Log } from '../../../lib/log.ts'
import { majority } from '../../../raft/membership/quorum.ts'
import type { ReplicaStatus } from '../../../raft/core/status.ts'

/** A member without contact for this long fails a check. This spans many heartbeat intervals. */
const NO_CONTACT_MS = 1_000
/** The failed checks, one per second, after which a warning is logged. This is longer than a restart takes. */
const WARN_AFTER_CHECKS = 10

export class UnreachableMembers {
  readonly #log: Log
  /**
   * Consecutive failed checks by member. Counting checks rather than time avoids false alarms after a process pause.
   */
  #failedChecks: ReadonlyMap<string, number> = new Map()

  constructor({ log }: { readonly log: Log }) {
    this.#log = log
  }

  /** Called once per second. `progress` is empty on a follower. */
  check({ members, progress }: Pick<ReplicaStatus, 'members' | 'progress'>): void {
    const before = this.#failedChecks
    const unreachable = Object.entries(progress).filter(([, { lastContactMs }]) => lastContactMs >= NO_CONTACT_MS)
    this.#failedChecks = new Map(unreachable.map(([id]) => [id, (before.get(id) ?? 0) + 1]))
    for (const [member, checks] of before) {
      const isBack = checks >= WARN_AFTER_CHECKS && member in progress && !this.#failedChecks.has(member)
      if (isBack) this.#log.info({ member }, 'a member is reachable again')
    }
    for (const [member, checks] of this.#failedChecks) {
      if (checks === WARN_AFTER_CHECKS) this.#warn(member, members.voters)
    }
  }

  #warn(member: string, voters: readonly string[]): void {
    const reachable = voters.filter((id) => !this.#failedChecks.has(id)).length
    this.#log.warn(
      { member, voters, votersToSpare: Math.max(0, reachable - majority(voters.length)) },
      'a member has been unreachable for 10 seconds and the group is running without it; restart it or ' +
        'replace it (see raftmq member replace --help)',
    )
  }
}
