/**
 * On the leader: the consumers of a subscription that have the same selector, and therefore want the same messages. A take leaves a
 * share for those that are about to take too. They are expected only briefly, so one that does not come cannot hold up the others.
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
  /** The monotonic time until which a take is expected of it. */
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
  /** The expected consumer that is furthest behind. Cached, because every long poll asks for it after every take. */
  #next: Competitor | undefined

  constructor(deps: CompetitionDeps) {
    this.#deps = deps
  }

  /** The consumer is about to make a request. */
  expect(consumer: Consumer, withinMs = EXPECTED_MS): void {
    const competitor = this.#competitorOf(consumer)
    competitor.expectedUntilMs = this.#deps.clock.monotonicMs() + withinMs
    this.#expected.set(consumer, competitor)
  }

  /** The consumer has nothing to examine. */
  idle(consumer: Consumer): void {
    this.#yielding.delete(consumer)
    if (this.#expected.delete(consumer)) this.#changed()
  }

  /** How long the consumer should wait for another to take what it has left, at most. */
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

  /** A take has arrived. It may wait for those of other consumers. */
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

  /** A take has used `share` of its share, and has `left` messages for others or not. */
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
    // A request for the maximum does not show how much credit is left, and a drain for one message is a poll that ends here.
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
    for (const [consumer, { expectedUntilMs }] of this.#expected)
      if (expectedUntilMs <= nowMs || !this.#deps.isOpen(consumer)) this.#expected.delete(consumer)
    return [...this.#expected.values()].filter(({ capacity }) => capacity > 0)
  }

  #competitorOf(consumer: Consumer): Competitor {
    let competitor = this.#competitors.get(consumer)
    if (competitor === undefined)
      this.#competitors.set(consumer, (competitor = { served: 0, capacity: TAKE_MAX, expectedUntilMs: 0 }))
    return competitor
  }
}
