/**
 * Records one client's workload. Each key has one sender, which repeats a message until it is acknowledged, so the first
 * deliveries of a key must be 0, 1, 2 and so on.
 */
import { GapMeter } from '../../src/tools/load/gap.ts'

export const KEYS = 2

export interface ClientEvent {
  readonly type: 'acknowledged' | 'failed' | 'received'
  readonly key: number
  readonly sequence: number
}

/** Counts the events from one fault until the next. */
export interface Period {
  /** As `key/sequence`. */
  readonly acknowledged: string[]
  failedSends: number
  duplicates: number
  reordered: number
}

const newPeriod = (): Period => ({ acknowledged: [], failedSends: 0, duplicates: 0, reordered: 0 })

export class Ledger {
  readonly #received = new Set<string>()
  /** By key: the highest sequence number. */
  readonly #lastAcknowledged = Array.from({ length: KEYS }, () => -1)
  readonly #lastReceived = Array.from({ length: KEYS }, () => -1)
  readonly #sendGap = new GapMeter()
  readonly #deliveryGap = new GapMeter()
  readonly #periods = [newPeriod()]

  /** The first one covers the start-up. */
  get periods(): readonly Period[] {
    return this.#periods
  }

  record({ type, key, sequence }: ClientEvent, nowMs: number): void {
    const period = this.#periods.at(-1) ?? newPeriod()
    const id = `${key}/${sequence}`
    if (type === 'failed') period.failedSends++
    else if (type === 'acknowledged') {
      period.acknowledged.push(id)
      this.#lastAcknowledged[key] = sequence
      this.#sendGap.mark(nowMs)
    } else if (this.#received.has(id)) period.duplicates++
    else {
      this.#received.add(id)
      const last = this.#lastReceived[key] ?? -1
      // A message that skips ahead counts as a loss or, when the skipped one arrives, as reordering.
      if (sequence < last) period.reordered++
      this.#lastReceived[key] = Math.max(last, sequence)
      this.#deliveryGap.mark(nowMs)
    }
  }

  beginPeriod(nowMs: number): void {
    this.#periods.push(newPeriod())
    this.#sendGap.reset(nowMs)
    this.#deliveryGap.reset(nowMs)
  }

  /** The longest gaps of the current period. */
  gaps(nowMs: number): { readonly sendGapMs: number; readonly deliveryGapMs: number } {
    return {
      sendGapMs: this.#sendGap.longest(nowMs).lengthMs,
      deliveryGapMs: this.#deliveryGap.longest(nowMs).lengthMs,
    }
  }

  /** Returns a test for whether, on every key, a message whose send starts after this call has been delivered. */
  awaitProgress(): () => boolean {
    const targets = this.#lastAcknowledged.map((sequence) => sequence + 2)
    return () => targets.every((target, key) => (this.#lastReceived[key] ?? -1) >= target)
  }

  /** Acknowledged messages of `period` that have not been delivered. */
  missing({ acknowledged }: Period): number {
    return acknowledged.filter((id) => !this.#received.has(id)).length
  }
}
