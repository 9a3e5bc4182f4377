/**
 * Decides whether this node is fit to serve and to lead. Probes, local reads, authentication, leadership and
 * diagnostics all ask it (docs/concepts/failover.md#unfit-nodes).
 *
 * - A node with a *fault* avoids leadership, and a leader with one transfers it to a member without.
 * - A follower is *stale* if the group has gone on without it. It leaves reads and credentials to the leader.
 * - A node that is stale, or cut off from a majority that may be serving, *sheds* its clients.
 *
 * Every step compares this node with the other members, so a fault that all share takes none of them out of service.
 * Time is counted in checks, so that a pause of this process is not mistaken for a fault.
 */
import { PauseDetector } from '../../../lib/pause-detector.ts'
import { CLIENT_TIMEOUT_MS } from '../../../domain/wait-limits.ts'
import type { ReplicaStatus } from '../../../raft/core/status.ts'
import type { Replica } from '../../../raft/driver/replica.ts'
import { majority } from '../../../raft/membership/quorum.ts'
import type { CommitLog } from '../../../store/index.ts'
import type { BrokerOptions } from '../config/options.ts'
import type { Peers } from '../peers/peers.ts'
import type { Leadership } from '../replication/leadership.ts'
import type { StateMachine } from '../replication/state-machine.ts'
import type { PeriodicTask, Tasks } from '../tasks/tasks.ts'
import { BalancerReach } from './balancer-reach.ts'
import { FaintLeader } from './faint-leader.ts'
import { FitnessReports, type FitnessReportsDeps, type Report } from './fitness-reports.ts'
import { Lag } from './lag.ts'
import { NameServerReach, type NameServerReachDeps } from './name-server-reach.ts'
import type { SlowDisk } from './slow-disk.ts'
import { isFitToLead, StepDown, type StepDownDeps } from './step-down.ts'

export interface FitnessDeps extends StepDownDeps, NameServerReachDeps {
  readonly options: Pick<BrokerOptions, 'raftElectionTimeoutMaxMs' | 'raftMaxInflightBytes' | 'slowDiskLimitMs'>
  readonly state: {
    readonly slowDisk: Pick<SlowDisk, 'isSlow' | 'isTooSlow' | 'processPaused'>
    readonly reserve: { readonly isReleased: boolean }
    readonly log: Pick<CommitLog, 'isDiskFull' | 'byteLength'>
  }
  /**
   * Counts the writes of Raft's term and vote. On an idle node they may be the only disk writes, and so the only way to
   * notice a hung disk.
   */
  readonly hardStateSaves: { readonly started: number; readonly completed: number }
  /** False while the process or the machine has no file descriptor left. */
  readonly canOpenFile: () => boolean
  /** The number of health checks that the balancers of the stable address have made. */
  readonly balancerChecks: () => number
  readonly machine: Pick<StateMachine, 'appliedIndex' | 'committedIndex'>
  readonly replica: StepDownDeps['replica'] & Pick<Replica<unknown>, 'setHealth'>
  readonly leadership: Pick<Leadership, 'view' | 'isReady' | 'isServing' | 'isAlone' | 'isStale' | 'onChange'>
  readonly peers: FitnessReportsDeps['peers'] & Pick<Peers, 'sendRequest' | 'dialFailureOf' | 'ignoreRaftOf'>
  readonly tasks: Pick<Tasks, 'every'>
}

/** `cause` is one of the labels in the runbook entry of RaftmqMemberUnfit. */
export type Fault = NonNullable<Report['fault']>

const PERIOD_MS = 200
const REPORT_PERIOD_MS = 2 * PERIOD_MS
/** A symptom must last this long, or two election timeouts if that is longer, because ordinary stalls are shorter. */
const LIMIT_MIN_MS = 2_000
/** A node that is behind by less than this has caught up. */
const CAUGHT_UP_MS = 1_000
/** How long an administrator's choice of a leader overrides preferences, unless the previous leader restarts first. */
const CHOSEN_LEADER_MS = 10 * 60_000

