/**
 * Simulates a site-wide power loss with one machine unavailable afterwards. Under async flush the remaining logs are
 * untrusted, so the group waits for that machine until the operator runs `raftmq recover`. The machine is then either
 * replaced, or returns from a crash or stall with entries that the others have lost.
 */
import type { Random } from '../../src/lib/prng.ts'
import type { Cluster } from './cluster.ts'
import { noDiskFaults } from './disk.ts'
import type { Machine } from './machine.ts'
import type { Harness } from './harness.ts'

const BOOT_WITHIN_MS = 800
const PROBABILITY = 0.5
const UNSYNCED_MS = 150
/** Longer than the group waits before the operator recovers it. */
const STALL_MS = 8_000

/** Decides whether the run ends with this scenario. Requires async flush and unchanged membership. */
export function shouldLoseMachine({ cluster: { counts, modes } }: Harness, random: Random): boolean {
  const isSelected = random.next() < PROBABILITY
  const changes = counts.of('addMember') + counts.of('removeMember') + counts.of('replaceMember')
  return isSelected && modes.wasAsync.flush && changes === 0
}

/** Slows fsync on the other machines, so that only the missing machine keeps the entries committed meanwhile. */
export async function leaveUnsynced({ cluster, victim }: Harness): Promise<void> {
  const others = cluster.machines.filter((machine) => machine !== victim)
  for (const { disk } of others) disk.faults = { ...disk.faults, slowSyncRate: 1, slowSyncMs: 5_000 }
  await cluster.run(cluster.scheduler.nowMs + UNSYNCED_MS)
  for (const { disk } of others) disk.faults = noDiskFaults()
}

export function loseMachine({ cluster, victim }: Harness, random: Random): void {
  const isTemporary = random.next() < 0.5
  cluster.counts.add(isTemporary ? 'machine temporarily lost' : 'machine permanently lost')
  cluster.log(`${victim.id} ${isTemporary ? 'is temporarily lost' : 'is permanently lost'}`)
  victim.missing = isTemporary ? 'temporary' : 'permanent'
  victim.isRemoved = true
  // A stalled node keeps its committed state in memory, whereas a killed node replays part of its log.
  if (isTemporary && random.next() < 0.5) victim.process?.clock.stall(STALL_MS)
  else if (isTemporary) cluster.kill(victim)
  for (const machine of cluster.machines) {
    if (machine.missing !== 'temporary') cluster.powerLoss(machine, random.next() < 0.5)
    if (!machine.isRemoved) cluster.scheduler.after(random.next() * BOOT_WITHIN_MS, () => cluster.boot(machine))
  }
}

export function restoreMachine(cluster: Cluster, machine: Machine): void {
  machine.isRemoved = false
  cluster.boot(machine)
}
