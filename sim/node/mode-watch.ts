/**
 * Tracks the group's flush and replication modes as far as clients can determine them. A change whose response was lost
 * may apply at any time or never, so the modes are unknown from then on.
 */
import type { Modes } from './node-options.ts'

export interface KnownModes extends Modes {
  readonly epoch: number
}

export class ModeWatch {
  /** Undefined if unknown. */
  #now: Modes | undefined
  #isLost = false
  #epoch = 0
  #wasAsync = { flush: false, replication: false }

  constructor(first: Modes) {
    this.#now = first
    this.#mayBe(first)
  }

  /** The current modes, if known, with an epoch that increases with every change. */
  get known(): KnownModes | undefined {
    return this.#now === undefined ? undefined : { ...this.#now, epoch: this.#epoch }
  }

  /** The current epoch if both flush and replication are known to be sync, otherwise undefined. */
  get strictEpoch(): number | undefined {
    const { known } = this
    return known?.flush === 'sync' && known.replication === 'sync' ? known.epoch : undefined
  }

  /** Whether each setting may have been async at any time. */
  get wasAsync(): { readonly flush: boolean; readonly replication: boolean } {
    return this.#wasAsync
  }

  /** Records the start of a mode change. Call the result with whether the change was acknowledged. */
  began(to: Modes): (isAcknowledged: boolean) => void {
    const epoch = ++this.#epoch
    this.#now = undefined
    this.#mayBe(to)
    return (isAcknowledged) => {
      if (!isAcknowledged) this.#isLost = true
      // Concurrent changes may apply in either order.
      if (epoch !== this.#epoch) this.#isLost = true
      this.#now = this.#isLost ? undefined : to
    }
  }

  #mayBe({ flush, replication }: Modes): void {
    this.#wasAsync = {
      flush: this.#wasAsync.flush || flush === 'async',
      replication: this.#wasAsync.replication || replication === 'async',
    }
  }
}
