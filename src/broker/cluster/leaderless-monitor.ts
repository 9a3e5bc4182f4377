/**
 * Warns when the group has no leader: it answers no client then, and yet its nodes look as if they were well. What is
 * missing is said once, for each time that it lasts. While somebody leads, the members are watched that are away
 * (`UnreachableMembers`), or hold less than they did (`LogRegressionDetector`).
 */
import type { Clock, Timer } from '../../lib/clock.ts'
import type { Log } from '../../lib/log.ts'
import type { ReplicaStatus } from '../../raft/core/status.ts'
import { UnreachableMembers } from './unreachable-members.ts'
import { LogRegressionDetector } from './log-regression-detector.ts'

export interface LeaderlessMonitorDeps {
  readonly replica: { status(): Pick<ReplicaStatus, 'id' | 'term' | 'leader' | 'members' | 'progress'> }
  readonly peers: { isConnected(peer: string): boolean }
  readonly clock: Clock
  readonly log: Log
}

const PERIOD_MS = 1_000
/** An election takes less, on a machine that has too much to do as well. */
const LOOKS = 10

export class LeaderlessMonitor {
  readonly #deps: LeaderlessMonitorDeps
  readonly #timer: Timer
  readonly #away: UnreachableMembers
  readonly #forgetful: LogRegressionDetector
  /** In a row without a leader. By looks and not by time: a process that stood still has missed nobody. */
  #looks = 0

  constructor(deps: LeaderlessMonitorDeps) {
    this.#deps = deps
    this.#away = new UnreachableMembers(deps)
    this.#forgetful = new LogRegressionDetector(deps)
    this.#timer = deps.clock.every(PERIOD_MS, () => this.#look())
  }

  close(): void {
    this.#timer.cancel()
  }

  #look(): void {
    const { replica, peers, log } = this.#deps
    const status = replica.status()
    const { id, leader, members } = status
    this.#away.look(status)
    this.#forgetful.look(status)
    this.#looks = leader === null ? this.#looks + 1 : 0
    if (this.#looks !== LOOKS) return
    const { voters } = members
    const away = voters.filter((voter) => voter !== id && !peers.isConnected(voter))
    log.warn(
      { voters, away },
      'this node has found no leader for ten seconds: a majority of the voters has to be there, without those whose disk is ' +
        'empty or whose log is in doubt; a new node has to be added first (raftmq member add)',
    )
  }
}
