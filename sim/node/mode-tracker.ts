/**
 * Tracks the group's flush and replication modes as far as clients can determine them. A change whose response was lost
 * may apply at any time or never, so the modes are unknown from then on.
 */
import { overlap, type Period } from '../../src/tools/history/allowed-losses.ts'
import type { Modes } from './node-options.ts'

export interface KnownModes extends Modes {
  readonly epoch: number
}

export class ModeTracker {
  /** Undefined if unknown. */
  #current: Modes | undefined
  #isIndeterminate = false
  #epoch = 0
  #wasAsync = { flush: false, replication: false }
  /** When replication may have been async. Only the last period can be open. */
  readonly #asyncReplication: { readonly fromMs: number; untilMs: number }[] = []
  readonly #clock: { readonly nowMs: number }

  constructor(initial: Modes, clock = { nowMs: 0 }) {
    this.#clock = clock
    this.#current = initial
    this.#recordPossible(initial)
  }

  /** The current modes, if known, with an epoch that increases with every change. */
  get known(): KnownModes | undefined {
    return this.#current === undefined ? undefined : { ...this.#current, epoch: this.#epoch }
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

  /** Whether replication may have been async during `period`, on the scheduler's clock. */
  wasReplicationAsync(period: Period): boolean {
    return this.#asyncReplication.some((asynchronous) => overlap(asynchronous, period))
  }

  /** Records the start of a mode change. Call the result with whether the change was acknowledged. */
  beginChange(to: Modes): (isAcknowledged: boolean) => void {
    const epoch = ++this.#epoch
    this.#current = undefined
    this.#recordPossible(to)
    return (isAcknowledged) => {
      if (!isAcknowledged) this.#isIndeterminate = true
      // Concurrent changes may apply in either order.
      if (epoch !== this.#epoch) this.#isIndeterminate = true
      this.#current = this.#isIndeterminate ? undefined : to
      const last = this.#asyncReplication.at(-1)
      if (this.#current?.replication === 'sync' && last?.untilMs === Infinity) last.untilMs = this.#clock.nowMs
    }
  }

  /**
   * Records the start of a temporary mode. Call the result with whether the group is known to have returned from it.
   */
  beginTemporary(to: Modes): (hasReturned: boolean) => void {
    const own = this.#current
    const finish = this.beginChange(own ?? to)
    this.#recordPossible(to)
    return (hasReturned) => finish(hasReturned && own !== undefined)
  }

  #recordPossible({ flush, replication }: Modes): void {
    if (replication === 'async' && this.#asyncReplication.at(-1)?.untilMs !== Infinity) {
      this.#asyncReplication.push({ fromMs: this.#clock.nowMs, untilMs: Infinity })
    }
    this.#wasAsync = {
      flush: this.#wasAsync.flush || flush === 'async',
      replication: this.#wasAsync.replication || replication === 'async',
    }
  }
}
