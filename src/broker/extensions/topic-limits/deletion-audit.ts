/**
 * Writes an audit entry when a full disk deletes unconsumed messages. Every other cause goes back to a request or a
 * setting, which has an entry of its own.
 */
import { Alarm } from '../../../lib/alarm.ts'
import type { Lifecycle } from '../../foundation/api/feature.ts'
import type { Foundation } from '../../foundation/foundation.ts'
import type { Unconsumed } from './deletions.ts'

/** A disk may stay full for months, so later deletions are added up for this long. */
const PERIOD_MS = 3_600_000
const NAMED_MAX = 3

export class DeletionAudit implements Lifecycle {
  readonly #deps: Foundation
  readonly #alarm: Alarm
  /** By `topic@group`. */
  readonly #named = new Map<string, number>()
  #messages = 0
  #nextMs = -Infinity

  constructor(deps: Foundation) {
    this.#deps = deps
    this.#alarm = new Alarm(deps.clock, () => this.#flush())
  }

  /** Called on every node, while an entry is applied. */
  add(unconsumed: Unconsumed): void {
    const { leadership, clock } = this.#deps
    if (!leadership.isReady) return
    for (const [topic, group, messages] of unconsumed.toSorted((a, b) => b[2] - a[2])) {
      const known = this.#named.get(`${topic}@${group}`)
      if (known !== undefined || this.#named.size < NAMED_MAX) {
        this.#named.set(`${topic}@${group}`, (known ?? 0) + messages)
      }
      this.#messages += messages
    }
    this.#alarm.fireBy(Math.max(clock.monotonicMs(), this.#nextMs))
  }

  close(): void {
    this.#alarm.cancel()
  }

  #flush(): void {
    const { auditor, clock } = this.#deps
    const details = { messages: this.#messages, readers: Object.fromEntries(this.#named) }
    auditor.note('deleteUnconsumed', 'unconsumed messages deleted to free disk space', details)
    this.#named.clear()
    this.#messages = 0
    this.#nextMs = clock.monotonicMs() + PERIOD_MS
  }
}