/** The peer request that asks the leader whether the caller has caught up. */
const CAUGHT_UP_METHOD = 'caughtUp'
/** Below the default Kubernetes probe timeout of one second. */
const CAUGHT_UP_TIMEOUT_MS = 800

export class Fitness {
  readonly #deps: FitnessDeps
  readonly #limitMs: number
  readonly #reports: FitnessReports
  readonly #nameServers: NameServerReach
  readonly #balancer: BalancerReach
  readonly #faintLeader: FaintLeader
  readonly #stepDown: StepDown
  readonly #pauses: PauseDetector
  readonly #task: PeriodicTask
  readonly #listeners: (() => void)[] = []
  readonly #logWriteLag = new Lag()
  /** How far the commit index is behind the entries that this node has stored. */
  readonly #commitLag = new Lag()
  readonly #hardStateLag = new Lag()
  /** How far the applied index is behind this node's commit index. */
  readonly #applyLag = new Lag()
  /** How far the applied index is behind that of the most advanced member. */
  readonly #groupLag = new Lag()
  /** On a leader: the commit index at each check of the last `CAUGHT_UP_MS`, oldest first. */
  #recentCommits: number[] = []
  #nowMs = 0
  #hasHadLeader = false
  #hadLeaderAtMs = 0
  #hadDescriptorAtMs = 0
  /**
   * True from a restart or a fault until this node has caught up. A lag in that period is reported as `catching-up`,
   * not as a network fault.
   */
  #isRecovering = true
  #isShedding = false
  #starvedAtMs = -Infinity
  #fault: Fault | undefined
  #chosenLeader: { readonly id: string; readonly untilMs: number } | undefined
  #isSuspect = false

