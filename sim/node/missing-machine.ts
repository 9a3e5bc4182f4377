/**
 * Simulates a site-wide power loss with one machine unavailable afterwards. Under async flush the remaining logs are
 * untrusted, so the group waits for that machine until the operator runs `raftmq recover`. The machine is then either
 * replaced, or returns from a crash or stall with entries that the others have lost.
 */
import type { Random } from '../../src/lib/prng.ts'
import type { Cluster } from './cluster.ts'
import { calmDisk } from './disk.ts'
import type { Machine } from './machine.ts'
import type { Scene } from './scene.ts'

const BOOT_WITHIN_MS = 800
const RUNS = 0.5
const UNSYNCED_MS = 150
/** Longer than the group waits before the operator recovers it. */
const STANDS_STILL_MS = 8_000

/** Decides whether the run ends with this scenario. Requires async flush and unchanged membership. */
export function losesOne({ cluster: { counts, modes } }: Scene, random: Random): boolean {
  const isDrawn = random.next() < RUNS
  const changes = counts.of('addMember') + counts.of('removeMember') + counts.of('replaceMember')
  return isDrawn && modes.wasAsync.flush && changes === 0
}

/** Slows fsync on the other machines, so that only the missing machine keeps the entries committed meanwhile. */
export async function leaveUnsynced({ cluster, unlucky }: Scene): Promise<void> {
  const others = cluster.machines.filter((machine) => machine !== unlucky)
  for (const { disk } of others) disk.faults = { ...disk.faults, slowSyncRate: 1, slowSyncMs: 5_000 }
  await cluster.run(cluster.scheduler.nowMs + UNSYNCED_MS)
  for (const { disk } of others) disk.faults = calmDisk()
}

export function loseOne({ cluster, unlucky }: Scene, random: Random): void {
  const comesBack = random.next() < 0.5
  cluster.counts.add(comesBack ? 'machine temporarily lost' : 'machine permanently lost')
  cluster.note(`${unlucky.id} ${comesBack ? 'is temporarily lost' : 'is permanently lost'}`)
  unlucky.missing = comesBack ? 'temporary' : 'permanent'
  unlucky.isGone = true
  // A stalled node keeps its committed state in memory, whereas a killed node replays part of its log.
  if (comesBack && random.next() < 0.5) unlucky.process?.clock.stall(STANDS_STILL_MS)
  else if (comesBack) cluster.kill(unlucky)
  for (const machine of cluster.machines) {
    if (machine.missing !== 'temporary') cluster.powerLoss(machine, random.next() < 0.5)
    if (!machine.isGone) cluster.scheduler.after(random.next() * BOOT_WITHIN_MS, () => cluster.boot(machine))
  }
}

export function comeBack(cluster: Cluster, machine: Machine): void {
  machine.isGone = false
  cluster.boot(machine)
}
