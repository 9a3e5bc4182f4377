/**
 * Scripted fault sequences that independent random faults would produce about once in 100,000 seeds. Each targets a
 * known hazard, not a particular implementation, and has random timing.
 */
import type { Random } from '../../src/lib/prng.ts'
import type { NodeId } from '../../src/raft/protocol/types.ts'
import { bootLater, isInitialSyncComplete, pick, type Action } from './actions.ts'

export const scenarios = {
  /**
   * A leader appends entries that reach at most one follower and crashes; stopped nodes then restart (Raft Figure 8).
   */
  shortLeadership(sim, random) {
    const leader = sim.leader
    if (leader === undefined) return
    const { id } = leader
    const others = sim.ids.filter((other) => other !== id)
    const reachable = random.next() < 0.4 ? pick(others, random) : undefined
    for (const other of others) if (other !== reachable) sim.network.partitions.block(id, other)
    for (let count = random.integer(0, 2); count > 0; count--) sim.requests.propose(id)
    sim.scheduler.after(1 + random.next() * 15, () => {
      sim.crash(id)
      sim.network.partitions.heal()
      for (const other of others) sim.boot(other)
    })
    bootLater(sim, id, 400 + random.next() * 1200)
  },

  /** A leader crashes as it reports a commit, and its in-flight messages are lost. */
  crashAtCommit(sim, random) {
    const leader = sim.leader
    if (leader === undefined) return
    sim.requests.propose(leader.id)
    sim.atCommit(leader.id, () => {
      sim.dropInFlight(leader.id)
      sim.crash(leader.id)
      bootLater(sim, leader.id, 300 + random.next() * 1200)
    })
  },

  /** A member of the commit quorum loses its disk. It must not then help a lagging node win an election. */
  wipeQuorumMember(sim, random) {
    const leader = sim.leader
    if (leader === undefined || !isInitialSyncComplete(sim)) return
    const others = shuffled(
      sim.ids.filter((id) => id !== leader.id),
      random,
    )
    const lagging = others.slice(0, (sim.ids.length - 1) / 2)
    const quorumMember = others.at(-1) ?? leader.id
    for (const id of lagging) sim.network.partitions.isolate(id, sim.ids)
    for (let count = random.integer(1, 4); count > 0; count--) sim.requests.propose(leader.id)
    sim.scheduler.after(20 + random.next() * 100, () => {
      if (!isInitialSyncComplete(sim)) return
      sim.crash(leader.id)
      sim.wipe(quorumMember)
      sim.network.partitions.heal()
      sim.boot(quorumMember)
    })
    bootLater(sim, leader.id, 800 + random.next() * 1200)
  },

  /** A leader that was paused during its successor's election reconnects to a node whose disk was wiped meanwhile. */
  staleLeaderSync(sim, random) {
    const leader = sim.leader
    if (leader === undefined || sim.ids.length > 3 || !isInitialSyncComplete(sim)) return
    const sleepMs = 500 + random.next() * 600
    sim.network.partitions.isolate(leader.id, sim.ids)
    leader.process?.clock.stall(sleepMs)
    sim.scheduler.after(sleepMs - 20, () => {
      const next = sim.leader
      if (next === undefined || next.id === leader.id || !isInitialSyncComplete(sim)) return
      const empty = sim.ids.find((id) => id !== leader.id && id !== next.id) ?? next.id
      sim.wipe(empty)
      sim.network.partitions.heal()
      sim.network.partitions.isolate(next.id, sim.ids)
      sim.boot(empty)
    })
    for (let at = 0; at < 6; at++) sim.scheduler.after(sleepMs + at * 20, () => sim.requests.propose(leader.id))
    sim.scheduler.after(sleepMs + 200 + random.next() * 800, () => sim.network.partitions.heal())
  },

  /** A sync is so slow that its entries are truncated and replaced before it completes (rabbitmq/ra 637). */
  lateSync(sim, random) {
    const leader = sim.leader
    if (leader === undefined) return
    const others = shuffled(
      sim.ids.filter((id) => id !== leader.id),
      random,
    )
    const [slow, ...rest] = others
    if (slow === undefined) return
    sim.machine(slow).disk.nextSyncMs = 1200 + random.next() * 1500
    for (const id of rest) sim.network.partitions.block(leader.id, id)
    for (let count = random.integer(2, 4); count > 0; count--) sim.requests.propose(leader.id)
    sim.scheduler.after(10, () => sim.network.partitions.isolate(leader.id, sim.ids))
    sim.scheduler.after(400 + random.next() * 400, () => {
      const next = sim.leader
      if (next === undefined || next.id === slow || next.id === leader.id) return
      sim.crash(next.id)
      bootLater(sim, next.id, 2500)
      // Pause the others so that the slow node campaigns first.
      for (const id of rest) sim.machine(id).process?.clock.stall(random.next() * 300)
    })
    sim.scheduler.after(1000 + random.next() * 1000, () => sim.network.partitions.heal())
  },

  /** A deposed leader receives reads, which must not return a stale index. */
  staleRead(sim, random) {
    const leader = sim.leader
    if (leader === undefined) return
    const sleepMs = 400 + random.next() * 600
    sim.network.partitions.isolate(leader.id, sim.ids)
    if (random.next() < 0.7) leader.process?.clock.stall(sleepMs)
    for (let at = 300; at < sleepMs; at += 40) {
      sim.scheduler.after(at, () => sim.leader !== undefined && sim.requests.propose(sim.leader.id))
    }
    for (let at = 0; at < 5; at++) sim.scheduler.after(sleepMs + at * 30, () => sim.requests.readIndex(leader.id))
    sim.scheduler.after(sleepMs + 300, () => sim.network.partitions.heal())
  },

  /** All nodes lose power, and the next leader crashes between its first commit and its loss report. */
  unreportedLoss(sim, random) {
    const leader = sim.leader
    if (leader === undefined || !isInitialSyncComplete(sim)) return
    for (let count = random.integer(1, 4); count > 0; count--) sim.requests.propose(leader.id)
    sim.scheduler.after(5 + random.next() * 15, () => {
      for (const id of sim.ids) {
        sim.cutPower(id)
        bootLater(sim, id, random.next() * 100)
      }
    })
    const kill = (id: NodeId): void => {
      sim.crash(id)
      bootLater(sim, id, 400 + random.next() * 800)
    }
    const crashNextLeader = (tries: number): void => {
      const next = sim.leader
      if (next !== undefined) sim.atCommit(next.id, () => sim.scheduler.after(random.next() * 6, () => kill(next.id)))
      else if (tries > 0) sim.scheduler.after(5, () => crashNextLeader(tries - 1))
    }
    sim.scheduler.after(25, () => crashNextLeader(200))
  },
} satisfies Record<string, Action>

function shuffled(ids: readonly NodeId[], random: Random): NodeId[] {
  const left = [...ids]
  const result: NodeId[] = []
  while (left.length > 0) result.push(...left.splice(random.integer(0, left.length - 1), 1))
  return result
}
