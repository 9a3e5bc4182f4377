/** Wires up a node's group-level services: leader balancing, the durability mode and loss reporting. */
import { membersOf } from '../../../raft/membership/memberships.ts'
import type { StableStore } from '../../../raft/protocol/ports.ts'
import type { UnrecoverableEntries } from '../../../store/index.ts'
import type { Lifecycle } from '../api/feature.ts'
import type { Base } from '../base/base.ts'
import type { Command } from '../common/ports.ts'
import type { LossInterval } from '../metadata/losses.ts'
import { earlyLeaseMsOf } from '../replication/early-lease.ts'
import { changesFlush } from '../replication/flush-changes.ts'
import type { Leading } from '../tasks/terms.ts'
import {
  transferWithRetry,
  OFFSET_FLUSH_TIMEOUT_MS,
  type TransferableReplica,
  withOffsetFlush,
} from './leadership-transfer.ts'
import { LeaderlessMonitor } from './leaderless-monitor.ts'
import { lossIntervalOf } from './loss-interval.ts'
import { exposureOf, LossDeclaration, type LossDeclarationDeps } from './loss-declaration.ts'
import { LossReport, type LossReportDeps } from './loss-report.ts'
import type { Members } from './members.ts'
import { ModeSwitch } from './mode-switch.ts'
import { PreferredLeader } from './preferred-leader.ts'
import { PromotionCheck, type PromotionCheckDeps } from './promotion-check.ts'
import { LeaderBalancer, type LeaderBalancerDeps } from './leader-balancer.ts'
import { SlaveJoins } from './slave-joins.ts'
import { flushDiskTypeOf, type Mode, modeOf } from '../config/mode.ts'
import { Fitness, type FitnessDeps } from './fitness.ts'

export interface GroupServicesDeps
  extends Base,
    Pick<FitnessDeps, 'probeNameServer' | 'hardStateSaves' | 'canOpenFile' | 'balancerChecks' | 'areProposalsStarved'> {
  readonly state: Pick<LossReportDeps, 'early' | 'lost'> &
    FitnessDeps['state'] & {
      readonly stableStore: StableStore
      readonly unrecoverable: UnrecoverableEntries
    }
  readonly members: Members
  /** Resolves when the proposals in flight are complete, or after `withinMs`. */
  readonly drain: (withinMs: number) => Promise<void>
  readonly certificates: PromotionCheckDeps['certificates']
  readonly brokerGroups: LeaderBalancerDeps['brokerGroups']
  readonly groupHosts: LeaderBalancerDeps['groupHosts']
}

/** How long a shutdown waits for in-flight proposals, and then for the loss report on early acknowledgements. */
const DRAIN_TIMEOUT_MS = 1_000
const LOSS_REPORT_TIMEOUT_MS = 1_000

export class GroupServices implements Lifecycle {
  readonly slaves: SlaveJoins
  readonly fitness: Fitness
  readonly promotions: PromotionCheck
  readonly #deps: GroupServicesDeps
  readonly #replica: TransferableReplica
  /** Periodic leadership monitors, one per condition. */
  readonly #monitors: readonly { close(): void }[]
  readonly #losses: LossReport
  readonly #declaration: Leading<LossDeclaration>
  readonly #mode: ModeSwitch

