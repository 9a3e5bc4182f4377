/** Records the sends of a workload and their outcomes. */
import type { Cluster } from '../cluster.ts'
import { mayHaveLostCommitted } from '../untrusted-logs.ts'

export interface SendRecord {
  readonly id: string
  readonly startedMs: number
  readonly epoch: number | undefined
  isPending: boolean
  /**
   * The message must survive: it was acknowledged under sync flush and sync replication, or under async flush while too
   * few logs were untrusted to lose it.
   */
  readonly isDurable: boolean
}

/** The fields of a send result that the checks use. */
interface Stored {
  readonly offsetMessageId: string
}

export class SendHistory {
  readonly #cluster: Cluster
  readonly #all = new Map<string, SendRecord>()

  constructor(cluster: Cluster) {
    this.#cluster = cluster
  }

  get all(): ReadonlyMap<string, SendRecord> {
    return this.#all
  }

  /** Sends that must be delivered: those still pending, and durable ones not deleted by retention. */
  get expected(): readonly SendRecord[] {
    return [...this.#all.values()].filter(
      ({ id, isDurable, isPending }) => isPending || (isDurable && !this.isExpired(id)),
    )
  }

  /** Whether retention deleted the message after it reached its topic. */
  isExpired(id: string): boolean {
    return this.#cluster.expired.has(id)
  }

  /** Never rejects. A failed send has an unknown outcome. */
  async send(id: string, work: () => Promise<Stored>): Promise<SendRecord> {
    const { modes, scheduler, copies } = this.#cluster
    const pending = copies.begin(id)
    const cluster = this.#cluster
    let isStrict = false
    let isAcknowledged = false
    const sent: SendRecord = {
      id,
      startedMs: scheduler.nowMs,
      epoch: modes.strictEpoch,
      isPending: true,
      get isDurable() {
        return isStrict || (isAcknowledged && !modes.wasAsync.replication && !mayHaveLostCommitted(cluster))
      },
    }
    this.#all.set(id, sent)
    try {
      const stored = await work()
      isAcknowledged = true
      isStrict = sent.epoch !== undefined && sent.epoch === modes.strictEpoch
      this.#cluster.log(`${id} is acknowledged`)
      this.#cluster.guard(() => copies.acknowledged(pending, stored))
    } catch {
      this.#cluster.log(`${id} is not acknowledged`)
    }
    sent.isPending = false
    return sent
  }
}
