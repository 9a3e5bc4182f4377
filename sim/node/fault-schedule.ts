/** Derives the fault schedule of a run from its seed. */
import { flipRandomBit } from '../../src/local-cluster/faults/bit-flips.ts'
import type { Random } from '../../src/lib/prng.ts'
import { Steps, stepRandom } from '../runtime/steps.ts'
import { noDiskFaults } from './disk.ts'
import { powerLossAfterLossReport } from './loss-report-fault.ts'
import type { Harness } from './harness.ts'
import { PEER_PORT } from './machine.ts'
import { noStreamFaults } from './stream-network.ts'
import { type Fault, faults, type FaultName } from './faults.ts'

const DURATION_MS = 8000

/** For each fault: the fraction of runs that enable it, and its relative frequency within those runs. */
type Frequencies<Name extends string> = Readonly<Record<Name, readonly [runs: number, weight: number]>>
type Environment = Pick<Harness, 'cluster'>

const nodeFrequencies: Frequencies<FaultName> = {
  kill: [0.7, 1],
  powerLoss: [0.6, 1],
  powerLossAll: [0.3, 0.4],
  crashDuringWrite: [0.4, 1],
  isolate: [0.3, 0.7],
  isolateLeader: [0.5, 1],
  flap: [0.3, 0.5],
  cutOneWay: [0.3, 0.7],
  resetConnections: [0.4, 1],
  stall: [0.3, 0.7],
  jumpClock: [0.2, 0.5],
  failSync: [0.2, 0.4],
  fillDisk: [0.2, 0.4],
  readOnlyDisk: [0.1, 0.3],
  slowDisk: [0.3, 0.7],
  slowDisks: [0.2, 0.4],
  corruptDisk: [0.2, 0.4],
  wipe: [0.15, 0.3],
  killNamesrv: [0.2, 0.4],
  isolateNamesrv: [0.2, 0.4],
  transfer: [0.3, 0.7],
  changeMode: [0.15, 0.5],
  addMember: [0.2, 0.4],
  removeMember: [0.2, 0.4],
  replaceMember: [0.2, 0.4],
  deleteExpired: [0.4, 2],
  createTopic: [1, 0.7],
  wipeLeader: [0.35, 1.2],
  hideLeader: [0.2, 0.4],
  failJournals: [0.2, 0.4],
  loseJournal: [0.2, 0.4],
}

function drawNetworkFaults({ cluster }: Environment, random: Random): void {
  cluster.network.faults = {
    maxDelayMs: random.next() < 0.7 ? 1 : 20,
    slowRate: random.next() < 0.4 ? 0.05 : 0,
    slowMs: 200,
    sliceRate: random.next() < 0.5 ? 0.3 : 0,
  }
}

function drawDiskFaults({ cluster }: Environment, random: Random): void {
  for (const { disk } of cluster.machines) {
    const maxSyncMs = 1 + random.next() * 8
    // A node overlaps its flushes if none of them is fast.
    const addedSyncMs = maxSyncMs > 4 ? 1 : 0
    disk.faults = { ...noDiskFaults(), maxSyncMs, addedSyncMs, slowSyncMs: random.next() < 0.5 ? 100 : 900 }
  }
}

/** In some runs, flips one bit in a share of the writes between peers. */
function drawBitFlips({ cluster }: Environment, random: Random): void {
  if (random.next() >= 0.15) return
  const rate = random.next() < 0.5 ? 0.003 : 0.03
  cluster.network.damage = ({ localPort, remotePort }, bytes) => {
    if ((localPort !== PEER_PORT && remotePort !== PEER_PORT) || random.next() >= rate) return
    flipRandomBit(bytes, random)
    cluster.counts.add('flipped bit')
  }
}

function drawLossReportFault({ cluster }: Harness, random: Random): void {
  powerLossAfterLossReport(cluster, random, cluster.scheduler.nowMs + DURATION_MS)
}

export interface Schedule<Target, Name extends string> {
  readonly faults: Readonly<Record<Name, Fault<Target>>>
  readonly frequencies: Frequencies<Name>
  /** Steps that apply to the whole run, by step number. */
  readonly runLongSteps: Readonly<Record<number, Fault<Target>>>
}

export const environmentSteps = { 1: drawNetworkFaults, 2: drawDiskFaults, 7: drawBitFlips } as const

export const nodeSchedule: Schedule<Harness, FaultName> = {
  faults,
  frequencies: nodeFrequencies,
  runLongSteps: { ...environmentSteps, 3: drawLossReportFault },
}

export interface FaultScheduleOptions<Target> {
  readonly harness: Target
  readonly seed: number
  readonly without: ReadonlySet<number>
}

/** Schedules fault injection for `DURATION_MS`. */
export function scheduleFaults<Target extends Environment, Name extends string>(
  schedule: Schedule<Target, Name>,
  { harness, seed, without }: FaultScheduleOptions<Target>,
): Steps<Name> {
  const { frequencies, runLongSteps } = schedule
  for (const [step, draw] of Object.entries(runLongSteps)) {
    if (!without.has(Number(step))) draw(harness, stepRandom(seed, Number(step)))
  }
  const random = stepRandom(seed, 0)
  const weights: Partial<Record<Name, number>> = {}
  for (const name of Object.keys(frequencies).filter((key): key is Name => key in frequencies)) {
    const [probability, weight] = frequencies[name]
    const isEnabled = random.next() < probability
    weights[name] = random.next() * (isEnabled ? weight : 0)
  }
  const { cluster } = harness
  return new Steps<Name>({
    scheduler: cluster.scheduler,
    seed,
    durationMs: DURATION_MS,
    everyMs: 150 + random.next() * 600,
    weights,
    without,
    act(name, step, stepsRandom) {
      cluster.log(`-- ${step} ${name}`)
      cluster.counts.add(name)
      cluster.guard(() => schedule.faults[name](harness, stepsRandom))
    },
  })
}

/** Removes all faults and restarts stopped processes. */
export function clearFaults({ cluster }: Environment): void {
  cluster.network.partitions.heal()
  cluster.network.faults = noStreamFaults
  cluster.network.damage = undefined
  cluster.wallClocks.restore()
  void cluster.startNameServers()
  for (const machine of cluster.machines) {
    machine.disk.faults = noDiskFaults()
    machine.crashAfterOps = undefined
    if (!machine.isRemoved) cluster.boot(machine)
  }
}
