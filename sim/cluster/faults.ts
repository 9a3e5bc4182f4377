/** The faults and operator actions of a cluster-scope run. */
import type { Random } from '../../src/lib/prng.ts'
import type { Cluster } from '../node/cluster.ts'
import { environmentSteps, type Schedule } from '../node/fault-schedule.ts'
import { bootLater, environmentFaults, type Fault, healLater, pick } from '../node/faults.ts'
import { CLIENT_HOST, type Machine, nameOf } from '../node/machine.ts'
import { NAMESRV_HOSTS } from '../node/name-server.ts'
import { METADATA_BLACKOUT } from './blackouts.ts'
import type { Harness } from './harness.ts'
import { damageFaults } from './variant.ts'

const hostsOf = (machines: readonly Machine[]): string[] => machines.map(({ host }) => host)

function randomGroup({ cluster, operator }: Harness, random: Random): readonly Machine[] {
  return cluster.machinesOf(pick(operator.groups, random))
}

/** What can happen to a leader in the middle of an operation. */
export const strikes: readonly ((cluster: Cluster, leader: Machine, random: Random) => void)[] = [
  (cluster, leader, random) => {
    cluster.kill(leader)
    bootLater(cluster, leader, random.next() * 800)
  },
  (cluster, leader, random) => {
    cluster.powerLoss(leader)
    bootLater(cluster, leader, random.next() * 800)
  },
  // It resumes after its successor has been elected, and sends what it had prepared.
  (_cluster, leader, random) => leader.process?.clock.stall(500 + random.next() * 1500),
  (cluster, leader, random) => {
    cluster.network.partitions.isolate(leader.host, hostsOf(cluster.machinesOf(leader.brokerName)))
    healLater(cluster, random)
  },
  // Its requests and responses to other groups arrive after their timeouts.
  (cluster, leader, random) => {
    for (const { host, brokerName } of cluster.machines) {
      if (brokerName !== leader.brokerName) cluster.network.partitions.block(leader.host, host)
    }
    healLater(cluster, random)
  },
  (cluster, leader) => {
    for (const { host, brokerName } of cluster.machines) {
      if (brokerName !== leader.brokerName) cluster.network.reset(leader.host, host)
    }
  },
]

/**
 * Runs an action, and usually strikes a leader while it is in progress. An action takes only some tens of network
 * delays, so independent faults would rarely meet it.
 */
export const interrupted =
  (action: Fault<Harness>): Fault<Harness> =>
  (harness, random) => {
    const { cluster, operator } = harness
    action(harness, random)
    if (random.next() < 0.3) return
    cluster.scheduler.after(random.next() * (30 + 15 * cluster.network.faults.maxDelayMs), () => {
      const leader = cluster.leaderOf(pick(operator.groups, random))
      if (leader === undefined) return
      cluster.counts.add('interrupted action')
      const strike = random.integer(0, strikes.length - 1)
      cluster.log(`-- strike ${strike} on ${nameOf(leader)}`)
      strikes[strike]?.(cluster, leader, random)
    })
  }

const faults = {
  ...environmentFaults,
  killGroup(harness, random) {
    const downMs = random.next() * 3000
    for (const machine of randomGroup(harness, random)) {
      harness.cluster.kill(machine)
      bootLater(harness.cluster, machine, downMs + random.next() * 300)
    }
  },
  /** The deposed leader stays reachable for clients and, half of the time, for the other groups. */
  isolateLeader({ cluster, operator }, random) {
    const leader = cluster.leaderOf(pick(operator.groups, random))
    if (leader === undefined) return
    const peers = hostsOf(cluster.machinesOf(leader.brokerName))
    cluster.network.partitions.isolate(leader.host, random.next() < 0.5 ? peers : cluster.hosts)
    healLater(cluster, random)
  },
  /** Separates a group from the others and, sometimes, from the name servers or the clients. It keeps its quorum. */
  isolateGroup(harness, random) {
    const { cluster } = harness
    const inside = hostsOf(randomGroup(harness, random))
    const outside = [
      ...cluster.hosts.filter((host) => !inside.includes(host)),
      ...(random.next() < 0.3 ? NAMESRV_HOSTS : []),
      ...(random.next() < 0.2 ? [CLIENT_HOST] : []),
    ]
    for (const host of inside) cluster.network.partitions.isolate(host, outside)
    healLater(cluster, random)
  },
  /** Drops what one group sends to another, so that requests or their responses are delayed. */
  cutGroupsOneWay(harness, random) {
    const from = randomGroup(harness, random)
    const to = randomGroup(harness, random)
    if (from[0] === to[0]) return
    for (const one of from) for (const other of to) harness.cluster.network.partitions.block(one.host, other.host)
    healLater(harness.cluster, random)
  },
  addGroup: ({ operator }) => operator.addGroup(),
  moveQueues: interrupted(({ operator }, random) => operator.moveQueues(random)),
  retireGroup: interrupted(({ operator }, random) => operator.retire(random)),
  moveMetadata: interrupted(({ operator }, random) => operator.moveMetadata(pick(operator.groups, random))),
} satisfies Record<string, Fault<Harness>>

