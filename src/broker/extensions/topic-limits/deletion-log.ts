/**
 * Logs every deletion of unconsumed messages. A limit may delete some every second, so the counts are added up between
 * lines.
 */
import type { Cause } from '../../../domain/contracts/retention.ts'
import { Alarm } from '../../../lib/alarm.ts'
import type { Clock } from '../../../lib/clock.ts'
import type { Log } from '../../../lib/log.ts'
import type { Lifecycle } from '../../foundation/api/feature.ts'
import type { Unconsumed } from './deletions.ts'

const PERIOD_MS = 30_000
const LINES_MAX = 200
const MESSAGE = 'deleted messages that were not consumed'

export class DeletionLog implements Lifecycle {
  readonly #clock: Clock
  readonly #log: Log
  readonly #alarm: Alarm
  /** The lines of this period. `messages` counts those that were deleted since the line was logged. */
  readonly #lines = new Map<string, { topic: string; group: string; cause: Cause; messages: number }>()
  #others = 0

  constructor({ clock, log }: { readonly clock: Clock; readonly log: Log }) {
    this.#clock = clock
    this.#log = log
    this.#alarm = new Alarm(clock, () => this.#flush())
  }

  add(cause: Cause, unconsumed: Unconsumed): void {
    for (const [topic, group, messages] of unconsumed) {
      const key = `${topic}@${group}@${cause}`
      const line = this.#lines.get(key)
      if (line !== undefined) line.messages += messages
      else if (this.#lines.size >= LINES_MAX) this.#others += messages
      else {
        this.#lines.set(key, { topic, group, cause, messages: 0 })
        this.#log.warn({ topic, group, cause, messages }, MESSAGE)
      }
    }
    this.#alarm.fireBy(this.#clock.monotonicMs() + PERIOD_MS)
  }

  close(): void {
    this.#alarm.cancel()
    this.#flush()
  }

  #flush(): void {
    for (const line of this.#lines.values()) if (line.messages > 0) this.#log.warn(line, MESSAGE)
    if (this.#others > 0) this.#log.warn({ messages: this.#others }, `${MESSAGE}, in further topics; see raftmq doctor`)
    this.#lines.clear()
    this.#others = 0
  }
}
