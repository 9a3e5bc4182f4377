/** What a feature sent, and what it was told of each. */
import type { Cluster } from '../cluster.ts'
import { mayHaveForgotten } from '../doubt.ts'

export interface OneSent {
  readonly id: string
  readonly beganMs: number
  readonly epoch: number | undefined
  isPending: boolean
  /**
   * It stays: acknowledged in sync × sync, whatever happens; in async flush while fewer machines lost power than could have
   * taken it with them.
   */
  readonly isDurable: boolean
  /** It may be stored more than once: an answer was lost. */
  mayBeDuplicate: boolean
}

/** What is read of the answer to a send. */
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

  /** What is there for ever, or may be once its send ends, and retention did not take from whoever was late. */
  get awaited(): readonly OneSent[] {
    return [...this.#all.values()].filter(
      ({ id, isDurable: isDurable, isPending }) => isPending || (isDurable && !this.isDropped(id)),
    )
  }

  /** Whether it was in its topic, and retention took it. */
  isDropped(id: string): boolean {
    return this.#cluster.dropped.has(id)
  }

  /** Never rejects: of a send that failed nothing is known. */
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
