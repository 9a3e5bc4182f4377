/**
 * Runs the production Raft core and driver on simulated machines. The seed determines the whole run.
 *
 * A run has a fault phase, which checks safety, followed by a recovery phase, which also checks liveness.
 */
import { silentLog } from '../../src/lib/log.ts'
import { INVALID_MESSAGE } from '../../src/raft/core/message-validation.ts'
import { seededRandom, type Random } from '../../src/lib/prng.ts'
import { raftConfig, type RaftConfig } from '../../src/raft/protocol/config.ts'
import type { CommitPoint, FlushPolicy } from '../../src/raft/replication/flush-rule.ts'
import { Replica as RealReplica } from '../../src/raft/driver/replica.ts'
import type { RoleState } from '../../src/raft/protocol/ports.ts'
import type { Index, Membership, NodeId } from '../../src/raft/protocol/types.ts'
import { CommittedChecker } from '../checkers/committed.ts'
import { ElectionChecker } from '../checkers/elections.ts'
import { LogMatchingChecker } from '../checkers/log-matching.ts'
import { Violation } from '../../testkit/checkers/violation.ts'
import { Disk } from './disk.ts'
import { describe } from './describe.ts'
import { DurabilityChecker } from './durability-checker.ts'
import { Machine, newProcess, viewOf, type Process } from './machine.ts'
import { OpenDisk } from './open-disk.ts'
import { fastConfig } from './fast-config.ts'
import { Network, type Packet } from './network.ts'
import { LossReportChecker } from './loss-report-checker.ts'
import { Requests } from './requests.ts'
import { Counts } from '../runtime/counts.ts'
import { ProcessClock } from '../runtime/process-clock.ts'
import { Scheduler } from '../runtime/scheduler.ts'
import { Trace } from '../runtime/trace.ts'

/** The driver under test: the production class or a mutant. */
export type ReplicaClass = typeof RealReplica

export interface SimulationOptions {
  readonly seed: number
  readonly membership: Membership
  readonly config?: Partial<RaftConfig>
  readonly Replica?: ReplicaClass
  /** Receives one line per event and message. */
  readonly trace?: ((line: string) => void) | undefined
}

/** Awaited to run pending microtasks. */
const settled = Promise.resolve()

const POLL_INTERVAL_MS = 10

export class Simulation {
  readonly scheduler = new Scheduler()
  readonly random: Random
  readonly network: Network
  readonly machines = new Map<NodeId, Machine>()
  readonly committed = new CommittedChecker()
  readonly elections = new ElectionChecker()
  readonly matching = new LogMatchingChecker()
  readonly durability: DurabilityChecker
  readonly requests: Requests
  readonly counts = new Counts()
  readonly trace: Trace
  readonly #options: SimulationOptions
  readonly #config: RaftConfig
  readonly #memberships: Membership[] = []
  /** The highest commit index that any replica has reported. Later reads must observe it. */
  highestCommit: Index = 0
  violation: unknown
  #flushPolicy: FlushPolicy = 'durable'
  commitPoint: CommitPoint = 'durable'
  readonly #lossReports: LossReportChecker
  /** Processes whose in-flight messages are dropped. */
  readonly #lost = new Set<string>()
  /** Called for each sent message. Return true to crash the sender immediately. */
  crashAfterSend: ((packet: Packet) => boolean) | undefined

