/** Counts the messages that wait for their time, or for the outcome of their transaction. */
import { SystemTopic } from '../../../message/topic-name.ts'
import type { PeriodicTask } from '../../foundation/tasks/tasks.ts'
import type { Term } from '../../foundation/tasks/term.ts'
import { delayQueueId, highestLevel } from './delay-levels.ts'
import type { PendingRecordsDeps } from './pending-records.ts'
import type { TimerSchedule } from './timer-schedule.ts'

export interface ScheduleCountsDeps extends PendingRecordsDeps {
  readonly timers: TimerSchedule
}

const PERIOD_MS = 5_000
/** Counting timers takes at most about this fraction of the time. */
const DUTY = 1 / 100

export class ScheduleCounts {
  readonly #deps: ScheduleCountsDeps
  readonly #task: PeriodicTask
  #timers: { readonly term: Term; readonly count: number; readonly nextMs: number } | undefined

  constructor(deps: ScheduleCountsDeps) {
    this.#deps = deps
    const isDue = (): boolean => deps.clock.monotonicMs() >= (this.#timers?.nextMs ?? 0)
    const spec = { name: 'timer-count', periodMs: PERIOD_MS, isLeaderOnly: true, startsStopped: true, isDue }
    this.#task = deps.tasks.every(spec, () => this.#countTimers())
  }

  get transactions(): number {
    const { store, halfMessages } = this.#deps
    return halfMessages.count(store.queue(SystemTopic.transactionHalf, 0).max)
  }

  get delayed(): number {
    const { store, delayLevels, delayOffsets } = this.#deps
    let delayed = 0
    for (let level = highestLevel(delayLevels, store); level >= 1; level--) {
      delayed += store.queue(SystemTopic.schedule, delayQueueId(level)).count(delayOffsets.get(level))
    }
    return delayed
  }

  /** The last count of this term, if any. Counting reads the timer index, so it begins only with the first call. */
  recentTimers(): number | undefined {
    this.#task.start()
    return this.#timers?.term.isCurrent === true ? this.#timers.count : undefined
  }

  async #countTimers(): Promise<void> {
    const { timers, terms, clock } = this.#deps
    const term = terms.require()
    const startMs = clock.monotonicMs()
    const count = await timers.count()
    this.#timers = { term, count, nextMs: startMs + (clock.monotonicMs() - startMs) / DUTY }
  }
}
