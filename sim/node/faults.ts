/** The faults and operator actions that a node-scope run can inject. */
import type { Random } from '../../src/lib/prng.ts'
import type { Cluster } from './cluster.ts'
import { injectCorruption, loseJournal } from './corruption.ts'
import { FULL_DISK } from './expired-messages.ts'
import { CLIENT_HOST, type Machine } from './machine.ts'
import { NAMESRV_HOSTS } from './name-server.ts'
import type { Modes } from './node-options.ts'
import type { Harness } from './harness.ts'

export type Fault<Target = Harness> = (harness: Target, random: Random) => void

/** Time allowed for a leadership transfer before the new leader is isolated. */
const TRANSFER_WAIT_MS = 400

/** These need no workload or operator, so the cluster scope uses them too. */
export const environmentFaults = {
  kill({ cluster }, random) {
    const machine = leaderOrRandomMachine(cluster, random)
    cluster.kill(machine)
    bootLater(cluster, machine, random.next() * 1500)
  },
  powerLoss({ cluster }, random) {
    const machine = leaderOrRandomMachine(cluster, random)
    cluster.powerLoss(machine)
    bootLater(cluster, machine, random.next() * 1500)
  },
  powerLossAll({ cluster }, random) {
    for (const machine of cluster.machines) {
      cluster.powerLoss(machine)
      bootLater(cluster, machine, random.next() * 800)
    }
  },
  /** Crashes a node during one of its next disk operations. */
  crashDuringWrite({ cluster }, random) {
    leaderOrRandomMachine(cluster, random).crashAfterOps = random.integer(1, 60)
  },
  isolate({ cluster }, random) {
    cluster.network.partitions.isolate(randomMachine(cluster, random).host, cluster.hosts)
    healLater(cluster, random)
  },
  /** Isolates the leader from its peers and, half of the time, from clients. */
  isolateLeader({ cluster }, random) {
    const { host } = cluster.leader ?? randomMachine(cluster, random)
    cluster.network.partitions.isolate(host, random.next() < 0.5 ? cluster.hosts : [...cluster.hosts, CLIENT_HOST])
    healLater(cluster, random)
  },
  /**
   * The leader keeps its peers but loses its clients and usually the name servers, long enough to be bypassed or to
   * step down.
   */
  hideLeader({ cluster }, random) {
    const { host } = leaderOrRandomMachine(cluster, random)
    const { partitions } = cluster.network
    const outside = random.next() < 0.7 ? [CLIENT_HOST, ...NAMESRV_HOSTS] : [CLIENT_HOST]
    partitions.isolate(host, outside)
    cluster.scheduler.after(3000 + random.next() * 6000, () => partitions.rejoin(host))
  },
  flap({ cluster }, random) {
    cluster.network.partitions.flap(
      leaderOrRandomMachine(cluster, random).host,
      cluster.hosts,
      cluster.scheduler,
      random,
    )
  },
  cutOneWay({ cluster }, random) {
    cluster.network.partitions.blockOneWay(randomMachine(cluster, random).host, cluster.hosts, random)
    healLater(cluster, random)
  },
  resetConnections({ cluster }, random) {
    const hosts = [...cluster.hosts, CLIENT_HOST]
    cluster.network.reset(pick(hosts, random), pick(hosts, random))
  },
  stall({ cluster }, random) {
    leaderOrRandomMachine(cluster, random).process?.clock.stall(random.next() * 2000)
  },
  jumpClock({ cluster }, random) {
    cluster.wallClocks.jump(randomMachine(cluster, random).process?.clock, (random.next() - 0.5) * 7_200_000)
  },
  failSync({ cluster }, random) {
    leaderOrRandomMachine(cluster, random).disk.faults.failingSyncs = 1
  },
  /** Fills one disk or all disks. If all are full, the leader becomes read-only. */
  fillDisk({ cluster }, random) {
    const fill = ({ disk }: Machine): void => {
      const freeBytes = random.integer(0, 20_000)
      // Small overwrites fail only on a copy-on-write disk that has no space at all.
      disk.isCopyOnWrite = freeBytes % 3 === 0
      disk.faults.capacityBytes = disk.usedBytes + (disk.isCopyOnWrite ? 0 : freeBytes)
      cluster.scheduler.after(random.next() * 2000, () => {
        disk.faults.capacityBytes = Infinity
      })
    }
    cluster.counts.add(FULL_DISK)
    const first = randomMachine(cluster, random)
    fill(first)
    if (random.next() < 0.4) for (const machine of cluster.machines) if (machine !== first) fill(machine)
  },
  readOnlyDisk({ cluster }, random) {
    const { disk } = randomMachine(cluster, random)
    disk.faults.isReadOnly = true
    cluster.scheduler.after(random.next() * 1500, () => {
      disk.faults.isReadOnly = false
    })
  },
  slowDisk({ cluster }, random) {
    const { disk } = leaderOrRandomMachine(cluster, random)
    disk.faults.slowSyncRate = 0.5
    cluster.scheduler.after(random.next() * 2000, () => {
      disk.faults.slowSyncRate = 0
    })
  },
  /** Slows all disks together, as with shared storage. */
  slowDisks({ cluster }, random) {
    for (const { disk } of cluster.machines) {
      disk.faults.slowSyncRate = 0.5
      cluster.scheduler.after(random.next() * 2000, () => {
        disk.faults.slowSyncRate = 0
      })
    }
  },
  killNamesrv({ cluster }, random) {
    const server = pick(cluster.nameServers, random)
    server.kill()
    cluster.scheduler.after(random.next() * 2000, () => void server.start())
  },
  /** Isolates a name server from brokers but not from clients, so that it serves stale routes. */
  isolateNamesrv({ cluster }, random) {
    cluster.network.partitions.isolate(pick(cluster.nameServers, random).host, cluster.hosts)
    healLater(cluster, random)
  },
} satisfies Record<string, Fault<Pick<Harness, 'cluster'>>>

