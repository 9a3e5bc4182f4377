/**
 * Reports a slow disk to the leader immediately. If this node is the leader and its disk stays slow, it transfers
 * leadership to a member with a healthy disk. If all disks are slow (shared storage, or a paused host), leadership
 * stays, since moving it would only cause elections.
 *
 * A disk that has used up its space reserve also counts as slow, because a leader on it rejects sends that other
 * members could store.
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
/** A gap this long between checks means that the process was paused. */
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

  /** Runs one periodic check. Never rejects. */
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
    await this.#resignation.offer(`this leader's disk is ${isFull ? 'full' : 'too slow'}`)
  }

  close(): void {
    this.#timer.cancel()
  }
}
