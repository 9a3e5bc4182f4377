/**
 * Replaces a leader whose links are so lossy or narrow that it commits almost nothing. The little that still arrives
 * prevents an election, and a transfer would queue behind the rest. If a majority sees this, and its members reach each
 * other promptly, they drop the leader's Raft messages for a moment. Raft tolerates that like any other partition.
 */
import type { Log } from '../../../lib/log.ts'
import type { ReplicaStatus } from '../../../raft/core/status.ts'
import { majority } from '../../../raft/membership/quorum.ts'
import type { Peers } from '../peers/peers.ts'
import type { FitnessReports } from './fitness-reports.ts'

export interface FaintLeaderDeps {
  readonly peers: Pick<Peers, 'ignoreRaftOf'>
  readonly log: Log
}

export class FaintLeader {
  /** Whether both service connections with the leader are slow. The other members learn it from this node's report. */
  isFaint = false
  readonly #deps: FaintLeaderDeps
  readonly #reports: FitnessReports
  readonly #limitMs: number
  #term = 0
  #termSinceMs = 0
  #ignoredUntilMs: number | undefined

  constructor(deps: FaintLeaderDeps, reports: FitnessReports, limitMs: number) {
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
    const wasFaint = this.isFaint && !isNewTerm
    this.isFaint = false
    // The load that starves a leader would starve its successor too.
    if (leader === null || leader === id || reports.freshOf(leader, Infinity)?.isStarved === true) return
    this.isFaint = reports.delayMs(leader) >= slowMs && (wasFaint || reports.quietMs(leader) >= slowMs)
    // Its appends go on arriving after it has stepped down. Early in a term, such a report may be the candidate's.
    const latest = reports.freshOf(leader, nowMs - this.#termSinceMs - this.#limitMs)
    const hasSteppedDown = latest?.term === term && !latest.hasLeader
    if (!hasSteppedDown && (!this.isFaint || reports.delayMs(leader) < 1.5 * slowMs)) return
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
