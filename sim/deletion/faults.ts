/**
 * Faults that could make a broker group delete messages: a wrong clock, a differing file, and a disk that other files
 * fill.
 */
import type { Random } from '../../src/lib/prng.ts'
import type { Cluster } from '../node/cluster.ts'
import { environmentSteps, type Schedule } from '../node/fault-schedule.ts'
import { environmentFaults, type Fault, pick } from '../node/faults.ts'
import { BROKER, type Machine } from '../node/machine.ts'
import type { Operator } from '../node/operator.ts'

export interface Harness {
  readonly cluster: Cluster
  readonly operator: Operator
  /** A minority of each group. Only these get a wrong clock or a differing file. */
  readonly victims: readonly Machine[]
}

const HOUR_MS = 3_600_000
const RESTART_MS = 1_000
/** Above `diskSpaceCleanForciblyRatio`, and with room for every write. */
export const FOREIGN_RATIO = 0.92

/** Every one of these deletes messages that the group's settings keep. */
const HARMFUL_FILE = { fileReservedTime: '0', cleanFileForciblyEnable: 'true', diskSpaceCleanForciblyRatio: '30' }

const drawClockError = (random: Random): number =>
  pick([0, 0.01, 8, 8, 100, 24 * 400], random) * HOUR_MS * (random.next() < 0.7 ? 1 : -1)

/** A wrong clock or file matters most on the leader. */
function electLater({ cluster, operator }: Harness, machine: Machine): void {
  cluster.scheduler.after(RESTART_MS, () => operator.transferLeader(machine.id, machine.brokerName))
}

function restart(harness: Harness, machine: Machine): void {
  if (machine.isRemoved) return
  harness.cluster.kill(machine)
  harness.cluster.boot(machine)
  electLater(harness, machine)
}

const faults = {
  ...environmentFaults,
  stepClock(harness, random) {
    const machine = pick(harness.victims, random)
    const clock = machine.process?.clock
    machine.clockErrorMs = drawClockError(random)
    clock?.jump(machine.clockErrorMs - clock.aheadMs)
    electLater(harness, machine)
  },
  restartWithWrongClock(harness, random) {
    const machine = pick(harness.victims, random)
    machine.clockErrorMs = drawClockError(random)
    restart(harness, machine)
  },
  restartWithOtherFile(harness, random) {
    const machine = pick(harness.victims, random)
    machine.properties = { ...machine.properties, ...HARMFUL_FILE }
    restart(harness, machine)
  },
  /** The new member has the file that the group started with. */
  replaceMember(harness, random) {
    const { cluster, operator } = harness
    const replaced = operator.replace(pick(cluster.machinesOf(BROKER), random))
    void replaced.then(() => electLater(harness, pick(cluster.machinesOf(BROKER).slice(-1), random)))
  },
  foreignFiles({ cluster }, random) {
    const disks = cluster.machines.map(({ disk }) => disk)
    for (const disk of disks) disk.faults.foreignRatio = FOREIGN_RATIO
    cluster.scheduler.after(2_000 + random.next() * 10_000, () => {
      for (const disk of disks) disk.faults.foreignRatio = 0
    })
  },
  deleteExpired({ operator }) {
    operator.deleteExpired()
  },
} satisfies Record<string, Fault<Harness>>

const frequencies = {
  kill: [0.5, 0.5],
  powerLoss: [0.3, 0.4],
  powerLossAll: [0.2, 0.2],
  isolate: [0.2, 0.3],
  stall: [0.2, 0.3],
  resetConnections: [0.3, 0.5],
  stepClock: [0.6, 0.7],
  restartWithWrongClock: [0.6, 0.7],
  restartWithOtherFile: [0.5, 0.5],
  replaceMember: [0.3, 0.3],
  foreignFiles: [0.25, 0.5],
  deleteExpired: [1, 2],
} as const

export const schedule: Schedule<Harness, keyof typeof frequencies> = {
  faults,
  frequencies,
  runLongSteps: environmentSteps,
}
