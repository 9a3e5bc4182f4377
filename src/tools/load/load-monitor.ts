/** Follows the history of a load as it happens, to tell whether each broker group is serving it. */
import type { Clock } from '../../lib/clock.ts'
import type { HistoryEvent } from '../history/events.ts'
import { GapMeter } from './gap.ts'

/** What one broker group has done since the watch began. */
export interface Watch {
  readonly acknowledged: number
  readonly delivered: number
  /** Whether a message has been sent, to any group, and whether this group has acknowledged one of those. */
  readonly hasSent: boolean
  readonly hasAcknowledgedNew: boolean
  /** The longest times without an acknowledgement and without a delivery. */
  gaps(): { readonly sendGapMs: number; readonly deliveryGapMs: number }
  /** When the longest time without an acknowledgement began. */
  sendGapStartMs(): number
  close(): void
}

interface Meters {
  readonly broker: string
  /** producer → the sequence of its first send. */
  readonly firstSent: Map<number, number>
  hasAcknowledgedNew: boolean
  readonly acknowledged: { readonly gap: GapMeter; count: number }
  readonly delivered: { readonly gap: GapMeter; count: number }
}

/** The broker group of a queue in a history. */
export const brokerOf = (queue: string): string => queue.split('@')[1] ?? ''

export class LoadMonitor {
  readonly #clock: Clock
  readonly #watches = new Set<Meters>()
  readonly #lastAckMs = new Map<string, number>()
  readonly #totals = { acknowledged: 0, unacknowledged: 0 }
  #lastFailureMs = -Infinity
  #hasConsumers = false

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /** `unacknowledged` sends failed or have an unknown outcome. */
  get totals(): { readonly acknowledged: number; readonly unacknowledged: number } {
    return { ...this.#totals }
  }

  /** Whether the load has live consumers, so that deliveries can be expected. */
  get hasConsumers(): boolean {
    return this.#hasConsumers
  }

  get lastFailureMs(): number {
    return this.#lastFailureMs
  }

  lastAckMs(broker: string): number {
    return this.#lastAckMs.get(broker) ?? -Infinity
  }

  append(event: HistoryEvent): void {
    if (event.type === 'subscribed') this.#hasConsumers = true
    if (event.type === 'failed' || event.type === 'indeterminate') {
      this.#totals.unacknowledged += 1
      this.#lastFailureMs = event.atMs
    }
    if (event.type === 'sent') {
      for (const { firstSent } of this.#watches) {
        if (!firstSent.has(event.producer)) firstSent.set(event.producer, event.sequence)
      }
    }
    if (event.type !== 'acknowledged' && event.type !== 'delivered') return
    const broker = brokerOf(event.queue ?? '')
    if (event.type === 'acknowledged') {
      this.#totals.acknowledged += 1
      this.#lastAckMs.set(broker, event.atMs)
    }
    for (const meters of this.#watches) {
      if (meters.broker !== broker) continue
      meters[event.type].count += 1
      meters[event.type].gap.mark(event.atMs)
      meters.hasAcknowledgedNew ||=
        event.type === 'acknowledged' && event.sequence >= (meters.firstSent.get(event.producer) ?? Infinity)
    }
  }

  watch(broker: string): Watch {
    const meter = () => ({ gap: new GapMeter(this.#clock.monotonicMs()), count: 0 })
    const meters: Meters = {
      broker,
      firstSent: new Map(),
      hasAcknowledgedNew: false,
      acknowledged: meter(),
      delivered: meter(),
    }
    const longest = (gap: GapMeter): number => Math.round(gap.longest(this.#clock.monotonicMs()).lengthMs)
    this.#watches.add(meters)
    return {
      get acknowledged() {
        return meters.acknowledged.count
      },
      get delivered() {
        return meters.delivered.count
      },
      get hasSent() {
        return meters.firstSent.size > 0
      },
      get hasAcknowledgedNew() {
        return meters.hasAcknowledgedNew
      },
      gaps: () => ({ sendGapMs: longest(meters.acknowledged.gap), deliveryGapMs: longest(meters.delivered.gap) }),
      sendGapStartMs: () => meters.acknowledged.gap.longest(this.#clock.monotonicMs()).startMs,
      close: () => void this.#watches.delete(meters),
    }
  }
}
