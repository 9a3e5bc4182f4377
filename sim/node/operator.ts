/** A simulated operator: changes modes and membership, transfers leadership and reads loss reports. */
import { errorCode } from '../../src/lib/errors.ts'
import { RaftmqCode, RequestCode } from '../../src/remoting/codes.ts'
import type { ClientHost } from './client-host.ts'
import type { Cluster } from './cluster.ts'
import { declaredLossOf, type DeclaredLoss } from './declared-loss.ts'
import type { GroupChange } from '../../src/client/admin/member-admin.ts'
import { addressOf, BROKER, PEER_PORT, type Machine } from './machine.ts'
import type { Modes } from './node-options.ts'

/** Timeout for a membership change, including the catch-up of a new voter. */
const CHANGE_MS = 5000
/** A smaller group could not tolerate the one disk that a run may lose. */
const VOTERS_MIN = 3
/** Maximum number of machines added during a run. */
const MORE_MACHINES_MAX = 3
/** Maximum number of peers in a node's configuration. */
const GROUP_MAX = 7

export class Operator {
  readonly #cluster: Cluster
  readonly #host: ClientHost
  /** Lower bound on the current number of voters. */
  #voters: number
  readonly #machinesMax: number
  /** Membership changes in flight. The leader may start them at any time. */
  #changes = 0

  constructor(cluster: Cluster, host: ClientHost) {
    this.#cluster = cluster
    this.#host = host
    this.#voters = cluster.machines.length
    this.#machinesMax = cluster.machines.length + MORE_MACHINES_MAX
  }

  transferLeader(to: string): void {
    const { leader } = this.#cluster
    if (leader === undefined) return
    const request = { code: RaftmqCode.TRANSFER_LEADERSHIP, header: { to } }
    this.#host.invoke(addressOf(leader), request).catch(() => undefined)
  }

  /** Equivalent to `mqadmin deleteExpiredCommitLog`. */
  deleteExpired(): void {
    const { leader } = this.#cluster
    if (leader === undefined) return
    this.#host.invoke(addressOf(leader), { code: RequestCode.DELETE_EXPIRED_COMMITLOG }).catch(() => undefined)
  }

  async changeMode(to: Modes): Promise<void> {
    const ended = this.#cluster.modes.began(to)
    const text = `${to.flush} × ${to.replication}`
    const flushDiskType = to.flush === 'sync' ? 'SYNC_FLUSH' : 'ASYNC_FLUSH'
    try {
      await this.#host.admin.updateConfig(BROKER, { flushDiskType, raftReplication: to.replication })
      ended(true)
      this.#cluster.note(`mode changed to ${text}`)
    } catch {
      ended(false)
      this.#cluster.note(`mode change to ${text} has an unknown outcome`)
    }
  }

  /** Equivalent to `raftmq recover --unsafe --confirm`. */
  recover(): void {
    this.#cluster.counts.add('recover')
    this.#cluster.note('operator starts an unsafe recovery')
    const there = this.#cluster.machines.filter(({ isGone }) => !isGone)
    const voters = there.map(({ id }) => id)
    // Retry unresponsive nodes, as a real operator would.
    for (const machine of there)
      void this.#host.patiently(() => this.#host.admin.acceptUntrustedVotes(addressOf(machine), voters))
  }

  /** Adds a voter. */
  async grow(): Promise<void> {
    const machine = await this.#add()
    if (machine !== undefined && (await this.#change({ change: 'promote', id: machine.id }))) this.#voters++
  }

  /** Removes a member, which may be the leader. */
  async remove({ id }: Machine): Promise<void> {
    if (this.#voters <= VOTERS_MIN) return
    this.#cluster.copies.votersMayBe(--this.#voters)
    await this.#change({ change: 'remove', id })
  }

  async replace({ id }: Machine): Promise<void> {
    const by = await this.#add()
    if (by === undefined) return
    // If the response is lost, exactly one of the two is a voter, so the voter count is unchanged.
    await this.#change({ change: 'replace', id, by: by.id })
  }

  /** Returns the members according to the leader, or undefined if there is no leader or a change is pending. */
  async members(): Promise<readonly Machine[] | undefined> {
    try {
      const { members, isChanging } = await this.#host.admin.members(BROKER)
      if (isChanging || this.#changes > 0) return undefined
      return this.#cluster.machines.filter(({ id }) => members.some((member) => member.id === id))
    } catch {
      return undefined
    }
  }

  async #add(): Promise<Machine | undefined> {
    const { machines } = this.#cluster
    const isFull = machines.filter(({ isGone }) => !isGone).length >= GROUP_MAX
    if (isFull || machines.length >= this.#machinesMax) return undefined
    const machine = this.#cluster.addMachine()
    this.#cluster.boot(machine)
    const isAdded = await this.#change({ change: 'add', id: machine.id, peerAddress: `${machine.host}:${PEER_PORT}` })
    return isAdded ? machine : undefined
  }

  async #change(change: GroupChange): Promise<boolean> {
    const text = `${change.change} ${change.id}`
    this.#changes++
    try {
      await this.#host.admin.changeMembers(BROKER, change, CHANGE_MS)
      this.#cluster.note(`${text} succeeded`)
      return true
    } catch (error) {
      this.#cluster.note(`${text} has an unknown outcome: ${errorCode(error) ?? 'thrown'}`)
      return false
    } finally {
      this.#changes--
    }
  }

  async declaredLoss(machine: Machine): Promise<DeclaredLoss> {
    return declaredLossOf(await this.#host.patiently(() => this.#host.admin.runtimeInfo(addressOf(machine))))
  }
}
