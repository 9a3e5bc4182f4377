/** Draws the fault mix of a run from its seed, so that different seeds stress different behavior (swarm testing). */
import type { Random } from '../../src/lib/prng.ts'
import type { Message } from '../../src/raft/protocol/message.ts'
import { scenarios } from './scenarios.ts'
import type { Simulation } from './simulation.ts'
import { actions, type Action } from './actions.ts'

export type ActionName = keyof typeof actions | keyof typeof scenarios

export const allActions: Readonly<Record<ActionName, Action>> = { ...actions, ...scenarios }

const scenarioNames = Object.keys(scenarios).filter((name): name is keyof typeof scenarios => name in scenarios)

/** Properties of a run that restrict its faults. */
export interface RunTraits {
  /** Whether the run includes membership changes. */
  readonly changesMembership: boolean
  /**
   * Whether the run uses async flush. Disk wipes are then disabled, since together they could exceed the fault
   * tolerance.
   */
  readonly isAsyncFlush: boolean
}

export interface Plan {
  readonly durationMs: number
  /** Mean time between steps. */
  readonly everyMs: number
  readonly weights: Readonly<Record<ActionName, number>>
}

/** Draws either a mix of all faults, or one scenario with a low rate of other faults. */
export function drawPlan(random: Random, { changesMembership, isAsyncFlush }: RunTraits): Plan {
  const canWipe = !changesMembership && !isAsyncFlush

  const scenario = random.next() < 0.4 ? scenarioNames[random.integer(0, scenarioNames.length - 1)] : undefined
  const scale = scenario === undefined ? 1 : 0.15
  const weight = (probability: number, max: number): number => {
    const isEnabled = random.next() < probability * Math.sqrt(scale)
    return random.next() * (isEnabled ? max * scale : 0)
  }
  const drawn = {
    read: weight(0.5, 2),
    crash: weight(0.7, 0.8),
    crashAll: weight(0.3, 0.2),
    cutPower: weight(isAsyncFlush ? 0.7 : 0.2, 0.6),
    cutPowerOfAll: weight(isAsyncFlush ? 0.5 : 0.1, 0.2),
    changeFlush: weight(0.5, isAsyncFlush ? 0.3 : 0),
    failSync: weight(0.2, 0.1),
    wipe: weight(0.4, canWipe ? 0.3 : 0),
    isolate: weight(0.4, 0.3),
    isolateLeader: weight(0.5, 0.6),
    cutOneWay: weight(0.4, 0.3),
    cutLink: weight(0.4, 0.5),
    flap: weight(0.2, 0.3),
    stall: weight(0.3, 0.3),
    transfer: weight(0.3, 0.5),
    compactLog: weight(0.3, 0.5),
    diskFull: weight(0.2, 0.1),
    connectionLost: weight(0.2, 0.2),
    shortLeadership: weight(0.2, 0.3),
    crashAtCommit: weight(0.3, 0.4),
    wipeQuorumMember: weight(0.1, canWipe ? 0.2 : 0),
    staleLeaderSync: weight(0.1, canWipe ? 0.1 : 0),
    lateSync: weight(0.1, 0.1),
    staleRead: weight(0.1, 0.2),
    unreportedLoss: weight(0.1, isAsyncFlush ? 0.1 : 0),
  }
  const everyMs = 5 + random.next() * 40
  const weights = {
    propose: 10,
    changeMembership: changesMembership ? 0.5 : 0,
    ...drawn,
    corruptUnapplied: drawn.compactLog * 0.6,
  }
  const isWiping = scenario === 'wipeQuorumMember' || scenario === 'staleLeaderSync'
  // About once per second.
  if (scenario !== undefined && (canWipe || !isWiping)) weights[scenario] = 10 * (everyMs / 800)
  return { durationMs: 6000, everyMs, weights }
}

/** Draws the network fault rates of a run. */
export function drawNetwork(sim: Simulation, random: Random): void {
  const rate = rates(random)
  sim.network.faults = {
    dropRate: rate(0.5, 0.2),
    duplicateRate: rate(0.5, 0.2),
    reorderRate: rate(0.5, 0.5),
    maxDelayMs: random.next() < 0.7 ? 2 : 80,
  }
}

/** Draws the disk latencies of a run. */
export function drawDisks(sim: Simulation, random: Random): void {
  const rate = rates(random)
  for (const id of sim.ids) {
    sim.machine(id).faults = {
      maxSyncMs: 3,
      slowSyncRate: rate(0.4, 0.2),
      slowSyncMs: random.next() < 0.5 ? 50 : 800,
      slowReadRate: rate(0.5, 0.5),
      slowReadMs: random.next() < 0.5 ? 5 : 300,
    }
  }
}

/** Draws the probability of a crash immediately after sending a vote, an append or a reply to either. */
export function drawCrashesAfterSend(sim: Simulation, random: Random): void {
  const probabilities: Partial<Record<Message['type'], number>> = {
    vote: random.next() < 0.3 ? 0.2 : 0,
    voteReply: random.next() < 0.5 ? 0.3 : 0,
    appendReply: random.next() < 0.3 ? 0.002 : 0,
    append: random.next() < 0.3 ? 0.002 : 0,
  }
  sim.crashAfterSend = (packet) => {
    const probability = probabilities[packet.envelope.message.type] ?? 0
    return probability > 0 && random.next() < probability
  }
}

function rates(random: Random): (probability: number, max: number) => number {
  return (probability, max) => {
    const isEnabled = random.next() < probability
    return random.next() * (isEnabled ? max : 0)
  }
}
