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
  #truncatedTo: Index | undefined
  #reset: LogState | undefined
  #isReadOnly = false
  #members: readonly [current: Index, committed: Index] = [-1, -1]
  /** The last reported match index of each learner; -1 if it is disconnected. */
  #learners: readonly Index[] = []

  constructor(core: RaftCore, events: ReplicaEvents) {
    this.#core = core
    this.#events = events
    this.#role = this.#roleNow()
    this.#commit = core.node.commit
    this.#stable = core.node.stable
  }

  truncated(index: Index): void {
    this.#truncatedTo = Math.min(index, this.#truncatedTo ?? index)
  }

  reset(state: LogState): void {
    this.#reset = state
  }

  /** Emits truncations and snapshots first, because the other events refer to the resulting log. */
  tell(): void {
    const { node } = this.#core
    if (this.#truncatedTo !== undefined) {
      const index = this.#truncatedTo
      this.#truncatedTo = undefined
      this.#events.truncated(index)
    }
    if (this.#reset !== undefined) {
      const state = this.#reset
      this.#reset = undefined
      this.#commit = Math.max(this.#commit, state.start.index)
      this.#events.reset(state)
    }
    this.#tellMembers()
    this.#tellLearners()
    const role = this.#roleNow()
    if (role.role !== this.#role.role || role.term !== this.#role.term || role.leader !== this.#role.leader) {
      this.#role = role
      this.#events.roleChanged(role)
    }
    if ((this.#core.leading?.isReadOnly ?? false) !== this.#isReadOnly) {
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
  }

  #tellMembers(): void {
    const { memberships, commit } = this.#core.node
    const committed = memberships.at(commit)
    const [current, before] = this.#members
    if (memberships.currentIndex === current && committed.index === before) return
    this.#members = [memberships.currentIndex, committed.index]
    this.#events.members?.(memberships.at(memberships.currentIndex), committed)
  }

  #tellLearners(): void {
    const { node, leading } = this.#core
    const { learners } = node.membership
    if (learners.length === 0 || leading === undefined) return
    const held = learners.map((id) => {
      const progress = leading.progress.get(id)
      return progress === undefined || progress.isLost ? -1 : progress.match
    })
    if (held.length === this.#learners.length && held.every((match, at) => match === this.#learners[at])) return
    this.#learners = held
    this.#events.learnersMoved?.()
  }

  #roleNow(): RoleState {
    const { role, term, leader } = this.#core
    return { role: role === 'preCandidate' ? 'follower' : role, term, leader }
  }
}
