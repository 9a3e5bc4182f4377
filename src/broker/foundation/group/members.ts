/**
 * Lists and changes the group's membership. A change runs on the leader, uses Raft joint consensus and completes when
 * the final configuration is committed. Changes are idempotent. A leader that is being removed transfers leadership
 * first, so that its in-flight requests complete.
 */
import type { MemberRow } from '../../../domain/contracts/nodes.ts'
import type { Clock, Timer } from '../../../lib/clock.ts'
import type { Log } from '../../../lib/log.ts'
import { targetMembership, type MemberChange } from '../../../raft/membership/member-change.ts'
import type { ChangeRejection } from '../../../raft/membership/change-validation.ts'
import { membersOf } from '../../../raft/membership/memberships.ts'
import { raftErrors } from '../../../raft/protocol/errors.ts'
import type { ReplicaStatus } from '../../../raft/core/status.ts'
import type { Index, Membership, MembershipEntry, MembershipTarget, RemovedIds } from '../../../raft/protocol/types.ts'
import { brokerError } from '../common/errors.ts'
import type { Leadership } from '../replication/leadership.ts'
import type { Fitness } from './fitness.ts'
import { LEADER_ID } from '../../../domain/rocketmq-constants.ts'

export interface MembersDeps {
  readonly ownId: string
  readonly replica: {
    changeMembership(target: MembershipTarget): Index | ChangeRejection
    status(): ReplicaStatus
    transferLeadership(to: string): Promise<void>
  }
  readonly leadership: Leadership
  /** Peer addresses from this node's configuration file, used for members that have no address in the log. */
  readonly configuredAddresses: ReadonlyMap<string, string>
  /** True in a master/slave group: only the master votes, and slaves join dynamically instead of being configured. */
  readonly isMasterSlave: boolean
  readonly clock: Clock
  readonly log: Log
}

export interface MemberList {
  readonly term: number
  readonly isChanging: boolean
  readonly members: readonly MemberRow[]
  readonly removed: RemovedIds
}

/** How long a caller waits for a change to complete. Shorter than the request forwarding timeout. */
const WAIT_MS = 2_000

interface Waiter {
  readonly check: () => void
}

export class Members {
  readonly #deps: MembersDeps
  readonly #waiters = new Set<Waiter>()
  #current: MembershipEntry | undefined
  #committed: MembershipEntry | undefined
  #isCompared = false
  #hasWarnedOfEmptyDisk = false

  constructor(deps: MembersDeps) {
    this.#deps = deps
  }

  /** Called when the latest or the committed membership changes. */
  changed(current: MembershipEntry, committed: MembershipEntry): void {
    this.#current = current
    this.#committed = committed
    for (const { check } of this.#waiters) check()
    this.#warnOfEmptyDisk(committed.membership)
    if (this.#isSettled && membersOf(current.membership).includes(this.#deps.ownId)) {
      this.#compareWithConfig(current.membership)
    }
  }

  /**
   * Warns once if a voter starts with an empty data directory. The group recovers silently, so the operator may not
   * know.
   */
  #warnOfEmptyDisk({ voters, clusterId }: Membership): void {
    const { ownId, replica, log } = this.#deps
    // A voter of an existing group has completed its initial sync before. A bootstrapping group has no cluster id yet.
    if (this.#hasWarnedOfEmptyDisk || clusterId === undefined || !voters.includes(ownId) || replica.status().isSynced) {
      return
    }
    this.#hasWarnedOfEmptyDisk = true
    log.warn(
      {},
      `${ownId} is a voter, but its data directory was empty: the data was lost or storePathRootDir has ` +
        'changed. The node is syncing from the leader, and its vote does not count until that completes',
    )
  }

  /** Warns once if dLegerPeers in the configuration file differs from the membership in the log, which overrides it. */
  #compareWithConfig({ voters, learners, addresses = {} }: Membership): void {
    const { configuredAddresses, isMasterSlave, log } = this.#deps
    if (this.#isCompared || isMasterSlave) return
    this.#isCompared = true
    const fromLog = [...voters, ...learners]
      .map((id) => `${id}-${addresses[id] ?? configuredAddresses.get(id) ?? '?'}`)
      .sort()
    const fromFile = [...configuredAddresses].map(([id, address]) => `${id}-${address}`).sort()
    if (fromLog.join() === fromFile.join()) return
    log.warn(
      {},
      `dLegerPeers is ${fromFile.join(';')} in the configuration file; using the membership from the log: ${fromLog.join(';')}`,
    )
  }

