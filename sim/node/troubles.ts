/** The faults and operator actions that a node-scope run can inject. */
import type { Random } from '../../src/lib/prng.ts'
import type { Cluster } from './cluster.ts'
import { rot } from './rot.ts'
import { CLIENT_HOST, type Machine } from './machine.ts'
import type { Modes } from './node-options.ts'
import type { Scene } from './scene.ts'

export type Trouble = (scene: Scene, random: Random) => void

/** Time allowed for a leadership transfer before the new leader is isolated. */
const LEADS_MS = 400

export const troubles = {
  kill({ cluster }, random) {
    const machine = anyOrLeader(cluster, random)
    cluster.kill(machine)
    bootLater(cluster, machine, random.next() * 1500)
  },
  powerLoss({ cluster }, random) {
    const machine = anyOrLeader(cluster, random)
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
    anyOrLeader(cluster, random).ambushIn = random.integer(1, 60)
  },
  isolate({ cluster }, random) {
    cluster.network.cuts.isolate(any(cluster, random).host, cluster.hosts)
    healLater(cluster, random)
  },
  /** Isolates the leader from its peers and, half of the time, from clients. */
  isolateLeader({ cluster }, random) {
    const { host } = cluster.leader ?? any(cluster, random)
    cluster.network.cuts.isolate(host, random.next() < 0.5 ? cluster.hosts : [...cluster.hosts, CLIENT_HOST])
    healLater(cluster, random)
  },
  flap({ cluster }, random) {
    cluster.network.cuts.flap(anyOrLeader(cluster, random).host, cluster.hosts, cluster.scheduler, random)
  },
  cutOneWay({ cluster }, random) {
    cluster.network.cuts.cutOneWay(any(cluster, random).host, cluster.hosts, random)
    healLater(cluster, random)
  },
  resetConnections({ cluster }, random) {
    const hosts = [...cluster.hosts, CLIENT_HOST]
    cluster.network.reset(pick(hosts, random), pick(hosts, random))
  },
  stall({ cluster }, random) {
    anyOrLeader(cluster, random).process?.clock.stall(random.next() * 2000)
  },
  jumpClock({ cluster }, random) {
    cluster.wallClocks.jump(any(cluster, random).process?.clock, (random.next() - 0.5) * 7_200_000)
  },
  failSync({ cluster }, random) {
    anyOrLeader(cluster, random).disk.faults.failingSyncs = 1
  },
  /** Fills one disk or all disks. If all are full, the leader becomes read-only. */
  fillDisk({ cluster }, random) {
    const fill = ({ disk }: Machine): void => {
      disk.faults.capacityBytes = disk.usedBytes + random.integer(0, 20_000)
      cluster.scheduler.after(random.next() * 2000, () => {
        disk.faults.capacityBytes = Infinity
      })
    }
    const first = any(cluster, random)
    fill(first)
    if (random.next() < 0.4) for (const machine of cluster.machines) if (machine !== first) fill(machine)
  },
  readOnlyDisk({ cluster }, random) {
    const { disk } = any(cluster, random)
    disk.faults.isReadOnly = true
    cluster.scheduler.after(random.next() * 1500, () => {
      disk.faults.isReadOnly = false
    })
  },
  slowDisk({ cluster }, random) {
    const { disk } = anyOrLeader(cluster, random)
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
  corruptDisk({ cluster, unlucky }, random) {
    rot(unlucky.disk, random)
    cluster.note(`the disk of ${unlucky.id} is corrupted`)
  },
  /** Replaces the disk with an empty one. */
  wipe({ cluster, unlucky }, random) {
    cluster.wipe(unlucky)
    bootLater(cluster, unlucky, random.next() * 1500)
  },
  killNamesrv({ cluster }, random) {
    const server = pick(cluster.nameServers, random)
    server.kill()
    cluster.scheduler.after(random.next() * 2000, () => void server.start())
  },
  /** Isolates a name server from brokers but not from clients, so that it serves stale routes. */
  isolateNamesrv({ cluster }, random) {
    cluster.network.cuts.isolate(pick(cluster.nameServers, random).host, cluster.hosts)
    healLater(cluster, random)
  },
  transfer({ cluster, operator }, random) {
    operator.transferLeader(any(cluster, random).id)
  },
  changeMode({ operator }, random) {
    void operator.changeMode(pick(modes, random))
  },
  addMember({ operator }) {
    void operator.grow()
  },
  removeMember({ cluster, operator }, random) {
    void operator.remove(anyOrLeader(cluster, random))
  },
  replaceMember({ cluster, operator }, random) {
    void operator.replace(anyOrLeader(cluster, random))
  },
  /**
   * Deletes expired segments. Half of the time the leader's disk also reports low space, which forces further deletion.
   */
  deleteExpired({ cluster, operator }, random) {
    const disk = cluster.leader?.disk
    if (disk !== undefined && random.next() < 0.5) {
      disk.faults.isCramped = true
      cluster.scheduler.after(500, () => {
        disk.faults.isCramped = false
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
  wipeLeader({ cluster, operator, unlucky }, random) {
    operator.transferLeader(unlucky.id)
    cluster.scheduler.after(LEADS_MS, () => {
      if (cluster.leader !== unlucky) return
      cluster.network.cuts.isolate(unlucky.host, cluster.hosts)
      healLater(cluster, random)
      cluster.scheduler.after(random.next() * 300, () => {
        cluster.wipe(unlucky)
        bootLater(cluster, unlucky, random.next() * 1500)
      })
    })
  },
} satisfies Record<string, Trouble>

const modes: readonly Modes[] = [
  { flush: 'sync', replication: 'sync' },
  { flush: 'sync', replication: 'async' },
  { flush: 'async', replication: 'sync' },
  { flush: 'async', replication: 'async' },
]

export type TroubleName = keyof typeof troubles

function any(cluster: Cluster, random: Random): Machine {
  return pick(cluster.machines, random)
}

function anyOrLeader(cluster: Cluster, random: Random): Machine {
  const machine = any(cluster, random)
  return random.next() < 0.5 ? (cluster.leader ?? machine) : machine
}

function pick<T>(items: readonly T[], random: Random): T {
  const item = items[random.integer(0, items.length - 1)]
  if (item === undefined) throw new Error('cannot pick from an empty list')
  return item
}

function bootLater(cluster: Cluster, machine: Machine, delayMs: number): void {
  cluster.scheduler.after(delayMs, () => cluster.boot(machine))
}

function healLater(cluster: Cluster, random: Random): void {
  cluster.scheduler.after(random.next() * 2500, () => cluster.network.cuts.heal())
}
