/**
 * Replaces a leader whose links are so lossy or narrow that it commits almost nothing. The few messages that still
 * arrive prevent an election, and a leadership transfer would queue behind the delayed ones. If a majority of the
 * voters finds the leader's links slow, and those voters reach each other promptly, they drop the leader's Raft
 * messages for a moment and elect another. Raft tolerates that like any other partition.
 */
import type { ReplicaStatus } from '../../../raft/core/status.ts'
import { majority } from '../../../raft/membership/quorum.ts'
import type { Base } from '../base/base.ts'
import type { FitnessReports } from './fitness-reports.ts'

export class SlowLeader {
  /** Whether both service connections with the leader are slow. The other members learn it from this node's report. */
  hasSlowLinks = false
  readonly #deps: Base
  readonly #reports: FitnessReports
  readonly #limitMs: number
  #term = 0
  #termSinceMs = 0
  #ignoredUntilMs: number | undefined

  constructor(deps: Base, reports: FitnessReports, limitMs: number) {
    this.#deps = deps
    this.#reports = reports
    this.#limitMs = limitMs
  }

  check({ id, term, leader, members }: ReplicaStatus, nowMs: number): void {
    const { peers, log } = this.#deps
    const reports = this.#reports
    const slowMs = this.#limitMs / 2
    const isNewTerm = term !== this.#term
    this.#term = term
    if (isNewTerm) this.#termSinceMs = nowMs
    if (this.#ignoredUntilMs !== undefined) {
      if (nowMs < this.#ignoredUntilMs && !isNewTerm) return
      this.#ignoredUntilMs = undefined
      peers.ignoreRaftOf(undefined)
    }
    const hadSlowLinks = this.hasSlowLinks && !isNewTerm
    this.hasSlowLinks = false
    // A leader that is slow for lack of CPU time is not replaced, because the same load would starve its successor.
    if (leader === null || leader === id || reports.freshOf(leader, Infinity)?.isStarved === true) return
    this.hasSlowLinks = reports.delayMs(leader) >= slowMs && (hadSlowLinks || reports.quietMs(leader) >= slowMs)
    // A leader's delayed appends go on arriving after it has stepped down, so its report is the only sign of that.
    // Ignore reports from the first `limitMs` of the term: the leader may have sent them as a candidate.
    const latest = reports.freshOf(leader, nowMs - this.#termSinceMs - this.#limitMs)
    const hasSteppedDown = latest?.term === term && !latest.hasLeader
    if (!hasSteppedDown && (!this.hasSlowLinks || reports.delayMs(leader) < 1.5 * slowMs)) return
    const agrees = (voter: string): boolean => {
      const report = reports.freshOf(voter)
      if (report?.term !== term || reports.delayMs(voter) >= slowMs / 2) return false
      return report.isLeaderFaint === true || !report.hasLeader
    }
    if (members.voters.filter((voter) => voter === id || agrees(voter)).length < majority(members.voters.length)) return
    log.warn({ leader }, 'the links of the leader are too slow for a majority; electing another one')
    this.#ignoredUntilMs = nowMs + this.#limitMs
    peers.ignoreRaftOf(leader)
  }
}
