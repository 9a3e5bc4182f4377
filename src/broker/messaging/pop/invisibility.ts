/**
 * When the messages of an ordered pop or of a lite key may go to another consumer. They stay with their consumer until
 * it settles them, or until their invisible time has passed on a monotonic clock
 * (docs/internals/messaging.md).
 *
 * Each node counts that time itself, from when it applies the pop or the change, which is never before the leader
 * decided it. An election therefore neither shortens the time nor restarts it. A node that loads a row from a snapshot
 * or from another group cannot know how much has passed, and counts all of it again. The wall-clock times in the rows
 * only name deliveries.
 */
import type { Clock } from '../../../lib/clock.ts'
import type { Foundation } from '../../foundation/foundation.ts'

/** A change of one message's invisible time, as the log has it. */
export interface NewVisibility {
  /** Wall-clock time. It is at least `invisibleMs` after the pop, even if the clock has gone back. */
  readonly visibleMs: number
  /** Undefined in entries from before feature level 5. */
  readonly invisibleMs?: number | undefined
}

/** The change that hides a message of the pop at `popTimeMs` for `invisibleMs` from now. */
export function newVisibility(deps: Foundation, popTimeMs: number, invisibleMs: number): NewVisibility {
  return { visibleMs: Math.max(deps.clock.nowMs(), popTimeMs) + invisibleMs, invisibleMs }
}

/**
 * Where a loaded row does not tell the duration, or where an early redelivery breaks no order, a node counts at most
 * this much again, and otherwise trusts the wall clock.
 */
export const RECOUNTED_MAX_MS = 300_000

/** In `storedMs`: the log has no duration for the message. */
const NOT_STORED = -1

export class Invisibility {
  readonly #clock: Clock
  readonly #popTimeMs: number
  readonly #sinceMs: number
  /** The monotonic time at which each message becomes visible; -Infinity once it is settled. */
  readonly #untilMs: number[]
  #storedMs: number[] | undefined

  /**
   * @param visibleMs The wall-clock time of each message; -Infinity if it is settled.
   * @param storedMs What `storedMs` returned when the row was saved.
   */
  constructor(clock: Clock, popTimeMs: number, visibleMs: readonly number[], storedMs?: readonly number[]) {
    this.#clock = clock
    this.#popTimeMs = popTimeMs
    this.#sinceMs = clock.monotonicMs()
    this.#storedMs = storedMs && [...storedMs]
    this.#untilMs = visibleMs.map((timeMs, at) => {
      const durationMs = storedMs?.[at] ?? NOT_STORED
      return this.#sinceMs + (durationMs === NOT_STORED || timeMs === -Infinity ? timeMs - popTimeMs : durationMs)
    })
  }

  /** The only replicated part: the duration of each message's latest change. Undefined if the log has none. */
  get storedMs(): readonly number[] | undefined {
    return this.#storedMs && [...this.#storedMs]
  }

  /** For how long this node has known the pop. */
  get ageMs(): number {
    return this.#clock.monotonicMs() - this.#sinceMs
  }

  /** How much longer the messages block their queue or key. Zero or less if they do not. */
  get remainingMs(): number {
    return Math.max(...this.#untilMs) - this.#clock.monotonicMs()
  }

  get hiddenCount(): number {
    const nowMs = this.#clock.monotonicMs()
    return this.#untilMs.filter((untilMs) => untilMs > nowMs).length
  }

  /** Called during apply. */
  settle(at: number): void {
    this.#untilMs[at] = -Infinity
  }

  /** Called during apply. A renewal never shortens the time, because the consumer has not asked for it. */
  change(at: number, { visibleMs, invisibleMs }: NewVisibility, isRenewal: boolean): void {
    if (invisibleMs !== undefined) this.#storedMs ??= this.#untilMs.map(() => NOT_STORED)
    if (this.#storedMs !== undefined) this.#storedMs[at] = invisibleMs ?? NOT_STORED
    const durationMs = invisibleMs ?? visibleMs - Math.max(this.#clock.nowMs(), this.#popTimeMs)
    if (isRenewal) this.extend(at, durationMs)
    else if (this.#untilMs[at] !== -Infinity) this.#untilMs[at] = this.#clock.monotonicMs() + durationMs
  }

  /**
   * The leader also calls this when it proposes a change. No pop can then follow the change into the log and take the
   * messages from a consumer that is told that it has kept them.
   */
  extend(at: number, durationMs: number): void {
    const untilMs = this.#untilMs[at] ?? -Infinity
    if (untilMs !== -Infinity) this.#untilMs[at] = Math.max(untilMs, this.#clock.monotonicMs() + durationMs)
  }
}
