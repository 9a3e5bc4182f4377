/**
 * A node whose disk becomes slow says so to its leader at once. If it leads itself, and its disk has been slow for a time,
 * it hands leadership to a member whose disk is good. Where all disks are slow (they are one medium, or the host stands
 * still) leadership stays: handed round it would only add elections.
 * A disk that has room only where old segments go counts as slow: its leader refuses sends, though others may have room for
 * them.
 */
import type { Timer } from '../../lib/clock.ts'
import type { Fitness } from '../../raft/types.ts'
import { Resignation, type ResignationNeeds } from './resignation.ts'
import type { SlowDisk } from './slow-disk.ts'

export interface SlowDiskLeaverNeeds extends ResignationNeeds {
  readonly state: {
    readonly slowDisk: Pick<SlowDisk, 'isSlow' | 'isTooSlow' | 'stoodStill'>
    readonly reserve: { readonly isGiven: boolean }
  }
  readonly leadership: { readonly isReady: boolean }
  readonly replica: ResignationNeeds['replica'] & { setFitness(change: Pick<Fitness, 'diskSlow'>): void }
}

const PERIOD_MS = 200
/** Looks so far apart: the process stood still between them. */
const STILL_MS = 5 * PERIOD_MS

export class SlowDiskLeaver {
  readonly #need: SlowDiskLeaverNeeds
  readonly #timer: Timer
  readonly #resignation: Resignation
  #isBad = false
  #lookedMs: number

  constructor(need: SlowDiskLeaverNeeds) {
    this.#need = need
    this.#resignation = new Resignation(need)
    this.#lookedMs = need.clock.monotonicMs()
    this.#timer = need.clock.every(PERIOD_MS, () => void this.look())
  }

  /** Never rejects: it is looked at again. */
  async look(): Promise<void> {
    const { state, leadership, replica, clock } = this.#need
    const nowMs = clock.monotonicMs()
    if (nowMs - this.#lookedMs > STILL_MS) state.slowDisk.stoodStill(this.#lookedMs, nowMs)
    this.#lookedMs = nowMs
    const isFull = state.reserve.isGiven
    const isBad = state.slowDisk.isSlow(nowMs) || isFull
    if (isBad !== this.#isBad) replica.setFitness({ diskSlow: isBad })
    this.#isBad = isBad
    if (!leadership.isReady || !(state.slowDisk.isTooSlow(nowMs) || isFull)) return
    await this.#resignation.offer(`the disk of this leader is ${isFull ? 'full' : 'too slow'}`)
  }

  close(): void {
    this.#timer.cancel()
  }
}
