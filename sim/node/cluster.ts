/**
 * Runs the production code of broker groups and their name servers in one process, with simulated time, network and
 * disks.
 */
import { TASK_BUG_MESSAGE } from '../../src/broker/foundation/tasks/task.ts'
import type { AnyFeature } from '../../src/broker/foundation/api/feature.ts'
import type { BrokerOptions } from '../../src/broker/foundation/config/options.ts'
import { startBroker } from '../../src/server/main.ts'
import type { BrokerParts } from '../../src/server/running-broker.ts'
import { present } from '../../src/lib/assert.ts'
import { errorCode, errorMessage } from '../../src/lib/errors.ts'
import { type Log, silentLog } from '../../src/lib/log.ts'
import { seededRandom, type Random } from '../../src/lib/prng.ts'
import { ElectionChecker } from '../checkers/elections.ts'
import { LogMatchingChecker } from '../checkers/log-matching.ts'
import { Counts } from '../runtime/counts.ts'
import { ProcessClock } from '../runtime/process-clock.ts'
import { Scheduler } from '../runtime/scheduler.ts'
import { settle } from '../runtime/settle.ts'
import { Trace } from '../runtime/trace.ts'
import { Violation } from '../../testkit/checkers/violation.ts'
import { ReplicaCountChecker } from './replica-count-checker.ts'
import type { DeclaredLoss } from './declared-loss.ts'
import { Disk } from './disk.ts'
import { simulatedSandbox } from './simulated-sandbox.ts'
import { DiskView } from './disk-view.ts'
import { earlyGapsFeature } from './early-gaps.ts'
import { lostCommitsFeature } from './lost-commits.ts'
import { ExpiredMessages } from './expired-messages.ts'
import { reportEntries } from './written-entries.ts'
import { BROKER, type Machine, nameOf, type NodeProcess, type NodeAddress } from './machine.ts'
import { expectWindow } from './peer-window.ts'
import { ModeTracker } from './mode-tracker.ts'
import { NameServer, NAMESRV_HOSTS } from './name-server.ts'
import {
  flushBounds,
  memoryBoundsOf,
  nodeConfiguration,
  RESERVED_HOURS,
  type MemoryBounds,
  type Modes,
  type NodeSettings,
} from './node-options.ts'
import type { Link, Endpoint } from './simulated-socket.ts'
import { StreamNetwork } from './stream-network.ts'
import { WallClocks } from './wall-clocks.ts'
import { WriteLog } from './write-log.ts'
import type { NodeContext } from '../../src/broker/features.ts'

export interface ClusterDeps {
  readonly seed: number
  /** The size of the first group. */
  readonly nodes: number
  /** Initial flush and replication modes. */
  readonly modes: Modes
  readonly reservedHours?: number
  /** Lowers the memory limits so that the overload workload reaches them. */
  readonly hasLowLimits?: boolean
  /** Queues skip offsets after their first message (`early-gaps.ts`). */
  readonly hasEarlyGaps?: boolean
  /** A power loss may undo commits (`lost-commits.ts`). */
  readonly losesCommits?: boolean
  /** Lowers the size of the tier's objects, so that a run has many. */
  readonly tierPackBytes?: number
  /** Adds the logs of the nodes to the trace. */
  readonly tracesLogs?: boolean
  readonly trace?: ((line: string) => void) | undefined
}

export interface Tool {
  readonly machine: Machine
  readonly options: BrokerOptions
  readonly parts: BrokerParts & Required<Pick<BrokerParts, 'fileSystem'>>
}

interface GroupCheckers {
  readonly elections: ElectionChecker
  readonly matching: LogMatchingChecker
  /** When its leaders became ready. */
  readonly ready: { readonly term: number; readonly atMs: number }[]
}

const newCheckers = (): GroupCheckers => ({
  elections: new ElectionChecker(),
  matching: new LogMatchingChecker(),
  ready: [],
})

/** Disk errors that justify a node exiting. */
const DISK_ERRORS = /EIO|ENOSPC|EROFS/
const STEPS_PER_RECOUNT = 500
const REBOOT_MS = 300
const DRAIN_MS = 60_000

