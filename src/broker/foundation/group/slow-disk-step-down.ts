/**
 * Reports a slow disk to the leader immediately. If this node is the leader and its disk stays slow, it transfers
 * leadership to a member with a healthy disk. If all disks are slow (shared storage, or a paused host), leadership
 * stays, since moving it would only cause elections.
 *
 * A disk that has used up its space reserve also counts as slow, because a leader on it rejects sends that other
 * members could store.
 */
import type { NodeHealth } from '../../../raft/protocol/types.ts'
import type { Leadership } from '../replication/leadership.ts'
import { StepDown, type StepDownDeps } from './step-down.ts'
import type { SlowDisk } from './slow-disk.ts'
import type { PeriodicTask, Tasks } from '../tasks/tasks.ts'
import { PauseDetector } from '../../../lib/pause-detector.ts'

export interface SlowDiskStepDownDeps extends StepDownDeps {
  readonly state: {
    readonly slowDisk: Pick<SlowDisk, 'isSlow' | 'isTooSlow' | 'processPaused'>
    readonly reserve: { readonly isReleased: boolean }
  }
  readonly leadership: Pick<Leadership, 'isReady'>
  readonly replica: StepDownDeps['replica'] & { setHealth(change: Pick<NodeHealth, 'diskSlow'>): void }
  readonly tasks: Pick<Tasks, 'every'>
}

const PERIOD_MS = 200

export class SlowDiskStepDown {
  readonly #deps: SlowDiskStepDownDeps
  readonly #task: PeriodicTask
  readonly #stepDown: StepDown
  readonly #pauses: PauseDetector
  #isUnhealthy = false

  constructor(deps: SlowDiskStepDownDeps) {
    this.#deps = deps
    this.#stepDown = new StepDown(deps)
    this.#pauses = new PauseDetector(PERIOD_MS, deps.clock.monotonicMs())
    this.#task = deps.tasks.every({ name: 'slow-disk-check', periodMs: PERIOD_MS }, () => this.#check())
  }

  /** Does not wait for a leadership transfer, because the checks must go on during it. */
  #check(): void {
    const { state, leadership, replica, clock } = this.#deps
    const nowMs = clock.monotonicMs()
    const { checkedAtMs } = this.#pauses
    this.#pauses.check(nowMs)
    // A process that is paused, or starved of CPU, learns late that an fsync has ended.
    if (this.#pauses.isStarved) state.slowDisk.processPaused(checkedAtMs, nowMs)
    const isFull = state.reserve.isReleased
    const isUnhealthy = state.slowDisk.isSlow(nowMs) || isFull
    if (isUnhealthy !== this.#isUnhealthy) replica.setHealth({ diskSlow: isUnhealthy })
    this.#isUnhealthy = isUnhealthy
    if (!leadership.isReady || !(state.slowDisk.isTooSlow(nowMs) || isFull)) return
    void this.#stepDown.attempt(`this leader's disk is ${isFull ? 'full' : 'too slow'}`)
  }

  close(): void {
    this.#task.close()
  }
}
