/**
 * Faults that all nodes share. A group with a fixed leader gets through each of them without an election, with all of
 * its nodes in service, and with gaps no longer than the fault itself explains. The real group must do no worse.
 */
import type { Random } from '../../src/lib/prng.ts'
import { Violation } from '../../testkit/checkers/violation.ts'
import type { Cluster } from '../node/cluster.ts'
import type { Machine } from '../node/machine.ts'
import { NAMESRV_HOSTS } from '../node/name-server.ts'
import type { Progress } from './clients.ts'

export interface SharedFault {
  readonly name: string
  /** The longest time for which a client of a fixed leader receives nothing. */
  readonly gapMaxMs: number
  /** Called for every machine at the start of each `PHASE_MS`. */
  inject(machine: Machine, cluster: Cluster, random: Random): void
}

const PHASE_MS = 2_000
const PHASES = 15
const CHECK_PERIOD_MS = 100

/** A send may wait for the sync in progress, and then needs its own. So does the command that a pull waits for. */
const syncsBetween = (minMs: number, maxMs: number): SharedFault => ({
  name: `all syncs take ${minMs} to ${maxMs} ms`,
  gapMaxMs: 4 * maxMs,
  inject: ({ disk }, _cluster, random) => {
    disk.faults.addedSyncMs = random.integer(minMs, maxMs)
  },
})

export const sharedFaults: readonly SharedFault[] = [
  syncsBetween(200, 900),
  syncsBetween(550, 700),
  {
    name: 'no node reaches a name server',
    gapMaxMs: 1_000,
    inject: ({ host }, { network }) => network.partitions.isolate(host, NAMESRV_HOSTS),
  },
]

export async function expectFixedLeader(
  cluster: Cluster,
  fault: SharedFault,
  { random, clients }: { readonly random: Random; readonly clients: Readonly<Record<string, Progress>> },
): Promise<void> {
  const { terms, scheduler } = cluster
  const watched = Object.entries(clients).map(([name, progress]) => ({
    name,
    progress,
    seen: 0,
    atMs: scheduler.nowMs,
  }))
  cluster.counts.add(fault.name)
  cluster.log(`shared fault: ${fault.name}`)
  for (let elapsedMs = 0; elapsedMs < PHASES * PHASE_MS; elapsedMs += CHECK_PERIOD_MS) {
    if (elapsedMs % PHASE_MS === 0) for (const machine of cluster.machines) fault.inject(machine, cluster, random)
    await cluster.run(scheduler.nowMs + CHECK_PERIOD_MS)
    if (cluster.terms > terms) throw new Violation('elections', `leadership has moved (${fault.name})`)
    const refused = cluster.machines.find(({ process }) => process?.broker?.isHealthy !== true)
    if (refused !== undefined) throw new Violation('liveness', `${refused.id} is out of service (${fault.name})`)
    for (const client of watched) {
      if (client.progress.received > client.seen) client.atMs = scheduler.nowMs
      client.seen = client.progress.received
      if (scheduler.nowMs - client.atMs <= fault.gapMaxMs) continue
      throw new Violation('liveness', `${client.name} has received nothing for ${fault.gapMaxMs} ms (${fault.name})`)
    }
  }
}
