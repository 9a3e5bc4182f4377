/**
 * Under async flush, powers off all machines just after a node reports lost messages, discarding all unsynced writes.
 * The report must survive, because the node has by then cleared the early-ack record that would make it report again.
 */
import type { Random } from '../../src/lib/prng.ts'
import type { Cluster } from './cluster.ts'
import type { Machine } from './machine.ts'

const POLL_INTERVAL_MS = 2
/** Polling interval while the group has not yet used async flush. */
const WAIT_MS = 50
/** Time within which the cleared early-ack record reaches the disk. */
const FORGOTTEN_WITHIN_MS = 30

/** Polls for a loss report until `endMs`. */
export function forgetWord(cluster: Cluster, random: Random, endMs: number): void {
  const { scheduler, machines, modes } = cluster
  /** Content of each machine's early-ack file when it first saved lost messages. */
  const known = new Map<Machine, string>()
  const onProgress = (): void => {
    if (scheduler.nowMs >= endMs - FORGOTTEN_WITHIN_MS) return
    if (!modes.wasAsync.flush) return void scheduler.after(WAIT_MS, onProgress)
    for (const machine of machines) {
      const { names } = machine.disk
      if (![...names.keys()].some((path) => /\/lost\/.+\.frames$/.test(path))) continue
      const early = [...names].find(([path]) => path.endsWith('/early'))?.[1].bytes.toString('latin1') ?? ''
      if (!known.has(machine)) known.set(machine, early)
      if (known.get(machine) === early) continue
      return void scheduler.after(random.next() * FORGOTTEN_WITHIN_MS, () => losePower(cluster, random))
    }
    scheduler.after(POLL_INTERVAL_MS, onProgress)
  }
  onProgress()
}

function losePower(cluster: Cluster, random: Random): void {
  cluster.note('-- power loss after a loss report')
  for (const machine of cluster.machines) {
    cluster.powerLoss(machine, true)
    cluster.scheduler.after(random.next() * 800, () => cluster.boot(machine))
  }
}