  constructor(deps: GroupServicesDeps) {
    this.#deps = deps
    const { options, state, losses, replica, members, peers, clock } = deps
    const common = { ...deps, ownId: options.nodeId }
    this.#replica = withOffsetFlush(replica, deps.declared.transfers)
    const fitness = new Fitness(common)
    this.fitness = fitness
    this.promotions = new PromotionCheck(deps)
    const preferred = (options.preferredLeaderId ?? '').split(';').filter((id) => id !== '')
    const preferredLeader = new PreferredLeader({ ...common, preferred, fitness, replica: this.#replica })
    this.#monitors = [
      preferredLeader,
      new LeaderBalancer({ ...common, prefer: (ids) => preferredLeader.check(ids) }),
      fitness,
      // A master has no successor, and a slave logs its own warning when it cannot find its master.
      ...(options.role === undefined ? [new LeaderlessMonitor(common)] : []),
    ]
    const startIndex = deps.machine.appliedIndex
    this.#losses = new LossReport({
      ...common,
      early: state.early,
      lost: state.lost,
      flushLog: () => state.log.flush(),
    })
    const election: LossDeclarationDeps = {
      ...deps,
      early: state.early,
      exposure: () => {
        const { electedUncleanly, members: membership } = replica.status()
        if (!electedUncleanly) return exposureOf(losses.early, 0)
        const unflushed = peers.maxUnflushedBytesOf(membersOf(membership), options.maxUnflushedBytes)
        return exposureOf(losses.early, state.stableStore.load().wasForced === true ? Infinity : unflushed)
      },
      interval: () => this.#lossInterval(startIndex),
      leaseMs: earlyLeaseMsOf(options),
      onDeclared: () => replica.lossReported(),
    }
    this.#declaration = deps.terms.local((term) => new LossDeclaration({ ...election, term }))
    this.#mode = new ModeSwitch({
      ...common,
      initialMode: modeOf(options),
      file: deps.configuration.fileMode,
      flushWhenPeerDown: options.raftFlushWhenPeerDown,
    })
    this.slaves = new SlaveJoins({
      members,
      fitness,
      clusterId: () => replica.clusterId,
      isMaster: options.role === 'master',
      clock,
    })
  }

  start(): void {
    this.applyMode()
  }

  entryApplied(term: number): void {
    this.#losses.applied(term)
  }

  applied(command: Command): void {
    if (changesFlush(command)) this.applyMode()
    if (command.table === this.#deps.losses.name) this.#declaration.current?.lossesChanged()
  }

  roleChanged(): void {
    this.applyMode()
    this.#declaration.current?.declare()
  }

  /** Applies the replicated durability mode to this node and to its reported configuration. */
  applyMode(): void {
    const mode = this.#deps.mode.current
    if (mode !== undefined) {
      const { flush, replication: raftReplication } = mode
      this.#deps.configuration.setReportedMode({ flushDiskType: flushDiskTypeOf(flush), raftReplication })
    }
    this.#mode.settle()
  }

  /** The brokerId of a fit follower for a slow consumer. See `Members.followerFor`. */
  followerFor(suggestedId: number): number {
    return this.#deps.members.followerFor(suggestedId, this.fitness)
  }

  changeMode(to: Partial<Mode>): Promise<void> {
    return this.#mode.change(to)
  }

  /** An administrator's transfer, which `preferredLeaderId` and leader balancing do not undo for a while. */
  async transferLeadership(to: string): Promise<void> {
    const { options, clock } = this.#deps
    if (this.#replica.status().members.voters.includes(to)) this.fitness.chooseLeader(to)
    try {
      await transferWithRetry({ ownId: options.nodeId, replica: this.#replica, clock }, to)
    } catch (error) {
      this.fitness.chooseLeader(undefined)
      throw error
    }
  }

  /**
   * Prepares a graceful shutdown: commits pending consumer offsets, transfers leadership, completes in-flight sends,
   * and reports to the group that no early-acknowledged message was lost.
   */
  async leave(): Promise<void> {
    const { replica, declared, drain, peers } = this.#deps
    this.close()
    await declared.transfers.prepareTransfer(OFFSET_FLUSH_TIMEOUT_MS)
    // The last node of a group to stop would only wait for the transfer to time out.
    if (peers.ids.some((id) => peers.isConnected(id))) await replica.tryTransferLeadership()
    await drain(DRAIN_TIMEOUT_MS)
    await this.#losses.waitUntilReported(LOSS_REPORT_TIMEOUT_MS)
    this.#losses.close()
  }

  close(): void {
    for (const monitor of this.#monitors) monitor.close()
  }

  /** `startIndex` is the last entry that had been applied when this node started. */
  #lossInterval(startIndex: number): LossInterval {
    const { options, state, losses, clock } = this.#deps
    // An offline recovery may skip corrupt entries after `startIndex`. It may also keep entries that a deposed leader
    // appended after its successors had acknowledged others.
    const hasSkippedEntries = state.early.value.corrupt !== undefined && state.unrecoverable.ranges.length > 0
    const wasRecovered = hasSkippedEntries || state.stableStore.load().wasForced === true
    return lossIntervalOf({
      log: state.log,
      declaredTerm: losses.declared.term,
      intactIndex: wasRecovered ? startIndex : Infinity,
      leaseMs: losses.early.term === 0 ? 0 : Math.max(losses.declared.leaseMs, earlyLeaseMsOf(options)),
      nowMs: clock.nowMs(),
    })
  }
}