export const faults = {
  ...environmentFaults,
  corruptDisk({ cluster, victim }, random) {
    injectCorruption(victim.disk, random)
    cluster.log(`the disk of ${victim.id} is corrupted`)
  },
  /** One write to each journal fails, and all nodes lose power while the flushes after it are only in the journal. */
  failJournals(harness, random) {
    const { cluster } = harness
    for (const { disk } of cluster.machines) disk.faults.failsJournalWrite = true
    cluster.scheduler.after(random.next() * 100, () => environmentFaults.powerLossAll(harness, random))
  },
  /** All nodes lose power, and one of them its journal. */
  loseJournal(harness, random) {
    const { cluster, victim } = harness
    environmentFaults.powerLossAll(harness, random)
    if (loseJournal(victim.disk, random)) cluster.log(`${victim.id} loses its journal`)
  },
  /** Replaces the disk with an empty one. */
  wipe({ cluster, victim }, random) {
    cluster.wipe(victim)
    bootLater(cluster, victim, random.next() * 1500)
  },
  transfer({ cluster, operator }, random) {
    operator.transferLeader(randomMachine(cluster, random).id)
  },
  changeMode({ operator }, random) {
    const to = pick(modes, random)
    void (random.next() < 0.6 ? operator.changeMode(to) : operator.abandonTemporaryMode(to, random.integer(0, 4)))
  },
  addMember({ operator }) {
    void operator.addVoter()
  },
  removeMember({ cluster, operator }, random) {
    void operator.remove(leaderOrRandomMachine(cluster, random))
  },
  replaceMember({ cluster, operator }, random) {
    void operator.replace(leaderOrRandomMachine(cluster, random))
  },
  /**
   * Deletes expired segments. Half of the time the leader's disk also reports low space, which forces further deletion.
   */
  deleteExpired({ cluster, operator }, random) {
    const disk = cluster.leader?.disk
    if (disk !== undefined && random.next() < 0.5) {
      cluster.counts.add(FULL_DISK)
      disk.faults.reportsLowSpace = true
      cluster.scheduler.after(500, () => {
        disk.faults.reportsLowSpace = false
      })
    }
    operator.deleteExpired()
  },
  createTopic({ tables }) {
    void tables.createTopic()
  },
  /**
   * Makes a node leader, isolates it from its peers but not from clients, then wipes it along with any unreplicated
   * writes.
   */
  wipeLeader({ cluster, operator, victim }, random) {
    operator.transferLeader(victim.id)
    cluster.scheduler.after(TRANSFER_WAIT_MS, () => {
      if (cluster.leader !== victim) return
      cluster.network.partitions.isolate(victim.host, cluster.hosts)
      healLater(cluster, random)
      cluster.scheduler.after(random.next() * 300, () => {
        cluster.wipe(victim)
        bootLater(cluster, victim, random.next() * 1500)
      })
    })
  },
} satisfies Record<string, Fault>

const modes: readonly Modes[] = [
  { flush: 'sync', replication: 'sync' },
  { flush: 'sync', replication: 'async' },
  { flush: 'async', replication: 'sync' },
  { flush: 'async', replication: 'async' },
]

export type FaultName = keyof typeof faults

function randomMachine(cluster: Cluster, random: Random): Machine {
  return pick(cluster.machines, random)
}

function leaderOrRandomMachine(cluster: Cluster, random: Random): Machine {
  const machine = randomMachine(cluster, random)
  return random.next() < 0.5 ? (cluster.leaderOf(machine.brokerName) ?? machine) : machine
}

export function pick<T>(items: readonly T[], random: Random): T {
  const item = items[random.integer(0, items.length - 1)]
  if (item === undefined) throw new Error('cannot pick from an empty list')
  return item
}

export function bootLater(cluster: Cluster, machine: Machine, delayMs: number): void {
  cluster.scheduler.after(delayMs, () => cluster.boot(machine))
}

export function healLater(cluster: Cluster, random: Random): void {
  cluster.scheduler.after(random.next() * 2500, () => cluster.network.partitions.heal())
}