export class Cluster {
  readonly scheduler = new Scheduler()
  readonly counts = new Counts()
  readonly random: Random
  readonly network: StreamNetwork
  readonly trace: Trace
  readonly modes: ModeTracker
  readonly copies: ReplicaCountChecker
  readonly expired: ExpiredMessages
  readonly wallClocks: WallClocks
  /** What the groups have declared. Undefined until the faults have ended, and in scopes that allow no loss. */
  declared: DeclaredLoss | undefined
  /** Ids of machines that have lost power at least once. */
  readonly lostPower = new Set<string>()
  /** An operator has forced an election. */
  wasForced = false
  readonly losesCommits: boolean
  readonly memory: MemoryBounds
  readonly nameServers: readonly NameServer[]
  /** What the build that is installed on a machine has beyond this one. It takes effect at the next start. */
  moreFeaturesOf: (machine: Machine) => readonly AnyFeature[] = () => []
  /** Further settings of a machine. They take effect at the next start. */
  propertiesOf: (machine: Machine) => Readonly<Record<string, string | number>> = () => ({})
  /** A power loss only kills the process of such a machine. */
  hasBattery: (machine: Machine) => boolean = () => false
  objectStoreOf: ((machine: Machine, clock: ProcessClock) => NodeContext['openObjectStore']) | undefined
  readonly #settings: NodeSettings
  readonly #tracesLogs: boolean
  /** By brokerName. */
  readonly #groups = new Map<string, GroupCheckers>()
  #machines: readonly Machine[] = []
  #nextPid = 100
  #formerTerms = 0
  #steps = 0
  readonly #ownFeatures: readonly AnyFeature[]
  #violation: unknown

