/** Checks POP visibility guarantees. All times come from one clock shared by brokers and clients. */
import { Violation } from './violation.ts'

/** An invisibility period, during which the broker must not redeliver the message. */
export interface Hold {
  readonly fromMs: number
  readonly untilMs: number
}

interface Pop extends Hold {
  readonly requestedMs: number
}

interface History {
  readonly pops: Pop[]
  /** The invisibility periods of all pops and extensions. */
  readonly holds: Hold[]
  /** When an acknowledgement succeeded within the invisibility period. */
  doneMs: number | undefined
  isAckAttempted: boolean
}

/** Broker timestamps have millisecond resolution. */
const ROUNDING_MS = 1

export class PopChecker {
  readonly #histories = new Map<string, History>()

  /** Records a delivery by a POP request that was sent at `requestedMs`. */
  popped(id: string, requestedMs: number, hold: Hold): void {
    const { pops, holds } = this.#of(id)
    pops.push({ requestedMs, ...hold })
    holds.push(hold)
  }

  /**
   * Records an extension that was confirmed at `nowMs`, and returns the effective invisibility period. An extension
   * confirmed after `before` expired does not count, because the message may already have been redelivered.
   */
  extended(id: string, before: Hold, hold: Hold, nowMs: number): Hold {
    if (nowMs >= before.untilMs) return before
    this.#of(id).holds.push(hold)
    return hold
  }

  /** Records an acknowledgement that was confirmed at `nowMs`. */
  acknowledged(id: string, hold: Hold, nowMs: number): void {
    if (nowMs < hold.untilMs) this.#of(id).doneMs ??= nowMs
  }

  /** Records an acknowledgement attempt, which may take effect even if its response is lost. */
  acknowledging(id: string): void {
    this.#of(id).isAckAttempted = true
  }

  /** Whether the message may have been acknowledged. */
  mayBeDone(id: string): boolean {
    return this.#histories.get(id)?.isAckAttempted === true
  }

  /** Checks the messages that are known to be stored exactly once. */
  check(isOnce: (id: string) => boolean): void {
    for (const [id, { pops, holds, doneMs }] of this.#histories) {
      if (!isOnce(id)) continue
      for (const { requestedMs, fromMs } of pops) {
        if (doneMs !== undefined && requestedMs > doneMs) {
          throw new Violation('pop', `${id} was popped at ${fromMs} after it was acknowledged at ${doneMs}`)
        }
        const held = holds.find((hold) => hold.fromMs < fromMs && fromMs + ROUNDING_MS < hold.untilMs)
        if (held !== undefined) {
          throw new Violation(
            'pop',
            `${id} was popped at ${fromMs} while invisible from ${held.fromMs} to ${held.untilMs}`,
          )
        }
      }
    }
  }

  #of(id: string): History {
    const history = this.#histories.get(id) ?? { pops: [], holds: [], doneMs: undefined, isAckAttempted: false }
    this.#histories.set(id, history)
    return history
  }
}
