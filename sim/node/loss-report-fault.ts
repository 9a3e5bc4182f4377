/**
 * Under async flush, powers off all machines just after a node reports lost messages, discarding all unsynced writes.
 * The report must survive, because the node has by then cleared the early-ack record that would make it report again.
 */
import type { Random } from '../../src/lib/prng.ts'
import type { Cluster } from './cluster.ts'
import type { Machine } from './machine.ts'

const POLL_INTERVAL_MS = 2
/** Polling interval while the group has not yet used async flush. */
const IDLE_POLL_MS = 50
/** Time within which the cleared early-ack record reaches the disk. */
const CLEARED_WITHIN_MS = 30

/** Polls for a loss report until `endMs`. */
export function powerLossAfterLossReport(cluster: Cluster, random: Random, endMs: number): void {
  const { scheduler, machines, modes } = cluster
  /** Content of each machine's early-ack file when it first saved lost messages. */
  const initialEarlyAcks = new Map<Machine, string>()
  const onProgress = (): void => {
    if (scheduler.nowMs >= endMs - CLEARED_WITHIN_MS) return
    if (!modes.wasAsync.flush) return void scheduler.after(IDLE_POLL_MS, onProgress)
    for (const machine of machines) {
      const { names } = machine.disk
      if (![...names.keys()].some((path) => /\/lost\/.+\.frames$/.test(path))) continue
      const earlyAcks = [...names].find(([path]) => path.endsWith('/early'))?.[1].bytes.toString('latin1') ?? ''
      if (!initialEarlyAcks.has(machine)) initialEarlyAcks.set(machine, earlyAcks)
      if (initialEarlyAcks.get(machine) === earlyAcks) continue
      return void scheduler.after(random.next() * CLEARED_WITHIN_MS, () => losePower(cluster, random))
    }
    scheduler.after(POLL_INTERVAL_MS, onProgress)
  }
  onProgress()
}

function losePower(cluster: Cluster, random: Random): void {
  cluster.log('-- power loss after a loss report')
  for (const machine of cluster.machines) {
    cluster.powerLoss(machine, true)
    cluster.scheduler.after(random.next() * 800, () => cluster.boot(machine))
  }
}
