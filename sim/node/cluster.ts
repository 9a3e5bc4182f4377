/**
 * Runs the production code of a broker group and its name servers in one process, with simulated time, network and
 * disks.
 */
import { startBroker } from '../../src/server/main.ts'
import { errorCode, errorMessage } from '../../src/lib/errors.ts'
import { silentLog } from '../../src/lib/log.ts'
import { seededRandom, type Random } from '../../src/lib/prng.ts'
import { ElectionChecker } from '../checkers/elections.ts'
import { LogMatchingChecker } from '../checkers/log-matching.ts'
import { Counts } from '../world/counts.ts'
import { ProcessClock } from '../world/process-clock.ts'
import { Scheduler } from '../world/scheduler.ts'
import { settle } from '../world/settle.ts'
import { Trace } from '../world/trace.ts'
import { Violation } from '../../testkit/checkers/violation.ts'
import { Copies } from './copies.ts'
import { Disk } from './disk.ts'
import { DiskView } from './disk-view.ts'
import { Dropped } from './dropped.ts'
import { showEntries } from './entries-written.ts'
import { type Machine, type NodeProcess, type Place } from './machine.ts'
import { expectWindow } from './memory-bounds.ts'
import { ModeWatch } from './mode-watch.ts'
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
import type { Link } from './simulated-socket.ts'
import { StreamNetwork, type Endpoint } from './stream-network.ts'
import { WallClocks } from './wall-clocks.ts'
import { WriteLog } from './write-log.ts'

export interface ClusterDeps {
  readonly seed: number
  readonly nodes: number
  /** Initial flush and replication modes. */
  readonly modes: Modes
  readonly reservedHours?: number
  /** Lowers the memory limits so that the overload workload reaches them. */
  readonly isCrowded?: boolean
  readonly trace?: ((line: string) => void) | undefined
}

/** Disk errors that justify a node exiting. */
const DISK_ERRORS = /EIO|ENOSPC|EROFS/
const REBOOT_MS = 300
const CLEAR_MS = 60_000

export class Cluster {
  readonly scheduler = new Scheduler()
  readonly counts = new Counts()
  readonly elections = new ElectionChecker()
  readonly #matching = new LogMatchingChecker()
  readonly random: Random
  readonly network: StreamNetwork
  readonly trace: Trace
  readonly modes: ModeWatch
  readonly copies: Copies
  readonly dropped = new Dropped(this.counts)
  readonly wallClocks: WallClocks
  /** Ids of machines that have lost power at least once. */
  readonly lostPower = new Set<string>()
  readonly memory: MemoryBounds
  readonly nameServers: readonly NameServer[]
  readonly #settings: NodeSettings
  #machines: readonly Machine[]
  #pids = 100
  #violation: unknown