  constructor(deps: ClusterDeps) {
    this.memory = memoryBoundsOf(deps.hasLowLimits === true)
    this.#settings = {
      ...deps.modes,
      reservedHours: deps.reservedHours ?? RESERVED_HOURS,
      memory: this.memory,
      tierPackBytes: deps.tierPackBytes,
    }
    this.losesCommits = deps.losesCommits === true
    this.#ownFeatures = [
      ...(deps.hasEarlyGaps === true ? [earlyGapsFeature] : []),
      ...(this.losesCommits ? [lostCommitsFeature] : []),
    ]
    this.expired = new ExpiredMessages(this.counts, this.scheduler, this.#settings.reservedHours * 3_600_000)
    this.modes = new ModeTracker(deps.modes, this.scheduler)
    this.random = seededRandom(deps.seed)
    this.trace = new Trace(deps.trace)
    const { scheduler, random, counts, trace } = this
    const onUnread = (link: Link, bytes: number): void => {
      // The copy of a queue arrives in entries that are larger than the window of these runs.
      if (!this.hasSeveralGroups) this.guard(() => expectWindow(link, bytes))
    }
    this.network = new StreamNetwork({ scheduler, random, counts, trace, onUnread })
    const endpoint = (host: string): Endpoint => this.endpoint(host)
    this.nameServers = NAMESRV_HOSTS.map((host) => new NameServer(host, { network: this.network, endpoint }))
    this.wallClocks = new WallClocks(scheduler)
    this.copies = new ReplicaCountChecker({
      scheduler,
      modes: this.modes,
      machines: () => this.#machines,
      voters: deps.nodes,
      hasSeveralGroups: () => this.hasSeveralGroups,
    })
    this.#tracesLogs = deps.tracesLogs === true
    this.addGroup(BROKER, deps.nodes)
  }

  get hasSeveralGroups(): boolean {
    return this.#groups.size > 1
  }

  /** The number of terms that had a leader, in all groups. */
  get terms(): number {
    return [...this.#groups.values()].reduce((sum, { elections }) => sum + elections.terms, this.#formerTerms)
  }

  /** Creates the machines of a broker group, without starting them. */
  addGroup(brokerName: string, nodes: number): readonly Machine[] {
    const group = Array.from({ length: nodes }, (_, index) => nodeAddressOf(index, this.#groups.size))
    this.#groups.set(brokerName, newCheckers())
    const machines = group.map((node) => this.#createMachine(brokerName, node, group))
    this.#machines = [...this.#machines, ...machines]
    return machines
  }

  machinesOf(brokerName: string): readonly Machine[] {
    return this.#machines.filter((machine) => machine.brokerName === brokerName)
  }

  /** All machines, including removed ones. */
  get machines(): readonly Machine[] {
    return this.#machines
  }

  /** Creates a machine that is not yet a member of the first group. */
  addMachine(): Machine {
    const machines = this.machinesOf(BROKER)
    const node = nodeAddressOf(machines.length, 0)
    const group = machines.filter(({ isRemoved }) => !isRemoved).map(({ id, host }) => ({ id, host }))
    const machine = this.#createMachine(BROKER, node, [...group, node])
    this.#machines = [...this.#machines, machine]
    return machine
  }

  #checkersOf(brokerName: string): GroupCheckers {
    return present(this.#groups.get(brokerName), 'a known group')
  }

  #createMachine(brokerName: string, { id, host }: NodeAddress, group: readonly NodeAddress[]): Machine {
    const disk = this.newDisk()
    const writes = new WriteLog({
      nowMs: () => this.scheduler.nowMs,
      bounds: flushBounds,
      wrote: (bytes) => this.guard(() => reportEntries(bytes, this.#checkersOf(brokerName).matching)),
    })
    return {
      brokerName,
      metadataBrokerName: '',
      id,
      host,
      group,
      disk,
      writes,
      process: undefined,
      isRemoved: false,
      missing: undefined,
      boots: 0,
      crashAfterOps: undefined,
    }
  }

  newDisk(): Disk {
    return new Disk(this.random, this.counts)
  }

  /** When the group first had a ready leader in `term` or a later one, by `wallClocks`. By default, the present. */
  electedMs(brokerName: string, term: number): number {
    return this.#checkersOf(brokerName).ready.find((leader) => leader.term >= term)?.atMs ?? this.wallClocks.nowMs
  }

  get hosts(): readonly string[] {
    return this.machines.map(({ host }) => host)
  }

  /** The leader of the first group. */
  get leader(): Machine | undefined {
    return this.leaderOf(BROKER)
  }

  /** The leader, if one is ready to serve requests. */
  leaderOf(brokerName: string): Machine | undefined {
    return this.machinesOf(brokerName).find(({ process: running }) => {
      const status = running?.broker?.status
      return status?.role === 'leader' && status.isReady
    })
  }

  endpoint(host: string): Endpoint {
    return { host, clock: new ProcessClock(this.scheduler, (work) => this.guard(work)) }
  }

  async startNameServers(): Promise<void> {
    await Promise.all(this.nameServers.map((server) => server.start()))
  }

  boot(machine: Machine): void {
    if (machine.process !== undefined) return
    const { brokerName, host, id, disk, writes } = machine
    const name = nameOf(machine)
    const pid = this.#nextPid++
    const clock = new ProcessClock(this.scheduler, (work) => this.guard(work))
    clock.jump(machine.clockErrorMs ?? 0)
    const running: NodeProcess = { pid, host, clock, broker: undefined }
    machine.process = running
    const view = new DiskView({
      disk,
      writes,
      expired: this.expired,
      clock,
      scheduler: this.scheduler,
      injectCrash: () => this.#injectCrash(machine, running),
    })
    this.log(`${name} starts with pid ${pid}`)
    clock.input(() => {
      startBroker(nodeConfiguration(machine, this.#settings, this.propertiesOf(machine)), {
        log: this.#logOf(name),
        clock,
        random: seededRandom(this.random.integer(0, 0xffffffff)),
        pid,
        moreFeatures: [...this.#ownFeatures, ...this.moreFeaturesOf(machine)],
        bootId: () => `${id}-${machine.boots}`,
        fileSystem: view,
        openDatabase: view.openDatabase,
        ...(this.objectStoreOf && { openObjectStore: this.objectStoreOf(machine, clock) }),
        createSandbox: () => simulatedSandbox(clock),
        sockets: this.network.socketsOf(running),
        onOwners: (owners) => {
          running.owners = owners
        },
        onStatus: ({ role, term, leader, isReady }) => {
          this.log(`${name} is ${role}${isReady ? ' (ready)' : ''} in term ${term}, leader ${leader ?? 'unknown'}`)
          if (role !== 'leader') return
          const { elections, ready } = this.#checkersOf(brokerName)
          this.guard(() => elections.recordLeader(id, term))
          if (isReady) ready.push({ term, atMs: this.wallClocks.nowMs })
        },
      }).then(
        (broker) => {
          running.broker = broker
          void broker.ended.then((reason) => this.#onExit(machine, running, reason))
        },
        (error: unknown) => this.#onExit(machine, running, error),
      )
    })
  }

  /** Starts an offline tool on a stopped machine. No broker starts there until the tool is killed. */
  startTool(machine: Machine): Tool {
    const { host, id, disk, writes } = machine
    const { expired, scheduler } = this
    const pid = this.#nextPid++
    const clock = new ProcessClock(scheduler, (work) => this.guard(work))
    machine.process = { pid, host, clock, broker: undefined }
    const view = new DiskView({ disk, writes, expired, clock, scheduler, injectCrash: () => false })
    const parts = {
      log: this.#logOf(nameOf(machine)),
      clock,
      random: seededRandom(this.random.integer(0, 0xffffffff)),
      pid,
      bootId: () => `${id}-${machine.boots}`,
      fileSystem: view,
      openDatabase: view.openDatabase,
    }
    return { machine, options: nodeConfiguration(machine, this.#settings, this.propertiesOf(machine)).options, parts }
  }

  /** Call when a group is destroyed, because its successor uses the same terms and indexes. */
  forgetHistory(brokerName: string): void {
    this.#formerTerms += this.#checkersOf(brokerName).elections.terms
    this.#groups.set(brokerName, newCheckers())
  }

  /** Kills the process. Its unsynced writes survive in the page cache. */
  kill(machine: Machine): void {
    const { process: running } = machine
    if (running === undefined) return
    this.#terminate(machine, running)
    this.network.closeProcess(running)
    this.log(`${nameOf(machine)} is killed`)
  }

  /**
   * Simulates a power loss, even if no process is running. Unsynced writes survive partially, or not at all if
   * `isClean`.
   */
  powerLoss(machine: Machine, isClean = false): void {
    if (this.hasBattery(machine)) return this.kill(machine)
    const { process: running } = machine
    if (running !== undefined) {
      this.#terminate(machine, running)
      this.network.powerOff(running)
    }
    machine.disk.powerLoss(machine.disk.random, isClean ? 0 : undefined)
    machine.writes.powerLost(machine.disk)
    machine.boots++
    this.lostPower.add(machine.id)
    this.log(`${nameOf(machine)} loses power`)
  }

  /** Kills the process and replaces the disk with an empty one. */
  wipe(machine: Machine): void {
    this.kill(machine)
    machine.disk = this.newDisk()
    machine.disk.isReplacement = true
    machine.writes.replaced()
    this.log(`${nameOf(machine)} is wiped`)
  }

  /** Runs until `untilMs` or `isDone`, draining microtasks between events. Throws the first violation. */
  async run(untilMs: number, isDone?: () => boolean): Promise<boolean> {
    while (this.scheduler.step(untilMs)) {
      await settle()
      if (++this.#steps % STEPS_PER_RECOUNT === 0) this.#recount()
      if (this.#violation !== undefined) throw this.#violation
      if (isDone?.() === true) return true
    }
    return isDone?.() === true
  }

  /** Runs the remaining events during teardown, ignoring violations. */
  async drain(isDone: () => boolean): Promise<void> {
    const endMs = this.scheduler.nowMs + DRAIN_MS
    while (!isDone() && this.scheduler.step(endMs)) await settle()
  }

  guard(work: () => void): void {
    try {
      work()
    } catch (error) {
      this.fail(error)
    }
  }

  fail(error: unknown): void {
    this.#violation ??= error
  }

  log(line: string): void {
    this.trace.write(this.scheduler.nowMs, line)
  }

  #logOf(name: string): Log {
    const write = (fields: object, message: string): void => {
      if (!this.#tracesLogs) return
      const values = Object.entries(fields).map(([key, value]) => ` ${key}=${describe(value)}`)
      this.log(`${name} logs: ${message}${values.join('')}`)
    }
    // A node survives a bug in a background task, but the simulation must not.
    const error = (fields: object, message: string): void => {
      write(fields, message)
      if (message === TASK_BUG_MESSAGE) this.fail(new Error(`on ${name}, ${message}: ${JSON.stringify(fields)}`))
    }
    return { ...silentLog, info: write, warn: write, error }
  }

  /**
   * Checks that the ledger of every replica equals a recount of its tables. The digest compares the owners across
   * replicas.
   */
  #recount(): void {
    for (const machine of this.machines) {
      const [first] = machine.process?.owners?.discrepancies() ?? []
      if (first !== undefined) this.fail(new Violation('ledger', `on ${nameOf(machine)}, ${first}`))
    }
  }

  #terminate(machine: Machine, running: NodeProcess): void {
    running.clock.die()
    this.wallClocks.endShift(running.clock)
    machine.process = undefined
    machine.crashAfterOps = undefined
  }

  #onExit(machine: Machine, running: NodeProcess, reason: unknown): void {
    if (machine.process !== running) return
    this.log(`${nameOf(machine)} exits: ${errorMessage(reason)}`)
    const text = `${errorCode(reason) ?? ''} ${errorMessage(reason)}`
    if (errorCode(reason) === 'BROKER_REMOVED') machine.isRemoved = true
    else if (!DISK_ERRORS.test(text)) {
      this.fail(new Violation('unexpected-exit', `${nameOf(machine)} exited unexpectedly: ${text}`))
    }
    this.kill(machine)
    if (!machine.isRemoved) this.scheduler.after(REBOOT_MS, () => this.boot(machine))
  }

  #injectCrash(machine: Machine, running: NodeProcess): boolean {
    if (machine.process !== running || machine.crashAfterOps === undefined) return false
    if (--machine.crashAfterOps > 0) return false
    this.counts.add('crash during write')
    const isPowerLoss = this.random.next() < 0.5
    if (isPowerLoss) this.powerLoss(machine)
    else this.kill(machine)
    this.scheduler.after(this.random.next() * 1500, () => this.boot(machine))
    return true
  }
}

function nodeAddressOf(index: number, group: number): NodeAddress {
  return { id: `n${index}`, host: `10.${group}.0.${index + 1}` }
}

const describe = (value: unknown): string => (value instanceof Error ? value.message : JSON.stringify(value))
