/** Records the sends of a workload and their outcomes. */
import type { Cluster } from '../cluster.ts'
import { mayHaveForgotten } from '../doubt.ts'

export interface OneSent {
  readonly id: string
  readonly beganMs: number
  readonly epoch: number | undefined
  isPending: boolean
  /**
   * The message must survive: it was acknowledged under sync flush and sync replication, or under async flush while too
   * few logs were untrusted to lose it.
   */
  readonly isDurable: boolean
  /** A response was lost, so the message may be stored more than once. */
  mayBeDuplicate: boolean
}

/** The fields of a send result that the checks use. */
interface Stored {
  readonly offsetMessageId: string
  readonly mayBeDuplicate: boolean
}

export class Sends {
  readonly #cluster: Cluster
  readonly #all = new Map<string, OneSent>()

  constructor(cluster: Cluster) {
    this.#cluster = cluster
  }

  get all(): ReadonlyMap<string, OneSent> {
    return this.#all
  }

  /** Sends that must be delivered: those still pending, and durable ones not deleted by retention. */
  get awaited(): readonly OneSent[] {
    return [...this.#all.values()].filter(
      ({ id, isDurable, isPending }) => isPending || (isDurable && !this.isDropped(id)),
    )
  }

  /** Whether retention deleted the message after it reached its topic. */
  isDropped(id: string): boolean {
    return this.#cluster.dropped.has(id)
  }

  /** Never rejects. A failed send has an unknown outcome. */
  async send(id: string, work: () => Promise<Stored>): Promise<OneSent> {
    const { modes, scheduler, copies } = this.#cluster
    const begun = copies.began(id)
    const cluster = this.#cluster
    let isStrict = false
    let isAcknowledged = false
    const sent: OneSent = {
      id,
      beganMs: scheduler.nowMs,
      epoch: modes.strictEpoch,
      isPending: true,
      get isDurable() {
        return isStrict || (isAcknowledged && !modes.wasAsync.replication && !mayHaveForgotten(cluster))
      },
      mayBeDuplicate: true,
    }
    this.#all.set(id, sent)
    try {
      const stored = await work()
      isAcknowledged = true
      isStrict = sent.epoch !== undefined && sent.epoch === modes.strictEpoch
      sent.mayBeDuplicate = stored.mayBeDuplicate
      this.#cluster.note(`${id} is acknowledged`)
      this.#cluster.guard(() => copies.acknowledged(begun, stored))
    } catch {
      this.#cluster.note(`${id} is not acknowledged`)
    }
    sent.isPending = false
    return sent
  }
}
