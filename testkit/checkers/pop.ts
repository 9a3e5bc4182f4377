/** Checks POP visibility guarantees. All times come from one clock shared by brokers and clients. */
import { type AllowedLoss, mayBeUndone } from '../../src/tools/history/allowed-losses.ts'
import { Violation } from './violation.ts'

/** An invisibility period, during which the broker must not redeliver the message. */
export interface InvisiblePeriod {
  readonly fromMs: number
  readonly untilMs: number
}

interface Pop extends InvisiblePeriod {
  readonly requestedMs: number
}

interface History {
  readonly pops: Pop[]
  /** The invisibility periods of all pops and extensions. */
  readonly holds: InvisiblePeriod[]
  /** When an acknowledgement succeeded within the invisibility period. */
  acknowledgedMs: number | undefined
  /** The start of the invisibility period in which that happened. */
  acknowledgedFromMs: number
}

/** Broker timestamps have millisecond resolution. */
const ROUNDING_MS = 1

export class PopChecker {
  readonly #histories = new Map<string, History>()

  /** Records a delivery by a POP request that was sent at `requestedMs`. */
  popped(id: string, requestedMs: number, period: InvisiblePeriod): void {
    const { pops, holds: periods } = this.#historyFor(id)
    pops.push({ requestedMs, ...period })
    periods.push(period)
  }

  /**
   * Records an extension that was confirmed at `nowMs`, and returns the effective invisibility period. An extension
   * confirmed after `before` expired does not count, because the message may already have been redelivered.
   */
  extended(id: string, before: InvisiblePeriod, period: InvisiblePeriod, nowMs: number): InvisiblePeriod {
    if (nowMs >= before.untilMs) return before
    this.#historyFor(id).holds.push(period)
    return period
  }

  /** Records an acknowledgement that was confirmed at `nowMs`. */
  acknowledged(id: string, period: InvisiblePeriod, nowMs: number): void {
    const history = this.#historyFor(id)
    if (nowMs >= period.untilMs || history.acknowledgedMs !== undefined) return
    history.acknowledgedMs = nowMs
    history.acknowledgedFromMs = period.fromMs
  }

  /**
   * Checks the messages that are known to be stored exactly once. A pop, an extension or an acknowledgement that one of
   * `losses` may have undone does not bind later pops.
   */
  check(isStoredOnce: (id: string) => boolean, losses: readonly AllowedLoss[] = []): void {
    for (const [id, { pops, holds, acknowledgedMs, acknowledgedFromMs }] of this.#histories) {
      if (!isStoredOnce(id)) continue
      const periods = holds.filter((period) => !mayBeUndone(losses, period))
      const isFinal =
        acknowledgedMs !== undefined && !mayBeUndone(losses, { fromMs: acknowledgedFromMs, untilMs: acknowledgedMs })
      for (const { requestedMs, fromMs } of pops) {
        if (isFinal && requestedMs > acknowledgedMs) {
          throw new Violation('pop', `${id} was popped at ${fromMs} after it was acknowledged at ${acknowledgedMs}`)
        }
        const overlap = periods.find((period) => period.fromMs < fromMs && fromMs + ROUNDING_MS < period.untilMs)
        if (overlap !== undefined) {
          throw new Violation(
            'pop',
            `${id} was popped at ${fromMs} while invisible from ${overlap.fromMs} to ${overlap.untilMs}`,
          )
        }
      }
    }
  }

  #historyFor(id: string): History {
    const history = this.#histories.get(id) ?? { pops: [], holds: [], acknowledgedMs: undefined, acknowledgedFromMs: 0 }
    this.#histories.set(id, history)
    return history
  }
}
