/** Wires up a node's group-level services: leader placement, the durability mode and loss reporting. */
import { membersOf } from '../raft/membership/memberships.ts'
import type { OffsetCommits } from '../broker/consume/offset-commits.ts'
import type { Command } from '../broker/common/ports.ts'
import type { NodeCore } from './node-core.ts'
import type { NodeNetwork } from './node-network.ts'
import type { NodeState } from './node-state.ts'
import type { LiveConfiguration } from '../broker/config/live-configuration.ts'
import type { BrokerOptions } from '../broker/config/options.ts'
import { type BrokerParts, namesrvsOf } from './running-broker.ts'
import { changesFlush } from '../broker/replication/flush-changes.ts'
import {
  transferWithRetry,
  OFFSET_FLUSH_TIMEOUT_MS,
  type TransferableReplica,
  withOffsetFlush,
} from '../broker/group/leadership-transfer.ts'
import { ApplyLagStepDown } from '../broker/group/apply-lag-step-down.ts'
import { LeaderlessMonitor } from '../broker/group/leaderless-monitor.ts'
import type { Leadership } from '../broker/replication/leadership.ts'
import { exposureOf, LossReport } from '../broker/group/loss-report.ts'
import { ModeSwitch } from '../broker/group/mode-switch.ts'
import { PreferredLeader } from '../broker/group/preferred-leader.ts'
import { LeaderBalancer } from '../broker/group/leader-balancer.ts'
import { groupHostsLookup } from '../gateway/remoting/route-lookup.ts'
import { Readiness } from '../broker/group/readiness.ts'
import { ConfigDrift } from '../broker/group/config-drift.ts'
import { SlaveJoins } from '../broker/group/slave-joins.ts'
import { SlowDiskStepDown } from '../broker/group/slow-disk-step-down.ts'
import type { NodeTables } from './node-tables.ts'
import { flushDiskTypeOf, type Mode, modeOf } from '../broker/config/mode.ts'

export interface GroupServicesDeps {
  readonly options: BrokerOptions
  readonly parts: Pick<BrokerParts, 'clock' | 'log' | 'namesrvs'>
  readonly state: Pick<NodeState, 'log' | 'slowDisk' | 'reserve' | 'early' | 'lost' | 'stableStore'>
  readonly tables: Pick<NodeTables, 'mode' | 'losses'>
  readonly core: NodeCore
  readonly network: Pick<NodeNetwork, 'peers' | 'client'>
  readonly leadership: Leadership
  readonly configuration: LiveConfiguration
  /** Pending consumer offsets, which are committed before leadership is transferred. */
  readonly commits: OffsetCommits
  readonly fatal: (error: Error) => void
}

/** How long a shutdown waits for in-flight proposals, and then for the loss report on early acknowledgements. */
const DRAIN_TIMEOUT_MS = 1_000
const LOSS_REPORT_TIMEOUT_MS = 1_000

export class GroupServices {
  readonly slaves: SlaveJoins
  readonly readiness: Readiness
  readonly #deps: GroupServicesDeps
  readonly #replica: TransferableReplica
  /** Periodic leadership monitors, one per condition. */
  readonly #monitors: readonly { close(): void }[]
  readonly #losses: LossReport
  readonly #mode: ModeSwitch

  constructor(deps: GroupServicesDeps) {
    this.#deps = deps
    const { options, parts, state, tables, core, network } = deps
    const { replica, machine, members, proposals } = core
    const common = { ...deps, ...parts, ownId: options.nodeId, replica, proposals }
    this.#replica = withOffsetFlush(replica, deps.commits)
    this.readiness = new Readiness({ ...common, peers: network.peers })
    const preferred = (options.preferredLeaderId ?? '').split(';').filter((id) => id !== '')
    const preferredLeader = new PreferredLeader({ ...common, preferred, replica: this.#replica })
    const groupHosts = groupHostsLookup({
      client: network.client,
      namesrvs: namesrvsOf(options, deps.parts),
    })
    this.#monitors = [
      preferredLeader,
      new LeaderBalancer({ ...common, groupHosts, prefer: (ids) => preferredLeader.check(ids) }),
      new SlowDiskStepDown({ ...common, state }),
      new ApplyLagStepDown({ ...common, machine }),
      new ConfigDrift({ ...common, peers: network.peers }),
      // A slave logs its own warning when it cannot find its master.
      ...(options.role === undefined ? [new LeaderlessMonitor({ ...common, peers: network.peers })] : []),
    ]
    this.#losses = new LossReport({
      ...common,
      early: state.early,
      lost: state.lost,
      flushLog: () => state.log.flush(),
      exposure: () => {
        const { electedUncleanly, members: membership } = replica.status()
        if (!electedUncleanly) return exposureOf(tables.losses.early, 0)
        const unflushed = network.peers.maxUnflushedBytesOf(membersOf(membership), options.maxUnflushedBytes)
        return exposureOf(tables.losses.early, state.stableStore.load().wasForced === true ? Infinity : unflushed)
      },
      onDeclared: () => replica.lossReported(),
    })
    this.#mode = new ModeSwitch({
      ...common,
      table: tables.mode,
      initialMode: modeOf(options),
      file: deps.configuration.fileMode,
      flushWhenPeerDown: options.raftFlushWhenPeerDown,
    })
    this.slaves = new SlaveJoins({
      members,
      clusterId: () => replica.clusterId,
      isMaster: options.role === 'master',
      clock: parts.clock,
    })
  }

  /** Called after an entry of `term` is applied, with its command if it has one. */
  applied(term: number, command: Command | undefined): void {
    this.#losses.applied(term)
    if (changesFlush(command)) this.applyMode()
  }

  roleChanged(): void {
    this.applyMode()
    this.#losses.settle()
  }

  /** Applies the replicated durability mode to this node and to its reported configuration. */
  applyMode(): void {
    const mode = this.#deps.tables.mode.current
    if (mode !== undefined) {
      const { flush, replication: raftReplication } = mode
      this.#deps.configuration.setReportedMode({ flushDiskType: flushDiskTypeOf(flush), raftReplication })
    }
    this.#mode.settle()
  }

  changeMode(to: Partial<Mode>): Promise<void> {
    return this.#mode.change(to)
  }

  transferLeadership(to: string): Promise<void> {
    const { options, parts } = this.#deps
    return transferWithRetry({ ownId: options.nodeId, replica: this.#replica, clock: parts.clock }, to)
  }

  /**
   * Prepares a graceful shutdown: commits pending consumer offsets, transfers leadership, completes in-flight sends,
   * and reports to the group that no early-acknowledged message was lost.
   */
  async leave(): Promise<void> {
    const { core, commits } = this.#deps
    this.close()
    await commits.prepareTransfer(OFFSET_FLUSH_TIMEOUT_MS)
    await core.replica.tryTransferLeadership()
    await core.drain(DRAIN_TIMEOUT_MS)
    await this.#losses.waitUntilReported(LOSS_REPORT_TIMEOUT_MS)
    this.#losses.close()
  }

  close(): void {
    for (const monitor of this.#monitors) monitor.close()
  }
}