  /**
   * Maps a suggested follower brokerId to a fit one. A follower registers as the number in its node id plus one,
   * and ids are never reused, so the default brokerIds disappear once the original nodes have been replaced.
   */
  followerFor(suggestedId: number, fitness: Fitness): number {
    const { members, leader, role } = this.#deps.replica.status()
    const others = members.voters.filter((id) => id !== leader)
    const fit = others.filter((id) => role !== 'leader' || fitness.isFit(id))
    const followers = fit.map((id) => Number(id.slice(1)) + 1)
    if (fit.length < others.length) return followers.includes(suggestedId) ? suggestedId : (followers[0] ?? LEADER_ID)
    // Stock clients also try the next brokerId, then an arbitrary one (MQClientInstance.findBrokerAddressInSubscribe).
    const isFound = followers.includes(suggestedId) || followers.includes(suggestedId + 1)
    return isFound || followers.length === 0 ? suggestedId : Math.min(...followers)
  }

  /** The members and their replication progress, as seen by the leader. */
  list(): MemberList {
    const { ownId, replica } = this.#deps
    const { members, progress, term, lastIndex } = replica.status()
    const rows = membersOf(members).map((id): MemberRow => {
      const isLeader = id === ownId
      const { match = 0, lagEntries = lastIndex, lastContactMs = 0, isSynced = false } = progress[id] ?? {}
      return {
        id,
        role: roleOf(members, id),
        peerAddress: this.#addressOf(members, id) ?? null,
        isLeader,
        // The state of a member that has never responded is unknown.
        isSynced: isLeader || (isSynced && match > 0),
        matchIndex: isLeader ? lastIndex : match,
        lagEntries: isLeader ? 0 : lagEntries,
        lastContactMs: Math.round(lastContactMs),
      }
    })
    return { term, isChanging: !this.#isSettled, members: rows, removed: members.removed ?? [] }
  }

  /**
   * Resolves once `change` is committed. Rejects with `BROKER_NOT_LEADER`, or with the `raftErrors` code that explains
   * why the change could not start. Also rejects with `RAFT_CHANGE_UNDERWAY` if it started but timed out.
   */
  async change(change: MemberChange, fitness: Fitness): Promise<void> {
    const { leadership, replica, clock, isMasterSlave } = this.#deps
    if (isMasterSlave && (change.kind === 'promote' || change.kind === 'replace')) {
      throw brokerError(
        'BROKER_REJECTED',
        'slaves cannot vote; a group with voting members requires enableDLegerCommitLog=true',
      )
    }
    const deadlineMs = clock.monotonicMs() + WAIT_MS
    for (;;) {
      if (!leadership.isReady) throw brokerError('BROKER_NOT_LEADER', 'this node is not the leader')
      const { members } = replica.status()
      const target = targetMembership(members, change)
      if (target !== undefined) {
        const promoted = target.voters.filter((id) => members.learners.includes(id))
        if (promoted.some((id) => !fitness.isCaughtUp(id))) {
          throw raftErrors.create('RAFT_NOT_CAUGHT_UP', rejectionMessage('RAFT_NOT_CAUGHT_UP', change))
        }
        const successor = this.#successor(target, members)
        if (successor !== undefined) {
          await replica.transferLeadership(successor)
          throw brokerError('BROKER_NOT_LEADER', 'leadership was transferred')
        }
        const result = replica.changeMembership({ ...target, addresses: this.#addressesFor(target, members) })
        if (typeof result === 'string') throw raftErrors.create(result, rejectionMessage(result, change))
      } else if (this.#isSettled) return
      await this.#waitUntilSettled(deadlineMs)
    }
  }

  /** The member to transfer leadership to before this leader is removed, or undefined if it remains a voter. */
  #successor(target: MembershipTarget, members: Membership): string | undefined {
    const { ownId, replica } = this.#deps
    if (target.voters.includes(ownId) || members.outgoing.length > 0) return undefined
    const { progress } = replica.status()
    // Prefer healthy disks: a node with a full or corrupt disk always declines leadership.
    const diskScore = (id: string): number => Number(progress[id]?.isHealthy ?? false)
    const [successor] = target.voters
      .filter((id) => members.voters.includes(id) && progress[id]?.isSynced === true)
      .sort((a, b) => diskScore(b) - diskScore(a) || (progress[b]?.match ?? 0) - (progress[a]?.match ?? 0))
    if (successor === undefined) {
      throw raftErrors.create(
        'RAFT_WOULD_LOSE_QUORUM',
        'no remaining voter could become the leader; wait until another voter has completed its initial sync',
      )
    }
    return successor
  }

  /**
   * The first membership change writes every peer address to the log. From then on the configuration file is ignored.
   */
  #addressesFor(target: MembershipTarget, members: Membership): Readonly<Record<string, string>> {
    const addresses: Record<string, string> = { ...target.addresses }
    for (const id of [...target.voters, ...target.learners]) {
      const address = addresses[id] ?? this.#addressOf(members, id)
      if (address === undefined) {
        throw brokerError('BROKER_REJECTED', `${id} has no peer address; start it with dLegerPeers and dLegerSelfId`)
      }
      addresses[id] = address
    }
    const [duplicate] = Object.entries(addresses).filter(([id, address]) =>
      Object.entries(addresses).some(([other, otherAddress]) => other < id && otherAddress === address),
    )
    // Slaves report their addresses one at a time, so duplicates occur temporarily after addresses are reassigned.
    if (duplicate === undefined || this.#deps.isMasterSlave) return addresses
    throw brokerError('BROKER_INVALID_PARAMETER', `${duplicate[1]} is the address of another member`)
  }

  #addressOf(members: Membership, id: string): string | undefined {
    return members.addresses?.[id] ?? this.#deps.configuredAddresses.get(id)
  }

  get #isSettled(): boolean {
    return this.#current?.index === this.#committed?.index && this.#current?.membership.outgoing.length === 0
  }

  #waitUntilSettled(deadlineMs: number): Promise<void> {
    const { clock } = this.#deps
    return new Promise((resolve, reject) => {
      let timer: Timer | undefined
      const waiter: Waiter = {
        check: () => {
          if (!this.#isSettled) return
          timer?.cancel()
          this.#waiters.delete(waiter)
          resolve()
        },
      }
      this.#waiters.add(waiter)
      timer = clock.after(Math.max(1, deadlineMs - clock.monotonicMs()), () => {
        this.#waiters.delete(waiter)
        reject(
          raftErrors.create(
            'RAFT_CHANGE_UNDERWAY',
            'the membership change has started but is not complete; check raftmq member list',
          ),
        )
      })
    })
  }
}

function roleOf({ voters, outgoing }: Membership, id: string): MemberRow['role'] {
  if (voters.includes(id)) return 'voter'
  return outgoing.includes(id) ? 'leaving' : 'learner'
}

const rejectionMessages: Readonly<Record<ChangeRejection, (change: MemberChange) => string>> = {
  RAFT_NOT_LEADER: () => 'this node is no longer the leader',
  RAFT_TRANSFERRING: () => 'a leadership transfer is in progress, or the disk is full',
  RAFT_BUSY: () => 'too many uncommitted entries; retry later',
  RAFT_CHANGE_UNDERWAY: () => 'another membership change is in progress; retry when it is complete',
  RAFT_TOO_MANY_MEMBERS: () => 'the group has reached its limit of current or removed members',
  RAFT_ID_USED: () => 'member ids cannot be reused; choose an id that the group has never had',
  RAFT_NOT_CAUGHT_UP: (change) =>
    `${'by' in change ? change.by : change.id} is not a reachable learner that has caught up with the leader`,
  RAFT_WOULD_LOSE_QUORUM: (change) =>
    `cannot ${change.kind} ${change.id}: the reachable members would not form a quorum before or after the change`,
}

function rejectionMessage(code: ChangeRejection, change: MemberChange): string {
  return rejectionMessages[code](change)
}