/** See `Schedule`. A fault that is not listed does not occur. */
const frequencies = {
  kill: [0.7, 1.5],
  powerLoss: [0.5, 1],
  powerLossAll: [0.15, 0.3],
  crashDuringWrite: [0.4, 1],
  cutOneWay: [0.2, 0.5],
  resetConnections: [0.3, 1],
  stall: [0.3, 0.7],
  slowDisk: [0.2, 0.5],
  killNamesrv: [0.3, 0.5],
  isolateNamesrv: [0.2, 0.4],
  killGroup: [0.3, 0.5],
  isolateLeader: [0.5, 1],
  isolateGroup: [0.4, 0.7],
  cutGroupsOneWay: [0.4, 0.7],
  addGroup: [0.4, 1],
  moveQueues: [0.9, 10],
  retireGroup: [0.5, 6],
  moveMetadata: [0.6, 3],
  hideLeader: [0.2, 0.4],
} as const

type FaultName = keyof typeof frequencies

export const clusterSchedule: Schedule<Harness, FaultName> = { faults, frequencies, runLongSteps: environmentSteps }

export const damageSchedule: Schedule<Harness, FaultName | keyof typeof damageFaults> = {
  faults: { ...faults, ...damageFaults },
  frequencies: { ...frequencies, corruptDisk: [0.8, 3], wipe: [0.7, 1.5] },
  runLongSteps: environmentSteps,
}

function cutPower({ cluster, metadata, blackouts }: Harness, group: string, random: Random): void {
  // A group without a leader has usually had time to flush, and would only stay down for longer.
  if (cluster.leaderOf(group) === undefined) return
  if (group === metadata.metadataGroup) cluster.counts.add(METADATA_BLACKOUT)
  blackouts.cutPower(group, random)
}

/** Starts an action of the operator, and cuts the power of a group while it is in progress or not yet flushed. */
const blackout: Fault<Harness> = (harness, random) => {
  const { cluster, operator, metadata } = harness
  const drawn = random.next()
  if (drawn < 0.6) operator.moveQueues(random)
  else if (drawn < 0.85) operator.retire(random)
  else operator.moveMetadata(pick(operator.groups, random))
  cluster.scheduler.after(random.next() * (100 + 30 * cluster.network.faults.maxDelayMs), () => {
    const isAimed = random.next() < 0.5 && metadata.metadataGroup !== ''
    cutPower(harness, isAimed ? metadata.metadataGroup : pick(operator.groups, random), random)
  })
}

/**
 * Cuts the power of a move's target just after the source has deleted its own copy of the queue. The target has the
 * only copy then, and a blackout at a random time would rarely come before its next periodic flush.
 */
const blackoutsAfterMoves: Fault<Harness> = (harness, random) => {
  harness.blackouts.onMoved = (target) => {
    // The source's leader is in the middle of its turn, so the fault waits for the next one.
    if (random.next() < 0.5) harness.cluster.scheduler.after(0, () => cutPower(harness, target, random))
  }
}

export const blackoutSchedule: Schedule<Harness, FaultName | 'blackout'> = {
  faults: { ...faults, blackout },
  frequencies: { ...frequencies, blackout: [1, 20] },
  runLongSteps: { ...environmentSteps, 3: blackoutsAfterMoves },
}
