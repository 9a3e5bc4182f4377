/** A simulated operator: changes modes and membership, transfers leadership and reads loss reports. */
import { present } from '../../src/lib/assert.ts'
import { errorCode } from '../../src/lib/errors.ts'
import { parseNodeStatus } from '../../src/net/status/node-status.ts'
import { RaftmqCode, RequestCode } from '../../src/remoting/codes.ts'
import { Violation } from '../../testkit/checkers/violation.ts'
import type { ClientHost } from './client-host.ts'
import type { Cluster } from './cluster.ts'
import { declaredLossOf, type DeclaredLoss } from './declared-loss.ts'
import type { GroupChange } from '../../src/client/admin/brokers/member-admin.ts'
import { addressOf, BROKER, PEER_PORT, type Machine } from './machine.ts'
import type { Modes } from './node-options.ts'

/** Timeout for a membership change, including the catch-up of a new voter. */
const CHANGE_TIMEOUT_MS = 5000
/** A smaller group could not tolerate the one disk that a run may lose. */
const MIN_VOTERS = 3
/** Maximum number of machines added during a run. */
const MAX_ADDED_MACHINES = 3
/** Maximum number of peers in a node's configuration. */
const MAX_GROUP_SIZE = 7
const TEMPORARY_MODE_TIMEOUT_MS = 800
/** Allows for the last renewals. */
const RETURN_MS = 10_000

export class Operator {
  readonly #cluster: Cluster
  readonly #host: ClientHost
  /** Lower bound on the current number of voters. */
  #voters: number
  readonly #maxMachines: number
  /** Membership changes in flight. The leader may start them at any time. */
  #pendingChanges = 0

  constructor(cluster: Cluster, host: ClientHost) {
    this.#cluster = cluster
    this.#host = host
    this.#voters = cluster.machines.length
    this.#maxMachines = cluster.machines.length + MAX_ADDED_MACHINES
  }

  transferLeader(to: string, brokerName = BROKER): void {
    const leader = this.#cluster.leaderOf(brokerName)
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
    const finish = this.#cluster.modes.beginChange(to)
    const text = `${to.flush} × ${to.replication}`
    const flushDiskType = to.flush === 'sync' ? 'SYNC_FLUSH' : 'ASYNC_FLUSH'
    try {
      await this.#host.admin.updateConfig(BROKER, { flushDiskType, raftReplication: to.replication })
      finish(true)
      this.#cluster.log(`mode changed to ${text}`)
    } catch {
      finish(false)
      this.#cluster.log(`mode change to ${text} has an unknown outcome`)
    }
  }

  /** Like a `raftmq compare --force` that dies after a few renewals. The group must return to its mode by itself. */
  async abandonTemporaryMode(to: Modes, renewals: number): Promise<void> {
    const { admin, random } = this.#host
    const cluster = this.#cluster
    const id = String(random.integer(0, 0xffffffff))
    const use = { topic: 'Compared', isForced: true }
    const finish = cluster.modes.beginTemporary(to)
    cluster.counts.add('temporaryMode')
    try {
      await admin.call(BROKER, 'beginTemporaryMode', { id, ...to, ...use, timeoutMs: TEMPORARY_MODE_TIMEOUT_MS })
    } catch {
      return finish(false)
    }
    cluster.log(`temporary mode ${to.flush} × ${to.replication}`)
    for (let left = renewals; left > 0; left--) {
      await this.#host.sleep(TEMPORARY_MODE_TIMEOUT_MS / 2)
      await admin.call(BROKER, 'renewTemporaryMode', { id }).catch(() => undefined)
    }
    await this.#host.retryForever(() => admin.call(BROKER, 'checkTemporaryMode', use))
    finish(true)
  }

  /** Checks that a node of a recovered group leaves any temporary mode, for the one that the operator has chosen. */
  async expectOwnMode(machine: Machine): Promise<void> {
    const { counts, modes, scheduler } = this.#cluster
    if (counts.of('temporaryMode') === 0) return
    const endMs = scheduler.nowMs + RETURN_MS
    for (;;) {
      const runtime = await this.#host.retryForever(() => this.#host.admin.runtimeInfo(addressOf(machine)))
      const { flush, replication, returnsTo } = parseNodeStatus(runtime).mode
      // An election with untrusted logs may undo a change of the operator.
      const own = declaredLossOf(runtime, this.#cluster).isUntrusted ? undefined : modes.known
      const isOwn = own === undefined || (own.flush === flush && own.replication === replication)
      if (isOwn && returnsTo === '') return
      if (scheduler.nowMs > endMs) {
        throw new Violation('temporary-mode', `${machine.id} has not returned from ${flush} × ${replication}`)
      }
      await this.#host.sleep(TEMPORARY_MODE_TIMEOUT_MS / 2)
    }
  }

  /** Equivalent to `raftmq recover --unsafe --yes`. */
  recover(): void {
    this.#cluster.counts.add('recover')
    this.#cluster.log('operator starts an unsafe recovery')
    // The command names only the nodes that respond. One with a damaged directory waits for a leader before it starts.
    const available = this.#cluster.machines.filter(
      ({ isRemoved, process: running }) => !isRemoved && running?.broker !== undefined,
    )
    const voters = available.map(({ id }) => id)
    // Retry unresponsive nodes, as a real operator would.
    for (const machine of available) {
      void this.#host.retryForever(() => this.#host.admin.acceptUntrustedVotes(addressOf(machine), voters))
    }
  }

  /** Adds a voter. */
  async addVoter(): Promise<void> {
    const machine = await this.#add()
    if (machine !== undefined && (await this.#change({ change: 'promote', id: machine.id }))) this.#voters++
  }

  /** Removes a member, which may be the leader. */
  async remove({ id }: Machine): Promise<void> {
    if (this.#voters <= MIN_VOTERS) return
    this.#cluster.copies.lowerMinVoters(--this.#voters)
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
      if (isChanging || this.#pendingChanges > 0) return undefined
      return this.#cluster.machines.filter(({ id }) => members.some((member) => member.id === id))
    } catch {
      return undefined
    }
  }

  async #add(): Promise<Machine | undefined> {
    const { machines } = this.#cluster
    const isFull = machines.filter(({ isRemoved }) => !isRemoved).length >= MAX_GROUP_SIZE
    if (isFull || machines.length >= this.#maxMachines) return undefined
    const machine = this.#cluster.addMachine()
    this.#cluster.boot(machine)
    const isAdded = await this.#change({ change: 'add', id: machine.id, peerAddress: `${machine.host}:${PEER_PORT}` })
    return isAdded ? machine : undefined
  }

  async #change(change: GroupChange): Promise<boolean> {
    const text = `${change.change} ${change.id}`
    this.#pendingChanges++
    try {
      await this.#host.admin.changeMembers(BROKER, change, CHANGE_TIMEOUT_MS)
      this.#cluster.log(`${text} succeeded`)
      return true
    } catch (error) {
      this.#cluster.log(`${text} has an unknown outcome: ${errorCode(error) ?? 'thrown'}`)
      return false
    } finally {
      this.#pendingChanges--
    }
  }

  /** As `machine` reports it, or by default the leader. */
  async declaredLoss(machine?: Machine): Promise<DeclaredLoss> {
    const read = async () =>
      this.#host.admin.runtimeInfo(addressOf(machine ?? present(this.#cluster.leader, 'a leader')))
    const runtime = await this.#host.retryForever(read)
    return declaredLossOf(runtime, this.#cluster)
  }
}
