/** Notifies clients of new leaders. See `remoting/leader-watch.ts`. */
import type { Clock, Timer } from '../lib/clock.ts'
import { LeaderWatchCode } from '../remoting/codes.ts'
import type { Origin } from '../remoting/route.ts'

/** Changes within this time share a notification, which bounds the work that a flood of registrations can cause. */
const COALESCE_MS = 10

export class LeaderWatchers {
  readonly #clock: Clock
  readonly #watchers = new Set<Origin>()
  readonly #changed = new Set<string>()
  #timer: Timer | undefined

  constructor(clock: Clock) {
    this.#clock = clock
  }

  add(connection: Origin): void {
    if (this.#watchers.has(connection)) return
    this.#watchers.add(connection)
    connection.onClose(() => this.#watchers.delete(connection))
  }

  leaderChanged(brokerName: string): void {
    this.#changed.add(brokerName)
    this.#timer ??= this.#clock.after(COALESCE_MS, () => this.#notify())
  }

  close(): void {
    this.#timer?.cancel()
  }

  #notify(): void {
    // Without a name, clients check all of their groups.
    const header = this.#changed.size === 1 ? { brokerName: [...this.#changed][0] } : {}
    this.#changed.clear()
    this.#timer = undefined
    for (const watcher of this.#watchers) watcher.invokeOneway({ code: LeaderWatchCode.NOTIFY_LEADER_CHANGED, header })
  }
}
