/** Emits `ReplicaEvents`: each change once, in a fixed order, and never re-entrantly. */
import type { RaftCore } from '../core/core.ts'
import type { LogState, ReplicaEvents, RoleState } from '../protocol/ports.ts'
import type { Index } from '../protocol/types.ts'

export class EventDispatcher {
  readonly #core: RaftCore
  readonly #events: ReplicaEvents
  #role: RoleState
  #commit: Index
  #stable: Index
  #held: Index = 0
  #truncatedTo: Index | undefined
  #installedSnapshot: LogState | undefined
  #isReadOnly = false
  #membershipIndexes: readonly [current: Index, committed: Index] = [-1, -1]
  /** The last reported match index of each learner; -1 if it is disconnected. */
  #learnerMatches: readonly Index[] = []

  constructor(core: RaftCore, events: ReplicaEvents) {
    this.#core = core
    this.#events = events
    this.#role = this.#currentRole()
    this.#commit = core.node.commit
    this.#stable = core.node.stable
  }

  truncated(index: Index): void {
    this.#truncatedTo = Math.min(index, this.#truncatedTo ?? index)
  }

  snapshotInstalled(state: LogState): void {
    this.#installedSnapshot = state
  }

  /** Emits truncations and snapshots first, because the other events refer to the resulting log. */
  dispatch(): void {
    const { node } = this.#core
    if (this.#truncatedTo !== undefined) {
      const index = this.#truncatedTo
      this.#truncatedTo = undefined
      this.#events.truncated(index)
    }
    if (this.#installedSnapshot !== undefined) {
      const state = this.#installedSnapshot
      this.#installedSnapshot = undefined
      this.#commit = Math.max(this.#commit, state.start.index)
      this.#events.snapshotInstalled(state)
    }
    this.#dispatchMembership()
    this.#dispatchLearnerProgress()
    const role = this.#currentRole()
    if (role.role !== this.#role.role || role.term !== this.#role.term || role.leader !== this.#role.leader) {
      this.#role = role
      this.#events.roleChanged(role)
    }
    if ((this.#core.leaderState?.isReadOnly ?? false) !== this.#isReadOnly) {
      this.#isReadOnly = !this.#isReadOnly
      this.#events.readOnly?.(this.#isReadOnly)
    }
    if (node.stable !== this.#stable) {
      this.#stable = node.stable
      this.#events.stable?.(node.stable)
    }
    if (node.commit > this.#commit) {
      this.#commit = node.commit
      this.#events.committed(node.commit)
    }
    const held = this.#core.leaderState?.heldIndex ?? 0
    if (held !== this.#held) {
      this.#held = held
      if (held > node.commit) this.#events.held?.(held)
    }
  }

  #dispatchMembership(): void {
    const { memberships, commit } = this.#core.node
    const committed = memberships.at(commit)
    const [current, lastCommitted] = this.#membershipIndexes
    if (memberships.currentIndex === current && committed.index === lastCommitted) return
    this.#membershipIndexes = [memberships.currentIndex, committed.index]
    this.#events.members?.(memberships.at(memberships.currentIndex), committed)
  }

  #dispatchLearnerProgress(): void {
    const { node, leaderState } = this.#core
    const { learners } = node.membership
    if (learners.length === 0 || leaderState === undefined) return
    const matches = learners.map((id) => {
      const progress = leaderState.progress.get(id)
      return progress === undefined || progress.isDisconnected ? -1 : progress.match
    })
    if (
      matches.length === this.#learnerMatches.length &&
      matches.every((match, position) => match === this.#learnerMatches[position])
    ) {
      return
    }
    this.#learnerMatches = matches
    this.#events.learnerProgress?.()
  }

  #currentRole(): RoleState {
    const { role, term, leader } = this.#core
    return { role: role === 'preCandidate' ? 'follower' : role, term, leader }
  }
}
