/** Tracks one leadership transfer at a time and settles the caller's promise with its outcome. */
import type { Clock } from '../../lib/clock.ts'
import { deferred, type Deferred } from '../../lib/deferred.ts'
import type { RaftConfig } from '../protocol/config.ts'
import type { RaftCore } from '../core/core.ts'
import { raftErrors } from '../protocol/errors.ts'
import type { Leader } from '../core/leader.ts'
import type { NodeId } from '../protocol/types.ts'

export interface LeadershipTransferDeps {
  readonly core: RaftCore
  readonly clock: Clock
  readonly config: RaftConfig
}

interface UnderWay {
  readonly to: NodeId
  readonly deadlineMs: number
  readonly done: Deferred<void>
}

export class LeadershipTransfer {
  readonly #deps: LeadershipTransferDeps
  #underWay: UnderWay | undefined

  constructor(deps: LeadershipTransferDeps) {
    this.#deps = deps
  }

  /** `leader` is undefined unless this node is a running leader. See `Replica.transferLeadership`. */
  begin(leader: Leader | undefined, to: NodeId): Promise<void> {
    const refusal = this.#refusal(leader, to)
    if (leader === undefined || refusal !== undefined) return Promise.reject(refusal)
    const { clock, config } = this.#deps
    const deadlineMs = clock.monotonicMs() + config.electionTimeoutMinMs + config.electionTimeoutMaxMs
    const done = deferred<void>()
    this.#underWay = { to, deadlineMs, done }
    leader.transferTo(to)
    return done.promise
  }

  /** Settles the transfer if it has succeeded, failed or timed out. */
  look(): void {
    if (this.#underWay === undefined) return
    const { to, deadlineMs, done } = this.#underWay
    const { leading, leader } = this.#deps.core
    if (leading === undefined && leader === to) done.resolve()
    else {
      const isInTime = leader === null && this.#deps.clock.monotonicMs() < deadlineMs
      if (leading === undefined ? isInTime : leading.transferTarget === to) return
      done.reject(raftErrors.create('RAFT_TRANSFER_FAILED', `leadership transfer to ${to} timed out`))
    }
    this.#underWay = undefined
  }

  abandon(error: Error): void {
    this.#underWay?.done.reject(error)
    this.#underWay = undefined
  }

  #refusal(leader: Leader | undefined, to: NodeId): Error | undefined {
    if (leader === undefined) return raftErrors.create('RAFT_NOT_LEADER', 'this node is not the leader')
    if (this.#underWay !== undefined || leader.transferTarget !== undefined) {
      return raftErrors.create('RAFT_TRANSFERRING', 'a leadership transfer is already in progress')
    }
    if (leader.canTransferTo(to)) return undefined
    return raftErrors.create(
      'RAFT_BAD_TARGET',
      `cannot transfer leadership to ${to}: it is not another fully synced voter, or the group cannot hold an election yet`,
    )
  }
}
