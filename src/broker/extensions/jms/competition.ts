/**
 * On the leader: divides messages fairly among the consumers of a subscription that have the same selector, and
 * therefore want the same messages. A take leaves a share for the other consumers that are expected to send a request.
 * The expectation lasts only briefly, so a consumer that sends none cannot stall the others.
 */
import type { Clock } from '../../../lib/clock.ts'
import { Rotation, type Seat } from '../../messaging/delivery/rotation.ts'
import type { Consumer } from './destinations-table.ts'
import { TAKE_MAX, type TakeRequest } from './shapes.ts'

export interface CompetitionDeps {
  readonly clock: Clock
  readonly isOpen: (consumer: Consumer) => boolean
  /** Resumes the long polls of the subscription. */
  readonly wake: () => void
}

interface Competitor extends Seat {
  /** The monotonic time until which the consumer is expected to send a take. */
  expectedUntilMs: number
}

/** Covers the time from a response to the consumer's next request. */
const EXPECTED_MS = 250

export class Competition {
  readonly #deps: CompetitionDeps
  readonly #rotation = new Rotation()
  readonly #competitors = new WeakMap<Consumer, Competitor>()
  readonly #expected = new Map<Consumer, Competitor>()
  /** The consumers that have left messages for others. */
  #yielding = new WeakSet<Consumer>()
  #hasYielding = false
  /**
   * The expected consumer that has had the fewest messages. It is cached, because every long poll needs it after every
   * take.
   */
  #next: Competitor | undefined

  constructor(deps: CompetitionDeps) {
    this.#deps = deps
  }

  /** Notes that the consumer is expected to send a take within `withinMs`. */
  expect(consumer: Consumer, withinMs = EXPECTED_MS): void {
    const competitor = this.#competitorOf(consumer)
    competitor.expectedUntilMs = this.#deps.clock.monotonicMs() + withinMs
    this.#expected.set(consumer, competitor)
  }

  /** Notes that the consumer has no messages to examine, so nothing needs to be left for it. */
  idle(consumer: Consumer): void {
    this.#yielding.delete(consumer)
    if (this.#expected.delete(consumer)) this.#changed()
  }

  /**
   * How long a consumer that has left messages for other consumers should wait, at most, for them to be taken. 0 if it
   * may take now.
   */
  delayMs(consumer: Consumer): number {
    if (!this.#yielding.has(consumer)) return 0
    const nowMs = this.#deps.clock.monotonicMs()
    const levelOf = (seat: Seat): number => this.#rotation.levelOf(seat)
    if (this.#next === undefined || this.#next.expectedUntilMs <= nowMs) {
      const [first, ...rest] = this.#ready()
      this.#next = first && rest.reduce((lowest, one) => (levelOf(one) < levelOf(lowest) ? one : lowest), first)
    }
    if (this.#next === undefined || levelOf(this.#next) >= levelOf(this.#competitorOf(consumer))) return 0
    return Math.min(EXPECTED_MS, this.#next.expectedUntilMs - nowMs)
  }

  /**
   * Notes that a take has arrived. The consumer counts as expected until `end`, because the take may be queued behind
   * those of others.
   */
  begin(consumer: Consumer, { maxCount }: TakeRequest): void {
    this.#competitorOf(consumer).capacity = maxCount
    this.expect(consumer, Infinity)
  }

  /** How many of the `available` messages the consumer may take, up to `maxCount`. */
  shareOf(consumer: Consumer, available: number, maxCount: number): number {
    const competitor = this.#competitorOf(consumer)
    const others = this.#ready().filter((other) => other !== competitor)
    return this.#rotation.shareOf(competitor, others, available, maxCount)
  }

  /**
   * Records the result of a take. `share` is the number of contested messages that it got, and `left` whether it left
   * any for others.
   */
  served(consumer: Consumer, { share, left, hasMore }: { share: number; left: boolean; hasMore: boolean }): void {
    this.#rotation.served(this.#competitorOf(consumer), share)
    if (!left && !hasMore) this.#rotation.endRound()
    this.#changed()
    this.#hasYielding = left
    if (left) this.#yielding.add(consumer)
    else this.#yielding = new WeakSet()
  }

  /** A take has ended with `count` messages. */
  end(consumer: Consumer, { maxCount, isDraining }: TakeRequest, count: number): void {
    // Estimate the consumer's remaining credit. A request for `TAKE_MAX` may have been capped, so the real credit is
    // unknown and nothing is deducted. A draining request uses at least one credit, even if it gets no messages.
    const used = maxCount === TAKE_MAX ? 0 : Math.max(count, Number(isDraining === true))
    this.#competitorOf(consumer).capacity = Math.max(0, maxCount - used)
    this.expect(consumer)
  }

  #changed(): void {
    this.#next = undefined
    if (this.#hasYielding) this.#deps.wake()
  }

  #ready(): Competitor[] {
    const nowMs = this.#deps.clock.monotonicMs()
    for (const [consumer, { expectedUntilMs }] of this.#expected) {
      if (expectedUntilMs <= nowMs || !this.#deps.isOpen(consumer)) this.#expected.delete(consumer)
    }
    return [...this.#expected.values()].filter(({ capacity }) => capacity > 0)
  }

  #competitorOf(consumer: Consumer): Competitor {
    return this.#competitors.getOrInsertComputed(consumer, () => ({
      served: 0,
      capacity: TAKE_MAX,
      expectedUntilMs: 0,
    }))
  }
}
