/**
 * In async flush the power of all goes once right after a node said what it had lost, and with it everything that was not
 * synced: the word must not go, too, for the node forgets then that it has something to say (`early-ack-file.ts`).
 */
import type { Random } from '../../src/lib/prng.ts'
import type { Cluster } from './cluster.ts'
import type { Machine } from './machine.ts'

const LOOK_EVERY_MS = 2
/** While the group was never in async flush: it may get there. */
const WAIT_MS = 50
/** By then what it forgot is forgotten on its disk. */
const FORGOTTEN_WITHIN_MS = 30

/** Looks until `endMs`. */
export function forgetWord(cluster: Cluster, random: Random, endMs: number): void {
  const { scheduler, machines, modes } = cluster
  /** What the machines that set something aside knew of their early acknowledgements when they did. */
  const known = new Map<Machine, string>()
  const look = (): void => {
    if (scheduler.nowMs >= endMs - FORGOTTEN_WITHIN_MS) return
    if (!modes.wasAsync.flush) return void scheduler.after(WAIT_MS, look)
    for (const machine of machines) {
      const { names } = machine.disk
      if (![...names.keys()].some((path) => /\/lost\/.+\.frames$/.test(path))) continue
      const early = [...names].find(([path]) => path.endsWith('/early'))?.[1].bytes.toString('latin1') ?? ''
      if (!known.has(machine)) known.set(machine, early)
      if (known.get(machine) === early) continue
      return void scheduler.after(random.next() * FORGOTTEN_WITHIN_MS, () => losePower(cluster, random))
    }
    scheduler.after(LOOK_EVERY_MS, look)
  }
  look()
}

function losePower(cluster: Cluster, random: Random): void {
  cluster.note('-- the power goes right after a word on losses')
  for (const machine of cluster.machines) {
    cluster.powerLoss(machine, true)
    cluster.scheduler.after(random.next() * 800, () => cluster.boot(machine))
  }
}
