/** Inspects the disks to check that an entry may be committed, or that a committed entry may be lost. */
import type { Index, NodeId } from '../../src/raft/protocol/types.ts'
import { Violation } from '../../testkit/checkers/violation.ts'
import type { CommittedChecker } from '../checkers/committed.ts'
import type { Entry } from '../checkers/entry.ts'
import { isDurableOn, viewOf, type Machine, type Process } from './machine.ts'

export interface DurabilityCheckerDeps {
  readonly machine: (id: NodeId) => Machine
  readonly committed: CommittedChecker
  readonly nowMs: () => number
  /** Whether the membership was ever changed. */
  readonly hasMembershipChanged: () => boolean
}

export class DurabilityChecker {
  readonly #deps: DurabilityCheckerDeps
  /** Whether unsynced entries may have been committed, as they are beside nodes of the previous release. */
  commitsUnsynced = false

  constructor(deps: DurabilityCheckerDeps) {
    this.#deps = deps
  }

  isOnMajority(leader: Process, index: Index, entry: Entry): boolean {
    const { voters, outgoing } = leader.replica.status().members
    const holds = (id: NodeId): boolean => this.#holds(leader, id, index, entry)
    const majorityOf = (ids: readonly NodeId[]): boolean => ids.filter(holds).length * 2 > ids.length
    // After a membership change, an earlier configuration may have committed the entry.
    return (majorityOf(voters) && (outgoing.length === 0 || majorityOf(outgoing))) || this.#deps.hasMembershipChanged()
  }

  /**
   * For a leader elected with untrusted logs, returns the first committed index that it lacks, or undefined. Throws if
   * a trusted quorum existed or a voter has one of the missing entries.
   */
  checkUntrustedElection(elected: Machine): Index | undefined {
    const { machine, committed } = this.#deps
    const { voters = [], outgoing = [] } = elected.process?.replica.status().members ?? {}
    const electors = [...new Set([...voters, ...outgoing])]
    const trusted = electors.filter((id) => machine(id).disk.hard.trusted)
    const isQuorumOf = (ids: readonly NodeId[]): boolean =>
      ids.length === 0 || ids.filter((id) => trusted.includes(id)).length * 2 > ids.length
    if (isQuorumOf(voters) && isQuorumOf(outgoing)) {
      throw new Violation(
        'untrusted-election',
        `${elected.id} was elected with untrusted logs although ${trusted.join(', ')} form a trusted quorum`,
      )
    }
    const first = committed.firstMissingIndex(viewOf(elected))
    if (first === undefined) return undefined
    for (let at = first; at <= committed.lastIndex; at++) {
      const entry = committed.entryAt(at)
      const holder = electors.find((id) => entry !== undefined && machine(id).disk.isWritten(at, entry))
      if (holder === undefined) continue
      throw new Violation(
        'completeness',
        `${elected.id} was elected with untrusted logs and lacks entry ${at}, which ${holder} has`,
      )
    }
    return first
  }

  #holds(leader: Process, id: NodeId, index: Index, entry: Entry): boolean {
    const machine = this.#deps.machine(id)
    if (isDurableOn(machine.disk, index, entry)) return true
    // The node may have acknowledged the entry before it lost power.
    if (this.commitsUnsynced && (machine.disk.isWritten(index, entry) || !machine.disk.hard.trusted)) return true
    // An acknowledgement from before a wipe counts until the leader sees a later incarnation. If it saw one in this
    // event loop turn, the commit was decided before that.
    const seenIncarnation = leader.peerSeenMs === this.#deps.nowMs() ? 0 : (leader.peerIncarnations.get(id) ?? 0)
    return machine.wipedDisks.some((wiped) => seenIncarnation < wiped.until && isDurableOn(wiped.disk, index, entry))
  }
}
