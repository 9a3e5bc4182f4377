/** Individual faults and client operations. */
import type { Random } from '../../src/lib/prng.ts'
import type { FlushPolicy } from '../../src/raft/replication/flush-rule.ts'
import type { NodeId } from '../../src/raft/protocol/types.ts'
import type { Simulation } from './simulation.ts'

export type Action = (sim: Simulation, random: Random) => void

export const actions = {
  propose(sim: Simulation, random: Random) {
    const leader = sim.leader
    const id = random.next() < 0.9 && leader !== undefined ? leader.id : pick(sim.ids, random)
    for (let count = random.integer(1, 5); count > 0; count--) sim.requests.propose(id)
  },
  read(sim: Simulation) {
    for (const id of sim.ids) sim.requests.readIndex(id)
  },
  crash(sim: Simulation, random: Random) {
    const id = random.next() < 0.5 ? (sim.leader?.id ?? pick(sim.ids, random)) : pick(sim.ids, random)
    sim.crash(id)
    bootLater(sim, id, random.next() * 800)
  },
  crashAll(sim: Simulation, random: Random) {
    for (const id of sim.ids) {
      sim.crash(id)
      bootLater(sim, id, random.next() * 300)
    }
  },
  cutPower(sim: Simulation, random: Random) {
    const id = random.next() < 0.5 ? (sim.leader?.id ?? pick(sim.ids, random)) : pick(sim.ids, random)
    if (isInitialSyncComplete(sim)) sim.cutPower(id)
    else sim.crash(id)
    bootLater(sim, id, random.next() * 800)
  },
  cutPowerOfAll(sim: Simulation, random: Random) {
    for (const id of sim.ids) {
      if (isInitialSyncComplete(sim)) sim.cutPower(id)
      else sim.crash(id)
      bootLater(sim, id, random.next() * 300)
    }
  },
  changeFlush(sim: Simulation, random: Random) {
    sim.setFlushPolicy(flushPolicies[random.integer(0, flushPolicies.length - 1)] ?? 'durable')
  },
  failSync(sim: Simulation, random: Random) {
    const id = pick(sim.ids, random)
    sim.machine(id).disk.failNextSync = true
    bootLater(sim, id, 500 + random.next() * 500)
  },
  wipe(sim: Simulation, random: Random) {
    const id = pick(sim.ids, random)
    // No group can tolerate losing the data of a majority.
    const synced = sim.ids.filter((other) => other !== id && sim.machine(other).disk.hard.isSynced).length
    if (synced * 2 <= sim.ids.length) return
    sim.wipe(id)
    bootLater(sim, id, random.next() * 200)
  },
  isolate(sim: Simulation, random: Random) {
    sim.network.partitions.isolate(pick(sim.ids, random), sim.ids)
    healLater(sim, random.next() * 1500)
  },
  isolateLeader(sim: Simulation, random: Random) {
    sim.network.partitions.isolate(sim.leader?.id ?? pick(sim.ids, random), sim.ids)
    healLater(sim, random.next() * 1500)
  },
  cutOneWay(sim: Simulation, random: Random) {
    sim.network.partitions.blockOneWay(pick(sim.ids, random), sim.ids, random)
    healLater(sim, random.next() * 1500)
  },
  cutLink(sim: Simulation, random: Random) {
    const from = pick(sim.ids, random)
    const to = pick(sim.ids, random)
    sim.network.partitions.block(from, to)
    if (random.next() < 0.7) sim.network.partitions.block(to, from)
    healLater(sim, random.next() * 1500)
  },
  flap(sim: Simulation, random: Random) {
    sim.network.partitions.flap(pick(sim.ids, random), sim.ids, sim.scheduler, random)
  },
  stall(sim: Simulation, random: Random) {
    sim.machine(pick(sim.ids, random)).process?.clock.stall(random.next() * 1000)
  },
  transfer(sim: Simulation, random: Random) {
    const running = sim.leader?.process
    const to = pick(sim.ids, random)
    running?.clock.input(() => {
      running.replica.transferLeadership(to).catch(() => {})
    })
  },
  compactLog(sim: Simulation, random: Random) {
    const { process: running } = sim.machine(pick(sim.ids, random))
    if (running === undefined) return
    const { disk, replica } = running
    running.clock.input(() => {
      const available = Math.min(running.committed, running.unrepairableIndex - 1) - disk.startIndex
      if (available <= 0) return
      disk.dropUpTo(disk.startIndex + random.integer(1, available))
      if (random.next() < 0.8) replica.logCompacted()
    })
  },
  /** Corrupts a committed, unapplied entry. It is repaired after a delay, unless a snapshot replaces it first. */
  corruptUnapplied(sim: Simulation, random: Random) {
    const { process: running } = sim.machine(pick(sim.ids, random))
    if (running === undefined) return
    const { disk, replica } = running
    running.clock.input(() => {
      const available = running.committed - disk.startIndex
      if (available <= 0) return
      running.unrepairableIndex = disk.startIndex + random.integer(1, available)
      replica.setHealth({ unrepairableIndex: running.unrepairableIndex })
    })
    sim.scheduler.after(random.next() * 1500, () =>
      running.clock.input(() => {
        running.unrepairableIndex = Infinity
        replica.setHealth({ unrepairableIndex: undefined })
      }),
    )
  },
  diskFull(sim: Simulation, random: Random) {
    const running = sim.machine(pick(sim.ids, random)).process
    running?.clock.input(() => running.replica.setHealth({ diskFull: true }))
    sim.scheduler.after(random.next() * 1500, () =>
      running?.clock.input(() => running.replica.setHealth({ diskFull: false })),
    )
  },
  connectionLost(sim: Simulation, random: Random) {
    const running = sim.machine(pick(sim.ids, random)).process
    const peer = pick(sim.ids, random)
    running?.clock.input(() => running.replica.peerLost(peer))
  },
  changeMembership(sim: Simulation, random: Random) {
    const running = sim.leader?.process
    const voters = sim.ids.filter(() => random.next() < 0.7)
    const learners = sim.ids.filter((id) => !voters.includes(id) && random.next() < 0.5)
    if (voters.length < 2) return
    running?.clock.input(() => running.replica.changeMembership({ voters, learners }))
  },
} satisfies Record<string, Action>

const flushPolicies = ['durable', 'written', 'writtenWhileHealthy'] as const satisfies readonly FlushPolicy[]

/**
 * Whether every node has completed its initial sync. A node cannot vote before that, so adding untrusted logs could
 * leave the group without a quorum until an operator intervenes.
 */
export function isInitialSyncComplete(sim: Simulation): boolean {
  return sim.ids.every((id) => sim.machine(id).disk.hard.isSynced)
}

export function pick(ids: readonly NodeId[], random: Random): NodeId {
  const id = ids[random.integer(0, ids.length - 1)]
  if (id === undefined) throw new Error('no nodes')
  return id
}

export function bootLater(sim: Simulation, id: NodeId, delayMs: number): void {
  sim.scheduler.after(delayMs, () => sim.boot(id))
}

function healLater(sim: Simulation, delayMs: number): void {
  sim.scheduler.after(delayMs, () => sim.network.partitions.heal())
}
