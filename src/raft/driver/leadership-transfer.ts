/** Tracks one leadership transfer at a time and settles the caller's promise with its outcome. */
import type { Clock } from '../../lib/clock.ts'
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

interface PendingTransfer {
  readonly to: NodeId
  readonly deadlineMs: number
  readonly done: PromiseWithResolvers<void>
}

export class LeadershipTransfer {
  readonly #deps: LeadershipTransferDeps
  #pending: PendingTransfer | undefined

  constructor(deps: LeadershipTransferDeps) {
    this.#deps = deps
  }

  /** `leader` is undefined unless this node is a running leader. See `Replica.transferLeadership`. */
  start(leader: Leader | undefined, to: NodeId): Promise<void> {
    const rejection = this.#validate(leader, to)
    if (leader === undefined || rejection !== undefined) return Promise.reject(rejection)
    const { clock, config } = this.#deps
    const deadlineMs = clock.monotonicMs() + config.electionTimeoutMinMs + config.electionTimeoutMaxMs
    const done = Promise.withResolvers<void>()
    this.#pending = { to, deadlineMs, done }
    leader.transferTo(to)
    return done.promise
  }

  /** Settles the transfer if it has succeeded, failed or timed out. */
  poll(): void {
    if (this.#pending === undefined) return
    const { to, deadlineMs, done } = this.#pending
    const { leaderState, leader } = this.#deps.core
    if (leaderState === undefined && leader === to) done.resolve()
    else {
      const isInTime = leader === null && this.#deps.clock.monotonicMs() < deadlineMs
      if (leaderState === undefined ? isInTime : leaderState.transferTarget === to) return
      done.reject(raftErrors.create('RAFT_TRANSFER_FAILED', `leadership transfer to ${to} timed out`))
    }
    this.#pending = undefined
  }

  abort(error: Error): void {
    this.#pending?.done.reject(error)
    this.#pending = undefined
  }

  #validate(leader: Leader | undefined, to: NodeId): Error | undefined {
    if (leader === undefined) return raftErrors.create('RAFT_NOT_LEADER', 'this node is not the leader')
    if (this.#pending !== undefined || leader.transferTarget !== undefined) {
      return raftErrors.create('RAFT_TRANSFERRING', 'a leadership transfer is already in progress')
    }
    if (leader.canTransferTo(to)) return undefined
    return raftErrors.create(
      'RAFT_BAD_TARGET',
      `cannot transfer leadership to ${to}: it is not another fully synced voter, or the group cannot hold an election yet`,
    )
  }
}
