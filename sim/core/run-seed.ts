/** Runs one seed of the core scope, which covers only the Raft core and its driver. */
import { seededRandom, type Random } from '../../src/lib/prng.ts'
import type { RaftConfig } from '../../src/raft/protocol/config.ts'
import type { Membership } from '../../src/raft/protocol/types.ts'
import { violationOf, type Mode, type NodeCount, type SeedReport, type SeedRequest } from '../seed-run.ts'
import type { Steps } from '../runtime/steps.ts'
import { Violation } from '../../testkit/checkers/violation.ts'
import { drawPlan, type ActionName } from './plan.ts'
import { viewOf } from './machine.ts'
import { Simulation, type ReplicaClass } from './simulation.ts'
import { stopFaults, startFaults } from './fault-injection.ts'

export interface CoreSeedRequest extends SeedRequest {
  /** Replaces the production driver, for mutation tests. */
  readonly Replica?: ReplicaClass
}

/** The time allowed for full recovery, including elections, snapshots and initial syncs. */
const RECOVERY_TIMEOUT_MS = 20_000
/** The group must commit again within this time after faults stop. */
const WRITE_TIMEOUT_MS = 10_000

type Topology = { readonly membership: Membership; readonly changes: boolean }

const three: Topology = { membership: voters('n0', 'n1', 'n2'), changes: false }
const five: Topology = { membership: voters('n0', 'n1', 'n2', 'n3', 'n4'), changes: false }
const growing: Topology = {
  membership: { voters: ['n0', 'n1', 'n2'], outgoing: [], learners: ['n3', 'n4'] },
  changes: true,
}
const shrinking: Topology = { ...five, changes: true }

function voters(...ids: string[]): Membership {
  return { voters: ids, outgoing: [], learners: [] }
}

function drawTopology(nodes: NodeCount | undefined, random: Random): Topology {
  const at = random.next()
  if (nodes === 3) return three
  if (nodes === 5) return at < 0.4 ? five : at < 0.7 ? growing : shrinking
  return at < 0.55 ? three : at < 0.75 ? five : at < 0.9 ? growing : shrinking
}

/** Most runs use sync flush, which has the strongest guarantees. */
function drawAsyncFlush(flush: Mode | undefined, random: Random): boolean {
  const drawn = random.next() < 0.25
  return flush === undefined ? drawn : flush === 'async'
}

/** Boots a group, injects faults, heals them and checks that the group recovers. */
export async function runCoreSeed(request: CoreSeedRequest): Promise<SeedReport> {
  const { seed, trace, nodes, without = new Set() } = request
  const random = seededRandom(seed)
  const { membership, changes: changesMembership } = drawTopology(nodes, random)
  const sim = new Simulation({
    seed: seed ^ 0x5eed,
    membership,
    config: drawConfig(random),
    ...(request.Replica === undefined ? {} : { Replica: request.Replica }),
    trace,
  })
  const isAsyncFlush = drawAsyncFlush(request.flush, random)
  if (isAsyncFlush && seed % 3 === 0) sim.commitPoint = 'held'
  if (isAsyncFlush) sim.setFlushPolicy(random.next() < 0.5 ? 'written' : 'writtenWhileHealthy')
  const plan = drawPlan(random, { changesMembership, isAsyncFlush })
  for (const id of sim.ids) sim.scheduler.after(random.next() * 300, () => sim.boot(id))
  const bootstrapsFirst = random.next() < 0.8
  let faultSteps: Steps<ActionName> | undefined
  let violation: unknown
  try {
    // Most runs start from a working group; the rest bootstrap while faults are injected.
    if (bootstrapsFirst) await sim.run(3000, () => sim.highestCommit > 0)
    const endMs = sim.scheduler.nowMs + plan.durationMs
    faultSteps = startFaults({ sim, seed, plan, without })
    await sim.run(endMs + 1)
    sim.note('-- recovery')
    stopFaults(sim)
    await expectRecovery(sim)
  } catch (error) {
    violation = error
    sim.note(`VIOLATION ${violationOf(error).message}`)
  }
  return {
    seed,
    simulatedMs: sim.scheduler.nowMs,
    steps: faultSteps?.last ?? 0,
    leaders: sim.elections.terms,
    commits: sim.committed.lastIndex,
    faults: sim.counts.byName,
    hash: sim.trace.hash,
    violation: violation === undefined ? undefined : violationOf(violation),
  }
}

/** Small limits, so that runs reach them. */
function drawConfig(random: Random): Partial<RaftConfig> {
  return {
    maxAppendBytes: 32 * random.integer(1, 8),
    maxInflightBytes: 32 * random.integer(8, 40),
    maxInflightMessages: random.integer(1, 6),
    maxUncommittedEntries: random.integer(20, 200),
    maxAppendRuns: random.integer(1, 3),
    // A narrow timeout range causes split votes.
    electionTimeoutMaxMs: random.next() < 0.5 ? 300 : 200,
    snapshotChunkBytes: random.integer(64, 512),
  }
}

/** Checks that the healed group elects a leader, commits on every member, and ends with all logs synced and trusted. */
async function expectRecovery(sim: Simulation): Promise<void> {
  const startMs = sim.scheduler.nowMs
  const endMs = startMs + RECOVERY_TIMEOUT_MS
  let target = Infinity
  const isWriting = (): boolean => sim.highestCommit >= target
  const isRecovered = (): boolean => {
    const leader = sim.leader?.process
    if (leader === undefined) return false
    const { members } = leader.replica.status()
    if (members.outgoing.length > 0) return false
    return [...members.voters, ...members.learners].every((id) => {
      const running = sim.machine(id).process
      if (running === undefined || running.committed < target) return false
      const { isSynced, trusted } = running.replica.status()
      return isSynced && trusted
    })
  }
  for (;;) {
    if (sim.scheduler.nowMs >= startMs + WRITE_TIMEOUT_MS && !isWriting()) {
      throw new Violation('liveness', `no commit within ${WRITE_TIMEOUT_MS} ms after faults stopped: ${stateOf(sim)}`)
    }
    if (sim.scheduler.nowMs >= endMs) {
      throw new Violation('liveness', `not recovered within ${RECOVERY_TIMEOUT_MS} ms: ${stateOf(sim)}`)
    }
    // A failing sync that was already in flight can still stop a process during recovery.
    for (const id of sim.ids) sim.boot(id)
    const leader = sim.leader
    if (leader !== undefined && sim.requests.propose(leader.id)) {
      target = Math.min(target, leader.process?.disk.lastIndex ?? Infinity)
    }
    if (await sim.run(sim.scheduler.nowMs + 100, isRecovered)) break
  }
  for (const id of sim.ids) {
    const machine = sim.machine(id)
    // Recovery does not wait for a machine that is no longer a member, so it may just have stopped.
    if (machine.process !== undefined) sim.committed.checkHasCommitted(viewOf(machine), machine.process.committed)
  }
}

function stateOf(sim: Simulation): string {
  return sim.ids
    .map((id) => {
      const running = sim.machine(id).process
      if (running === undefined) return `${id} down`
      const { role, term, leader, startIndex, lastIndex, commitIndex, isSynced, trusted } = running.replica.status()
      const disk = `${isSynced ? 'synced' : 'syncing'}${trusted ? '' : ', untrusted'}`
      return `${id} ${role} ${term} ${leader} ${startIndex}/${commitIndex}/${lastIndex} ${disk}`
    })
    .join('; ')
}
