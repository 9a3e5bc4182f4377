/**
 * Tracks the progress of all members and computes quorum values. The leader is included: its stable entries count like
 * any follower's (thesis §10.2.1).
 */
import { membersOf } from '../membership/memberships.ts'
import type { NodeState } from '../state/node-state.ts'
import { Progress } from './progress.ts'
import { hasQuorum, quorumValue } from '../membership/quorum.ts'
import type { Index, NodeId } from '../protocol/types.ts'

export class ProgressTracker {
  readonly #node: NodeState
  readonly #progress = new Map<NodeId, Progress>()
  #session = 0

  constructor(node: NodeState) {
    this.#node = node
    this.syncMembers()
  }

  get all(): ReadonlyMap<NodeId, Progress> {
    return this.#progress
  }

  get(id: NodeId): Progress | undefined {
    return this.#progress.get(id)
  }

  /** Adds progress for new members and drops that of removed ones. */
  syncMembers(): void {
    const { id, membership, log, nowMs, config } = this.#node
    const members = membersOf(membership)
    for (const trackedId of this.#progress.keys()) if (!members.includes(trackedId)) this.#progress.delete(trackedId)
    for (const member of new Set([...members, id])) {
      if (this.#progress.has(member)) continue
      const next = log.lastIndex + 1
      this.#progress.set(member, new Progress({ id: member, next, session: ++this.#session, nowMs, window: config }))
    }
  }

  /** Starts a new session for a follower that restarted. */
  restart(progress: Progress): void {
    progress.restart(++this.#session)
  }

  stalled(gapMs: number): void {
    for (const progress of this.#progress.values()) progress.lastContactMs += gapMs
  }

  /** Whether the node has replied since `sinceMs` and counts toward a quorum. */
  isActive(id: NodeId, sinceMs: number): boolean {
    if (id === this.#node.id) return true
    const progress = this.#progress.get(id)
    if (progress === undefined || progress.lastContactMs <= sinceMs) return false
    return progress.syncIncarnation === 0 || progress.countsFromIndex > 0
  }

  /** Whether the node is active and still connected. */
  isUp(id: NodeId, sinceMs: number): boolean {
    return id === this.#node.id || (this.isActive(id, sinceMs) && this.#progress.get(id)?.isDisconnected === false)
  }

  /** CheckQuorum (thesis §6.2). */
  isQuorumActive(sinceMs: number): boolean {
    return hasQuorum(this.#node.membership, (id) => this.isActive(id, sinceMs))
  }

  /** Whether the recently active, fully synced and trusted voters could elect another leader. */
  get canElect(): boolean {
    const { id, membership, isSynced, untrustedFields } = this.#node
    const sinceMs = this.#activeSinceMs
    return hasQuorum(membership, (voter) => {
      if (voter === id) return isSynced && untrustedFields.untrustedIncarnation === undefined
      const progress = this.#progress.get(voter)
      return progress?.syncIncarnation === 0 && progress.match > 0 && progress.lastContactMs > sinceMs
    })
  }

  isCaughtUp(id: NodeId): boolean {
    const { log, config } = this.#node
    const match = this.#progress.get(id)?.match ?? 0
    return match > 0 && log.lastIndex - match <= config.promotionLagEntries
  }

  /** The recently active voter that can take over fastest. Healthy voters are preferred, then those with free space. */
  get successor(): Progress | undefined {
    const { membership, id } = this.#node
    const sinceMs = this.#activeSinceMs
    const others = membership.voters.filter((voter) => voter !== id && this.isActive(voter, sinceMs))
    const synced = others
      .flatMap((voter) => this.#progress.get(voter) ?? [])
      .filter(({ syncIncarnation }) => syncIncarnation === 0)
    const withSpace = synced.filter(({ isDiskFull }) => !isDiskFull)
    return mostAdvanced(synced.filter(({ isHealthy }) => isHealthy)) ?? mostAdvanced(withSpace) ?? mostAdvanced(synced)
  }

  /** Whether full disks prevent the active voters from storing an entry on a quorum. */
  get isQuorumFull(): boolean {
    const { id, membership, health } = this.#node
    let isAnyFull = health.diskFull
    for (const progress of this.#progress.values()) isAnyFull ||= progress.isDiskFull
    if (!isAnyFull) return false
    const hasSpace = (voter: NodeId): boolean =>
      voter === id ? !health.diskFull : this.#progress.get(voter)?.isDiskFull === false
    return !hasQuorum(membership, (voter) => hasSpace(voter) && this.isActive(voter, this.#activeSinceMs))
  }

  /** Nodes without contact since this time are considered unreachable. */
  get #activeSinceMs(): number {
    return this.#node.nowMs - this.#node.config.electionTimeoutMinMs
  }

  /** The highest index that is stable on a quorum. */
  get quorumMatch(): Index {
    return quorumValue(this.#node.membership, (id) => this.#progress.get(id)?.countedMatch ?? 0)
  }

  /** The highest index that is fsynced on a quorum. */
  get quorumDurable(): Index {
    return quorumValue(this.#node.membership, (id) => this.#progress.get(id)?.countedDurable ?? 0)
  }

  /** The latest ReadIndex round confirmed by a quorum. The leader always counts as confirmed. */
  get quorumRound(): number {
    const { membership, id } = this.#node
    return quorumValue(membership, (voter) => {
      if (voter === id) return Infinity
      const progress = this.#progress.get(voter)
      return progress === undefined || progress.syncIncarnation !== 0 ? 0 : progress.round
    })
  }
}

/** The follower with the highest non-zero match index. */
function mostAdvanced(all: readonly Progress[]): Progress | undefined {
  let best: Progress | undefined
  for (const progress of all) if (progress.match > (best?.match ?? 0)) best = progress
  return best
}