  constructor(deps: FitnessDeps) {
    this.#deps = deps
    const { options, peers, leadership, clock } = deps
    this.#limitMs = Math.max(LIMIT_MIN_MS, 2 * options.raftElectionTimeoutMaxMs)
    this.#reports = new FitnessReports({
      peers,
      own: () => this.#report(),
      nowMs: () => this.#nowMs,
      lifetimeMs: 2 * this.#limitMs,
    })
    // A sole member has no successor, so it probes nothing.
    const nameServers = (): readonly string[] => (peers.ids.length === 0 ? [] : deps.nameServers())
    this.#nameServers = new NameServerReach({ nameServers, probeNameServer: deps.probeNameServer }, this.#limitMs)
    this.#balancer = new BalancerReach(this.#limitMs)
    this.#faintLeader = new FaintLeader(deps, this.#reports, this.#limitMs)
    this.#stepDown = new StepDown(deps)
    this.#pauses = new PauseDetector(PERIOD_MS, clock.monotonicMs())
    this.#task = deps.tasks.every({ name: 'fitness-check', periodMs: PERIOD_MS }, () => this.#check())
    peers.handle(CAUGHT_UP_METHOD, (from) => Promise.resolve({ meta: this.isCaughtUp(from) }))
    leadership.onChange(() => {
      if (leadership.view.leader === null) return
      this.#hasHadLeader = true
      this.#hadLeaderAtMs = this.#nowMs
      if (leadership.isServing) this.#setStanding(false, false)
    })
    this.#reportHealth()
  }

  /** Whether this node sheds its clients: those that it cannot serve by forwarding must connect to another node. */
  get isShedding(): boolean {
    return this.#isShedding
  }

  /** Whether a load balancer should send clients to this node. An election does not change that. */
  get isInService(): boolean {
    const { id, isSynced, members } = this.#deps.replica.status()
    if (this.#isShedding || !isSynced || !this.#hasHadLeader) return false
    if (!this.#isLeaderless) return true
    const alike = members.voters.filter((voter) => voter === id || this.#reports.freshOf(voter)?.hasLeader === false)
    return alike.length >= majority(members.voters.length)
  }

  /** The fault of this node and, on the leader, those of the other members, which may be unable to report them. */
  get unfitMembers(): (Fault & { readonly member: string })[] {
    const { id, progress } = this.#deps.replica.status()
    const others = Object.entries(progress).flatMap(([member, { lastContactMs }]) => {
      const fault = this.#faultOf(member, lastContactMs)
      return fault === undefined ? [] : [{ member, cause: fault.cause, detail: fault.detail }]
    })
    return this.#fault === undefined ? others : [{ member: id, ...this.#fault }, ...others]
  }

  /** Calls `listener` when this node starts or stops being stale, or shedding its clients. */
  onChange(listener: () => void): void {
    this.#listeners.push(listener)
  }

  /**
   * Why stopping another member now could halt the group, or undefined if this node is ready for that. Never rejects.
   */
  async notReadyReason(): Promise<string | undefined> {
    const { replica, leadership, machine, peers } = this.#deps
    const { id, leader, isSynced, trusted } = replica.status()
    if (leader === null) return 'no leader'
    if (leader === id) return leadership.isServing ? undefined : 'this node was elected but is not serving yet'
    if (!isSynced || !trusted) return 'initial sync in progress'
    // A node with a `client-network` fault stays ready. That fault ends when health checks arrive again, and a balancer
    // that checks only ready nodes would never send any.
    if (this.#isShedding && this.#fault !== undefined && this.#fault.cause !== 'client-network') {
      return `this node is unfit: ${this.#fault.detail}`
    }
    const request = { method: CAUGHT_UP_METHOD, timeoutMs: CAUGHT_UP_TIMEOUT_MS }
    const response = await peers.sendRequest(leader, request).catch(() => undefined)
    if (response === undefined) return 'the leader is not responding'
    if (response.meta !== true) return 'this node is catching up with the leader'
    const isApplying = !this.#groupLag.isKnown && machine.appliedIndex < machine.committedIndex
    return isApplying ? 'this node is still applying committed entries' : undefined
  }

  /**
   * On the leader: whether a member has what was committed a second ago, and lacks at most one replication window. A
   * count of entries would say little, because an entry has anything from 100 bytes to several megabytes.
   */
  isCaughtUp(member: string): boolean {
    const { replica, leadership, state, options } = this.#deps
    const { progress, commitIndex } = replica.status()
    const { isSynced = false, match = 0 } = progress[member] ?? {}
    if (!leadership.isServing || !isSynced || match < (this.#recentCommits[0] ?? commitIndex)) return false
    return state.log.byteLength(match + 1, commitIndex) <= options.raftMaxInflightBytes
  }

  /** On the leader: whether a member could take over from it, or serve its readers, at once. */
  isFit(member: string): boolean {
    const status = this.#deps.replica.status()
    const follower = status.progress[member]
    return follower !== undefined && isFitToLead(follower, status) && this.isCaughtUp(member)
  }

  /** Whether an administrator has recently made this node the leader, usually in order to restart the previous one. */
  get isChosenLeader(): boolean {
    const { id } = this.#deps.replica.status()
    return [this.#report(), ...this.#reports.within(CHOSEN_LEADER_MS)].some(({ chosenLeader }) => chosenLeader === id)
  }

  /** Tells a member that an administrator is about to make it the leader. Undefined withdraws the choice. */
  chooseLeader(id: string | undefined): void {
    this.#chosenLeader = id === undefined ? undefined : { id, untilMs: this.#nowMs + CHOSEN_LEADER_MS }
    if (id !== undefined) this.#reports.exchange(id)
  }

  close(): void {
    this.#task.close()
  }

  get #isLeaderless(): boolean {
    return this.#nowMs - this.#hadLeaderAtMs > this.#limitMs
  }

  get #writeLagMs(): number {
    return Math.max(this.#logWriteLag.ms, this.#hardStateLag.ms)
  }

  /** Does not wait for a leadership transfer, because the checks must go on during it. */
  #check(): void {
    const { replica, leadership, log } = this.#deps
    const status = replica.status()
    this.#measure(status)
    this.#faintLeader.check(status, this.#nowMs)
    const ownFault = this.#ownFault()
    const isFollower = status.role !== 'leader' && !leadership.isAlone
    const isStale = isFollower && this.#isLeftBehind(status, ownFault)
    const cutOff = isFollower ? this.#cutOffFault(status) : this.#leaderCutOffFault(status)
    // If the balancer cannot reach this node, its connection resets do not arrive either. A follower therefore sheds
    // its clients, whose dead connections would otherwise go on holding messages.
    const isUnbalanced = this.#balancer.isIsolated(this.#reports.fresh, majority(status.members.voters.length))
    const fault =
      ownFault ?? cutOff ?? (isStale ? this.#lagFault(status) : undefined) ?? this.#isolationFault(isUnbalanced)
    if (ownFault !== undefined || cutOff !== undefined) this.#isRecovering = true
    else if (this.#groupLag.isKnown && this.#groupLag.ms === 0) this.#isRecovering = false

    if (fault === undefined && this.#fault !== undefined) log.info({}, 'this node is fit again')
    if (fault !== undefined && fault.cause !== this.#fault?.cause) log.warn(fault, 'this node is unfit')
    this.#fault = fault
    this.#setStanding(isStale, isStale || cutOff !== undefined || (isFollower && isUnbalanced))
    this.#reportHealth()
    if (fault !== undefined) void this.#stepDown.attempt(`this leader is unfit (${fault.cause})`)
    if (this.#nowMs % REPORT_PERIOD_MS === 0) this.#reports.poll(status.members.voters)
  }

  #measure({ term, leader, lastIndex, stableIndex, commitIndex }: ReplicaStatus): void {
    const { clock, state, machine, leadership, hardStateSaves } = this.#deps
    this.#nowMs += PERIOD_MS
    const nowMs = this.#nowMs
    const { checkedAtMs } = this.#pauses
    this.#pauses.check(clock.monotonicMs())
    if (this.#pauses.isStarved) {
      this.#starvedAtMs = nowMs
      // A process that is paused, or starved of CPU, learns late that a write has ended.
      state.slowDisk.processPaused(checkedAtMs, clock.monotonicMs())
      this.#logWriteLag.reset()
      this.#hardStateLag.reset()
      this.#commitLag.reset()
    }
    this.#logWriteLag.update(lastIndex, stableIndex, nowMs)
    this.#commitLag.update(stableIndex, commitIndex, nowMs)
    this.#hardStateLag.update(hardStateSaves.started, hardStateSaves.completed, nowMs)
    this.#applyLag.update(machine.committedIndex, machine.appliedIndex, nowMs)

    // An index from an earlier term may belong to a log that an unclean election has replaced.
    const applied = this.#reports
      .within(Infinity)
      .filter((report) => report.term >= term)
      .map(({ appliedIndex }) => appliedIndex)
    if (leadership.isReady || (leader !== null && this.#reports.isOutdated(leader))) applied.push(commitIndex)
    if (applied.length > 0) this.#groupLag.update(Math.max(...applied), machine.appliedIndex, nowMs)
    this.#recentCommits = leadership.isReady
      ? [...this.#recentCommits, commitIndex].slice(-CAUGHT_UP_MS / PERIOD_MS)
      : []

    if (leader !== null) this.#hadLeaderAtMs = nowMs
    if (this.#deps.canOpenFile()) this.#hadDescriptorAtMs = nowMs
    this.#balancer.update(this.#deps.balancerChecks(), nowMs)
    this.#nameServers.check(this.#reports.fresh, nowMs)
  }

  /** A fault of this node's own machine. */
  #ownFault(): Fault | undefined {
    const { state, options, clock } = this.#deps
    // A leader that has used up its reserve rejects sends that the other members could store.
    if (state.reserve.isReleased || state.log.isDiskFull) return { cause: 'disk-full', detail: 'its disk is full' }
    if (this.#nowMs - this.#hadDescriptorAtMs >= this.#limitMs) {
      return { cause: 'descriptors', detail: 'it has no file descriptor left' }
    }
    const isHung = this.#writeLagMs >= Math.max(this.#limitMs, options.slowDiskLimitMs)
    if (isHung || state.slowDisk.isTooSlow(clock.monotonicMs())) {
      return { cause: 'disk-slow', detail: `its disk hangs, or needs over ${options.slowDiskLimitMs} ms for a flush` }
    }
    if (this.#applyLag.ms >= Math.max(this.#limitMs, CLIENT_TIMEOUT_MS)) {
      return { cause: 'apply-lag', detail: `it applies committed entries ${seconds(this.#applyLag)} late` }
    }
    return undefined
  }

  #isLeftBehind({ leader }: ReplicaStatus, ownFault: Fault | undefined): boolean {
    // Without a leader in the group, the local state is the best that a client can get.
    if (leader === null && !this.#reports.fresh.some(({ hasLeader }) => hasLeader)) return false
    if (this.#groupLag.ms >= (this.#deps.leadership.isStale ? CAUGHT_UP_MS / 2 : this.#limitMs)) return true
    // A node with a hung disk will not catch up, so its clients need not wait for the limit.
    const leaderReport = leader === null ? undefined : this.#reports.freshOf(leader)
    const isLeaderWell = leaderReport !== undefined && leaderReport.fault === undefined
    return ownFault?.cause === 'disk-slow' && isLeaderWell && (this.#groupLag.ms > 0 || this.#deps.leadership.isStale)
  }

  /** The fault of a follower that cannot forward to a leader, although the other voters may have one. */
  #cutOffFault({ id, leader, members }: ReplicaStatus): Fault | undefined {
    const reports = this.#reports
    // A refused connection shows that the voter's process has stopped. A silent voter may be serving.
    const mayServe = (voter: string): boolean =>
      this.#deps.peers.dialFailureOf(voter)?.code !== 'ECONNREFUSED' &&
      (reports.freshOf(voter)?.hasLeader ?? !reports.isOutdated(voter))
    const others = members.voters.filter((voter) => voter !== id && mayServe(voter))
    // Over a lossy or narrow link, this node keeps losing and finding the leader, so `leader` is no reliable sign. If a
    // majority of the voters answers slowly, the fault is taken to be this node's in either case.
    const slow = others.filter((voter) => reports.delayMs(voter) >= this.#limitMs / (this.#isShedding ? 2 : 1))
    if (slow.length >= majority(members.voters.length)) return this.#linkFault(slow)
    if (leader !== null) {
      return reports.unansweredMs(leader) >= 2 * this.#limitMs ? this.#linkFault([leader]) : undefined
    }
    if (!this.#isLeaderless) return undefined
    const isLedElsewhere = others.some(
      (voter) => reports.freshOf(voter) !== undefined && reports.unansweredMs(voter) < CAUGHT_UP_MS,
    )
    if (!isLedElsewhere && others.length < majority(members.voters.length)) return undefined
    return this.#linkFault(
      members.voters.filter((voter) => voter !== id && reports.unansweredMs(voter) >= CAUGHT_UP_MS),
    )
  }

  /**
   * The fault of a leader that the other voters may have replaced already. Raft does not notice that while their
   * delayed replies still trickle in.
   */
  #leaderCutOffFault({ id, members }: ReplicaStatus): Fault | undefined {
    if (this.#commitLag.ms < this.#limitMs / 2 && !this.#isShedding) return undefined
    const isSlow = (voter: string): boolean =>
      this.#reports.delayMs(voter) >= this.#limitMs &&
      this.#reports.freshOf(voter, Infinity)?.isStarved !== true &&
      this.#deps.peers.dialFailureOf(voter)?.code !== 'ECONNREFUSED'
    const slow = members.voters.filter((voter) => voter !== id && isSlow(voter))
    return slow.length >= majority(members.voters.length) ? this.#linkFault(slow) : undefined
  }

  #linkFault(silent: readonly string[]): Fault {
    const failure = silent.map((peer) => this.#deps.peers.dialFailureOf(peer)).find((one) => one !== undefined)
    const reason = failure === undefined ? '' : `: ${failure.message.slice(0, 500)}`
    const detail = `it has no contact with ${silent.join(', ') || 'the leader'}${reason}`
    return { cause: /^(?:ENOTFOUND|EAI_)/.test(failure?.code ?? '') ? 'name-resolution' : 'peer-network', detail }
  }

  #lagFault({ leader }: ReplicaStatus): Fault {
    const detail = `it is ${seconds(this.#groupLag)} behind the group`
    const isLinkSlow = leader === null || this.#reports.delayMs(leader) >= this.#limitMs / 2
    if (this.#fault?.cause === 'peer-network' && isLinkSlow) return { cause: 'peer-network', detail }
    if (this.#isRecovering) return { cause: 'catching-up', detail }
    if (this.#pauses.isStarved || this.#applyLag.ms >= CAUGHT_UP_MS) return { cause: 'apply-lag', detail }
    return { cause: this.#writeLagMs >= CAUGHT_UP_MS ? 'disk-slow' : 'peer-network', detail }
  }

  #isolationFault(isUnbalanced: boolean): Fault | undefined {
    if (isUnbalanced) {
      return { cause: 'client-network', detail: "the load balancer's health checks reach only the other members" }
    }
    const detail = 'it cannot reach the name servers that other members reach, so its clients probably cannot reach it'
    return this.#nameServers.isIsolated ? { cause: 'client-network', detail } : undefined
  }

  #faultOf(member: string, lastContactMs: number): Fault | undefined {
    const report = this.#reports.freshOf(member)
    if (report !== undefined || lastContactMs < this.#limitMs) return report?.fault
    const failure = this.#deps.peers.dialFailureOf(member)
    const detail = `the leader has no contact with it${failure === undefined ? '' : `: ${failure.message}`}`
    return { cause: 'unreachable', detail }
  }

  #setStanding(isStale: boolean, isShedding: boolean): void {
    const { leadership } = this.#deps
    if (isStale === leadership.isStale && isShedding === this.#isShedding) return
    leadership.isStale = isStale
    this.#isShedding = isShedding
    for (const listener of this.#listeners) listener()
  }

  /**
   * Tells the leader, through Raft, not to choose this node as its successor. The first symptom is enough for that,
   * whereas a fault must last for a while. If all members share a fault, the leader therefore finds no successor by the
   * time it tries to step down, and leadership stays where it is.
   */
  #reportHealth(): void {
    const { state, options, clock, replica } = this.#deps
    const health = {
      diskSlow:
        this.#fault !== undefined ||
        state.slowDisk.isSlow(clock.monotonicMs()) ||
        this.#writeLagMs > options.slowDiskLimitMs,
      hasApplyLag: !this.#groupLag.isKnown || this.#applyLag.ms >= CAUGHT_UP_MS,
      isIsolated: this.#nameServers.isSuspect || this.#hadDescriptorAtMs < this.#nowMs,
    }
    // The leader learns only whether any of these is set.
    const isSuspect = Object.values(health).includes(true)
    if (isSuspect !== this.#isSuspect) replica.setHealth(health)
    this.#isSuspect = isSuspect
  }

  #report(): Report {
    const { leadership, machine } = this.#deps
    const chosen = this.#chosenLeader
    return {
      term: leadership.view.term,
      hasLeader: leadership.view.leader !== null,
      appliedIndex: machine.appliedIndex,
      nameServers: this.#nameServers.reached,
      ...(this.#faintLeader.isFaint && { isLeaderFaint: true }),
      ...(this.#nowMs - this.#starvedAtMs < this.#limitMs && { isStarved: true }),
      ...(this.#balancer.isChecked && { isChecked: true }),
      ...(this.#fault !== undefined && { fault: this.#fault }),
      ...(chosen !== undefined && this.#nowMs < chosen.untilMs && { chosenLeader: chosen.id }),
    }
  }
}

const seconds = ({ ms }: Lag): string => `at least ${(ms / 1_000).toFixed(1)} s`