  constructor(options: SimulationOptions) {
    this.#options = options
    this.#config = raftConfig({ ...fastConfig, ...options.config })
    this.random = seededRandom(options.seed)
    this.trace = new Trace(options.trace)
    const { scheduler, random, counts } = this
    this.network = new Network({ scheduler, random, counts, deliver: (packet) => this.#deliver(packet) })
    this.durability = new DurabilityChecker({
      machine: (id) => this.machine(id),
      committed: this.committed,
      nowMs: () => scheduler.nowMs,
      hasMembershipChanged: () => this.#memberships.length > 1,
    })
    this.#lossReports = new LossReportChecker((delayMs, work) => scheduler.after(delayMs, work))
    this.requests = new Requests({
      processOf: (id) => this.machine(id).process,
      highestCommit: () => this.highestCommit,
      fail: (error) => this.fail(error),
    })
    const { voters, learners } = options.membership
    for (const id of [...voters, ...learners]) this.machines.set(id, new Machine(id))
    this.scheduler.after(POLL_INTERVAL_MS, () => this.#checkStatus())
  }

  get ids(): readonly NodeId[] {
    return [...this.machines.keys()]
  }

  machine(id: NodeId): Machine {
    const machine = this.machines.get(id)
    if (machine === undefined) throw new Error(`unknown machine ${id}`)
    return machine
  }

  /** The machine that claims leadership in the highest term, if any. */
  get leader(): Machine | undefined {
    let leader: Machine | undefined
    for (const machine of this.machines.values()) {
      const role = machine.process?.role
      if (role?.role === 'leader' && role.term > (leader?.process?.role.term ?? 0)) leader = machine
    }
    return leader
  }

  boot(id: NodeId): void {
    const machine = this.machine(id)
    if (machine.process !== undefined) return
    const incarnation = ++machine.incarnations
    const clock = new ProcessClock(this.scheduler, (work) => this.guard(work))
    const disk = new OpenDisk(
      machine.disk,
      {
        random: this.random,
        later: (delayMs, done) => this.scheduler.after(delayMs, () => clock.input(done)),
        digestAt: (index) => this.committed.digestAt(index),
        memberships: this.#memberships,
        rejected: (error) => this.fail(new Violation('payload', error.message)),
        onWrite: (index, entry, prevTerm) => this.matching.recordWrite(index, entry, prevTerm),
        diverged: (index) => this.#onDiverged(machine, index),
      },
      () => machine.faults,
    )
    const Replica = this.#options.Replica ?? RealReplica
    const replica = new Replica<number>({
      id,
      config: this.#config,
      peers: this.#options.membership,
      store: disk,
      stableStore: disk,
      transport: { send: (to, envelope) => this.#send({ from: id, to, incarnation, envelope }, machine) },
      clock,
      random: seededRandom(this.random.integer(0, 0xffffffff)),
      events: {
        committed: (index) => this.#onCommitted(machine, index),
        roleChanged: (state) => this.#roleChanged(machine, state),
        truncated: (index) => this.note(`${id} truncated ${index}`),
        snapshotInstalled: (state) => this.#onSnapshotInstalled(machine, state.start.index),
        fatal: (error) => this.#fatal(machine, error),
      },
      log: {
        ...silentLog,
        // Validation must neither reject a correct peer nor hide a bug behind a dropped message.
        warn: (fields, text) => {
          if (text === INVALID_MESSAGE) this.#fatal(machine, new Error(`${text}: ${JSON.stringify(fields)}`))
        },
      },
    })
    machine.process = newProcess({ incarnation, clock, replica, disk, committed: machine.disk.startIndex })
    this.note(`${id} starts, incarnation ${incarnation}`)
    this.guard(() => replica.start())
  }

  /** Drops all in-flight messages from the node's current process. */
  dropInFlight(id: NodeId): void {
    this.#lost.add(`${id}/${this.machine(id).process?.incarnation}`)
  }

  /** Calls `then` synchronously when the node's current process reports its next commit. */
  atCommit(id: NodeId, then: () => void): void {
    const { process: running } = this.machine(id)
    if (running !== undefined) running.atCommit = then
  }

  /** Kills the process. Changes that it has not yet written may be lost. */
  crash(id: NodeId): void {
    const machine = this.machine(id)
    if (machine.process === undefined) return
    machine.process.clock.die()
    machine.process = undefined
    machine.disk.crash(this.random)
    this.note(`${id} crashes`)
  }

  /** Cuts the machine's power, whether or not a process is running. Unsynced writes may be lost. */
  cutPower(id: NodeId): void {
    const machine = this.machine(id)
    machine.process?.clock.die()
    machine.process = undefined
    machine.disk.cutPower(this.random)
    this.note(`${id} loses power`)
  }

  /** Sets the durability that leaders require for a commit. */
  setFlushPolicy(policy: FlushPolicy): void {
    this.#flushPolicy = policy
    if (policy !== 'durable' && this.commitPoint === 'held') this.durability.commitsUnsynced = true
    const running = this.leader?.process
    running?.clock.input(() => this.#applyFlushDemand(running))
  }

  /** Kills the process and replaces its disk with an empty one. */
  wipe(id: NodeId): void {
    const machine = this.machine(id)
    this.crash(id)
    machine.wipedDisks.push({ disk: machine.disk, until: machine.incarnations + 1 })
    machine.disk = new Disk(machine.disk.serial + 1)
    this.note(`${id} is wiped`)
  }

  /** Runs until `untilMs`, letting promises settle between events. Throws the first violation. */
  async run(untilMs: number, isDone?: () => boolean): Promise<boolean> {
    while (this.scheduler.step(untilMs)) {
      await settled
      await settled
      await settled
      await settled
      if (this.violation !== undefined) throw this.violation
      if (isDone?.() === true) return true
    }
    return isDone?.() === true
  }

  guard(work: () => void): void {
    try {
      work()
    } catch (error) {
      this.fail(error)
    }
  }

  fail(error: unknown): void {
    this.violation ??= error
  }

  #send(packet: Packet, machine: Machine): void {
    const { message } = packet.envelope
    if (message.type === 'voteReply' && message.granted) {
      this.elections.recordVote(packet.from, machine.disk.serial, message.term, packet.to)
    }
    if (message.type === 'vote') this.elections.recordVote(packet.from, machine.disk.serial, message.term, packet.from)
    this.network.send(packet)
    if (this.crashAfterSend?.(packet) !== true) return
    const { incarnation } = packet
    this.scheduler.after(0, () => {
      if (machine.process?.incarnation !== incarnation) return
      this.note(`-- crash after sending ${message.type}`)
      this.counts.add('crash after send')
      this.crash(machine.id)
      this.scheduler.after(this.random.next() * 400, () => this.boot(machine.id))
    })
  }

  #deliver(packet: Packet): void {
    if (this.#lost.has(`${packet.from}/${packet.incarnation}`)) return
    const running = this.machine(packet.to).process
    if (running === undefined) return
    running.clock.input(() => {
      const { from, incarnation, envelope } = packet
      if ((running.peerIncarnations.get(from) ?? 0) < incarnation) {
        running.peerIncarnations.set(from, incarnation)
        running.peerSeenMs = this.scheduler.nowMs
        running.replica.peerStarted(from)
      }
      // Formatting messages dominates the run time, so do it only when tracing.
      if (this.#options.trace !== undefined) this.note(describe(envelope))
      running.replica.receive(from, envelope)
    })
  }

  #onCommitted(machine: Machine, index: Index): void {
    const running = this.#processOf(machine)
    const from = running.committed
    if (index < from) {
      throw new Violation('committed', `the commit index of ${machine.id} decreased from ${from} to ${index}`)
    }
    running.committed = index
    this.committed.committed(viewOf(machine), from, index, (at, entry) =>
      this.durability.isOnMajority(running, at, entry),
    )
    this.highestCommit = Math.max(this.highestCommit, index)
    running.replica.applied(index)
    this.note(`${machine.id} commits ${index}`)
    this.#applyFlushDemand(running)
    const { atCommit } = running
    running.atCommit = undefined
    atCommit?.()
  }

  /**
   * Mirrors the broker: a new leader reports losses and relaxes durability only after committing an entry of its term.
   */
  #applyFlushDemand(running: Process): void {
    const {
      role: { role, term },
      committed,
      disk,
      replica,
    } = running
    if (role !== 'leader' || disk.entryAt(committed)?.term !== term) return
    this.#lossReports.note(running, term)
    replica.setFlushPolicy(this.#flushPolicy, this.commitPoint)
  }

  /** Records a permitted loss of the committed entries from `first` onward. */
  #recordLoss(first: Index | undefined): void {
    if (first === undefined) return
    this.note(`committed entries from ${first} onward are lost`)
    this.counts.add('committed entries lost in power loss')
    this.committed.discardAfter(first - 1)
    this.highestCommit = Math.min(this.highestCommit, first - 1)
    for (const { disk, process: running } of this.machines.values()) {
      if (Math.max(disk.startIndex, running?.committed ?? 0) >= first) disk.hasLostEntries = true
    }
  }

  /** Mirrors the broker: a node that committed entries which the group then lost stops, and restarts with no data. */
  #onDiverged(machine: Machine, index: Index): never {
    if (!machine.disk.hasLostEntries) {
      throw new Violation('committed', `the leader conflicts with entries that ${machine.id} committed after ${index}`)
    }
    this.counts.add('resync of a diverged node')
    this.wipe(machine.id)
    this.scheduler.after(0, () => this.boot(machine.id))
    throw new Error(`injected: the log diverged after ${index}`)
  }

  /** Periodically checks replica status, which exposes state changes that emit no event. */
  #checkStatus(): void {
    for (const machine of this.machines.values()) {
      const { id, process: running } = machine
      if (running === undefined) continue
      const { commitIndex } = running.replica.status()
      if (commitIndex < running.committed) {
        this.fail(
          new Violation(
            'committed',
            `the commit index of ${id} is ${commitIndex}, but it already reported ${running.committed}`,
          ),
        )
      }
    }
    this.scheduler.after(POLL_INTERVAL_MS, () => this.#checkStatus())
  }

  #roleChanged(machine: Machine, role: RoleState): void {
    const running = this.#processOf(machine)
    running.role = role
    this.note(`${machine.id} is ${role.role} in term ${role.term}, leader: ${role.leader ?? 'none'}`)
    if (role.role !== 'leader') return
    this.elections.recordLeader(machine.id, role.term)
    const { electedUncleanly: isUntrusted, mayLackDurable } = running.replica.status()
    const lostFrom = isUntrusted ? this.durability.checkUntrustedElection(machine) : undefined
    this.#lossReports.elected(machine.id, isUntrusted, lostFrom !== undefined)
    if (mayLackDurable || this.durability.commitsUnsynced) this.#recordLoss(lostFrom)
    this.committed.checkLeader(viewOf(machine))
  }

  #onSnapshotInstalled(machine: Machine, index: Index): void {
    const running = this.#processOf(machine)
    running.committed = Math.max(running.committed, index)
    this.note(`${machine.id} installs a snapshot at ${index}`)
  }

  #fatal(machine: Machine, error: Error): void {
    if (!error.message.startsWith('injected')) this.fail(error)
    this.note(`${machine.id} exits: ${error.message}`)
    this.crash(machine.id)
  }

  #processOf(machine: Machine): Process {
    if (machine.process === undefined) throw new Error(`${machine.id} emitted an event while down`)
    return machine.process
  }

  note(line: string): void {
    this.trace.write(this.scheduler.nowMs, line)
  }
}