  constructor(deps: ClusterDeps) {
    this.memory = memoryBoundsOf(deps.isCrowded === true)
    this.#settings = { ...deps.modes, reservedHours: deps.reservedHours ?? RESERVED_HOURS, memory: this.memory }
    this.modes = new ModeWatch(deps.modes)
    this.random = seededRandom(deps.seed)
    this.trace = new Trace(deps.trace)
    const { scheduler, random, counts, trace } = this
    const onUnread = (link: Link, bytes: number): void => this.guard(() => expectWindow(link, bytes))
    this.network = new StreamNetwork({ scheduler, random, counts, trace, onUnread })
    const endpoint = (host: string): Endpoint => this.endpoint(host)
    this.nameServers = NAMESRV_HOSTS.map((host) => new NameServer(host, { network: this.network, endpoint }))
    this.wallClocks = new WallClocks(scheduler)
    this.copies = new Copies({ scheduler, modes: this.modes, machines: () => this.#machines, voters: deps.nodes })
    const group = Array.from({ length: deps.nodes }, (_, at) => placeOf(at))
    this.#machines = group.map((place) => this.#machine(place, group))
  }

  /** All machines, including removed ones. */
  get machines(): readonly Machine[] {
    return this.#machines
  }

  /** Creates a machine that is not yet a member of the group. */
  addMachine(): Machine {
    const place = placeOf(this.#machines.length)
    const group = this.#machines.filter(({ isGone }) => !isGone).map(({ id, host }) => ({ id, host }))
    const machine = this.#machine(place, [...group, place])
    this.#machines = [...this.#machines, machine]
    return machine
  }

  #machine({ id, host }: Place, group: readonly Place[]): Machine {
    const disk = this.newDisk()
    const writes = new WriteLog({
      nowMs: () => this.scheduler.nowMs,
      bounds: flushBounds,
      wrote: (bytes) => this.guard(() => showEntries(bytes, this.#matching)),
    })
    return {
      id,
      host,
      group,
      disk,
      writes,
      process: undefined,
      isGone: false,
      missing: undefined,
      boots: 0,
      ambushIn: undefined,
    }
  }

  newDisk(): Disk {
    return new Disk(this.random, this.counts)
  }

  /** True if a clock jump was injected, which shifts the due times of timer messages. */
  get isTimeShifted(): boolean {
    return this.counts.of('jumpClock') > 0
  }

  get hosts(): readonly string[] {
    return this.machines.map(({ host }) => host)
  }

  /** The leader, if one is ready to serve requests. */
  get leader(): Machine | undefined {
    return this.machines.find(({ process: running }) => {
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
    const { host, id, disk, writes } = machine
    const pid = this.#pids++
    const clock = new ProcessClock(this.scheduler, (work) => this.guard(work))
    const running: NodeProcess = { pid, host, clock, broker: undefined }
    machine.process = running
    const view = new DiskView({
      disk,
      writes,
      dropped: this.dropped,
      clock,
      scheduler: this.scheduler,
      ambush: () => this.#isAmbushed(machine, running),
    })
    this.note(`${id} starts with pid ${pid}`)
    clock.input(() => {
      startBroker(nodeConfiguration(machine, this.#settings), {
        log: silentLog,
        clock,
        random: seededRandom(this.random.integer(0, 0xffffffff)),
        pid,
        bootId: () => `${id}-${machine.boots}`,
        fileSystem: view,
        openDatabase: view.openDatabase,
        sockets: this.network.socketsOf(running),
        onStatus: ({ role, term, leader, isReady }) => {
          this.note(`${id} is ${role}${isReady ? ' (ready)' : ''} in term ${term}, leader ${leader ?? 'unknown'}`)
          if (role === 'leader') this.guard(() => this.elections.leads(id, term))
        },
      }).then(
        (broker) => {
          running.broker = broker
          void broker.ended.then((reason) => this.#ended(machine, running, reason))
        },
        (error: unknown) => this.#ended(machine, running, error),
      )
    })
  }

  /** Kills the process. Its unsynced writes survive in the page cache. */
  kill(machine: Machine): void {
    const { process: running } = machine
    if (running === undefined) return
    this.#end(machine, running)
    this.network.die(running)
    this.note(`${machine.id} is killed`)
  }

  /**
   * Simulates a power loss, even if no process is running. Unsynced writes survive partially, or not at all if
   * `isClean`.
   */
  powerLoss(machine: Machine, isClean = false): void {
    const { process: running } = machine
    if (running !== undefined) {
      this.#end(machine, running)
      this.network.vanish(running)
    }
    machine.disk.powerLoss(machine.disk.random, isClean ? 0 : undefined)
    machine.writes.powerLost(machine.disk)
    machine.boots++
    this.lostPower.add(machine.id)
    this.note(`${machine.id} loses power`)
  }

  /** Kills the process and replaces the disk with an empty one. */
  wipe(machine: Machine): void {
    this.kill(machine)
    machine.disk = this.newDisk()
    machine.disk.isReplacement = true
    machine.writes.replaced()
    this.note(`${machine.id} is wiped`)
  }

  /** Runs until `untilMs` or `isDone`, draining microtasks between events. Throws the first violation. */
  async run(untilMs: number, isDone?: () => boolean): Promise<boolean> {
    while (this.scheduler.step(untilMs)) {
      await settle()
      if (this.#violation !== undefined) throw this.#violation
      if (isDone?.() === true) return true
    }
    return isDone?.() === true
  }

  /** Runs the remaining events during teardown, ignoring violations. */
  async clear(isDone: () => boolean): Promise<void> {
    const endMs = this.scheduler.nowMs + CLEAR_MS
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

  note(line: string): void {
    this.trace.write(this.scheduler.nowMs, line)
  }

  #end(machine: Machine, running: NodeProcess): void {
    running.clock.die()
    machine.process = undefined
    machine.ambushIn = undefined
  }

  #ended(machine: Machine, running: NodeProcess, reason: unknown): void {
    if (machine.process !== running) return
    this.note(`${machine.id} exits: ${errorMessage(reason)}`)
    const text = `${errorCode(reason) ?? ''} ${errorMessage(reason)}`
    if (errorCode(reason) === 'BROKER_REMOVED') machine.isGone = true
    else if (!DISK_ERRORS.test(text))
      this.fail(new Violation('unexpected-exit', `${machine.id} exited unexpectedly: ${text}`))
    this.kill(machine)
    if (!machine.isGone) this.scheduler.after(REBOOT_MS, () => this.boot(machine))
  }

  #isAmbushed(machine: Machine, running: NodeProcess): boolean {
    if (machine.process !== running || machine.ambushIn === undefined) return false
    if (--machine.ambushIn > 0) return false
    this.counts.add('crash during write')
    const isPowerLoss = this.random.next() < 0.5
    if (isPowerLoss) this.powerLoss(machine)
    else this.kill(machine)
    this.scheduler.after(this.random.next() * 1500, () => this.boot(machine))
    return true
  }
}

function placeOf(at: number): Place {
  return { id: `n${at}`, host: `10.0.0.${at + 1}` }
}
