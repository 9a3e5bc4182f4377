/**
 * A blackout is a power loss on every machine of one group. With async flush it loses acknowledged messages, but only
 * those that the group had not flushed. This class records when they were written, so that the workloads can still
 * insist on everything else: in particular, on an older message that a move has just copied.
 */
import type { Random } from '../../src/lib/prng.ts'
import type { Cluster } from '../node/cluster.ts'
import { bootLater } from '../node/faults.ts'

/** The names under which a run counts its blackouts. */
export const BLACKOUT = 'power loss on a whole group'
export const METADATA_BLACKOUT = 'power loss on the metadata group'

interface Period {
  readonly fromMs: number
  readonly toMs: number
}

export class Blackouts {
  /** Called when a queue has moved to the group `target`. The fault schedule sets it. */
  onMoved: ((target: string) => void) | undefined
  readonly #cluster: Cluster
  /** For each blackout: from the group's oldest unflushed write until the power loss. */
  readonly #unflushed: Period[] = []

  constructor(cluster: Cluster) {
    this.#cluster = cluster
  }

  cutPower(brokerName: string, random: Random): void {
    const cluster = this.#cluster
    const machines = cluster.machinesOf(brokerName)
    const { nowMs } = cluster.scheduler
    const unflushedMs = Math.max(...machines.map(({ writes }) => writes.unsyncedMs))
    this.#unflushed.push({ fromMs: nowMs - unflushedMs, toMs: nowMs })
    cluster.counts.add(BLACKOUT)
    cluster.log(`${brokerName} loses power, ${Math.round(unflushedMs)} ms after its oldest unflushed write`)
    // If each disk kept a random part of its unflushed writes, the best of the logs would rarely lack much.
    const losesAllUnflushed = random.next() < 0.7
    const { hasBattery } = cluster
    cluster.hasBattery = () => false
    for (const machine of machines) {
      cluster.powerLoss(machine, losesAllUnflushed)
      bootLater(cluster, machine, random.next() * 800)
    }
    cluster.hasBattery = hasBattery
  }

  /**
   * Whether a send that was in progress during `period` may have written an entry that a blackout has lost.
   */
  mayHaveUndone({ fromMs, toMs }: Period): boolean {
    return this.#unflushed.some((unflushed) => fromMs <= unflushed.toMs && toMs >= unflushed.fromMs)
  }
}
