/**
 * A node whose disk becomes slow says so to its leader at once. If it leads itself, and its disk has been slow for a time,
 * it hands leadership to a member whose disk is good. Where all disks are slow (they are one medium, or the host stands
 * still) leadership stays: handed round it would only add elections.
 * A disk that has room only where old segments go counts as slow: its leader refuses sends, though others may have room for
 * them.
 */
import type { Timer } from '../../lib/clock.ts'
import type { Fitness } from '../../raft/protocol/types.ts'
import { StepDown, type StepDownDeps } from './step-down.ts'
import type { SlowDisk } from './slow-disk.ts'

export interface SlowDiskStepDownDeps extends StepDownDeps {
  readonly state: {
    readonly slowDisk: Pick<SlowDisk, 'isSlow' | 'isTooSlow' | 'stoodStill'>
    readonly reserve: { readonly isGiven: boolean }
  }
  readonly leadership: { readonly isReady: boolean }
  readonly replica: StepDownDeps['replica'] & { setFitness(change: Pick<Fitness, 'diskSlow'>): void }
}

const PERIOD_MS = 200
/** Looks so far apart: the process stood still between them. */
const STILL_MS = 5 * PERIOD_MS

export class SlowDiskStepDown {
  readonly #deps: SlowDiskStepDownDeps
  readonly #timer: Timer
  readonly #resignation: StepDown
  #isBad = false
  #lookedMs: number

  constructor(deps: SlowDiskStepDownDeps) {
    this.#deps = deps
    this.#resignation = new StepDown(deps)
    this.#lookedMs = deps.clock.monotonicMs()
    this.#timer = deps.clock.every(PERIOD_MS, () => void this.look())
  }

  /** Never rejects: it is looked at again. */
  async look(): Promise<void> {
    const { state, leadership, replica, clock } = this.#deps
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
