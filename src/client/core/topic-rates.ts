/**
 * Per-topic consumer statistics over the last minute, reported in GET_CONSUMER_RUNNING_INFO (RocketMQ
 * ConsumerStatsManager).
 */
import type { Clock } from '../../lib/clock.ts'

const MINUTE_MS = 60_000
const HOUR_MS = 3_600_000

export class TopicRates {
  readonly #pulls = new RollingSum(MINUTE_MS)
  readonly #pullMs = new RollingSum(MINUTE_MS)
  readonly #pulled = new RollingSum(MINUTE_MS)
  readonly #consumed = new RollingSum(MINUTE_MS)
  readonly #consumeMs = new RollingSum(MINUTE_MS)
  readonly #failed = new RollingSum(MINUTE_MS)
  readonly #failedInHour = new RollingSum(HOUR_MS)

  /** Records a non-empty pull or pop. */
  pulled(messages: number, { startMs, nowMs }: Interval): void {
    this.#pulls.add(1, nowMs)
    this.#pullMs.add(nowMs - startMs, nowMs)
    this.#pulled.add(messages, nowMs)
  }

  consumed({ startMs, nowMs }: Interval, messages = 1): void {
    this.#consumed.add(messages, nowMs)
    this.#consumeMs.add(messages * (nowMs - startMs), nowMs)
  }

  failed({ startMs, nowMs }: Interval, messages = 1): void {
    this.#failed.add(messages, nowMs)
    this.#failedInHour.add(messages, nowMs)
    this.#consumeMs.add(messages * (nowMs - startMs), nowMs)
  }

  /** ConsumeStatus. */
  status(nowMs: number): Readonly<Record<string, number>> {
    const handled = this.#consumed.total(nowMs) + this.#failed.total(nowMs)
    return {
      pullRT: this.#pullMs.total(nowMs) / Math.max(1, this.#pulls.total(nowMs)),
      pullTPS: this.#pulled.perSecond(nowMs),
      consumeRT: this.#consumeMs.total(nowMs) / Math.max(1, handled),
      consumeOKTPS: this.#consumed.perSecond(nowMs),
      consumeFailedTPS: this.#failed.perSecond(nowMs),
      consumeFailedMsgs: this.#failedInHour.total(nowMs),
    }
  }
}

/** A monotonic time interval. */
export interface Interval {
  readonly startMs: number
  readonly nowMs: number
}

/** Statistics for all topics of a consumer. */
export class ConsumerRates {
  readonly #clock: Clock
  readonly #topics = new Map<string, TopicRates>()

  constructor(clock: Clock) {
    this.#clock = clock
  }

  of(topic: string): TopicRates {
    let rates = this.#topics.get(topic)
    if (rates === undefined) {
      rates = new TopicRates()
      this.#topics.set(topic, rates)
    }
    return rates
  }

  /** Returns a ConsumeStatus per topic. */
  status(topics: readonly string[]): ReadonlyMap<string, Readonly<Record<string, number>>> {
    const nowMs = this.#clock.monotonicMs()
    return new Map(topics.map((topic) => [topic, this.of(topic).status(nowMs)]))
  }
}

const BUCKETS = 12

/** A sliding-window sum, kept in buckets so that adding is O(1). */
export class RollingSum {
  readonly #bucketMs: number
  /** Completed buckets, oldest first. */
  #past: number[] = []
  #current = 0
  #currentEndsMs = Number.NEGATIVE_INFINITY
  #firstMs = Number.POSITIVE_INFINITY

  constructor(periodMs: number) {
    this.#bucketMs = periodMs / BUCKETS
  }

  add(value: number, nowMs: number): void {
    if (nowMs >= this.#currentEndsMs) this.#moveTo(nowMs)
    this.#current += value
  }

  total(nowMs: number): number {
    if (nowMs >= this.#currentEndsMs) this.#moveTo(nowMs)
    return this.#past.reduce((sum, bucket) => sum + bucket, this.#current)
  }

  /** The average per second over the covered period. */
  perSecond(nowMs: number): number {
    const total = this.total(nowMs)
    const beginMs = Math.max(this.#firstMs, this.#currentEndsMs - BUCKETS * this.#bucketMs)
    return total / Math.max(1, (nowMs - beginMs) / 1_000)
  }

  #moveTo(nowMs: number): void {
    this.#firstMs = Math.min(this.#firstMs, nowMs)
    const endsMs = (Math.floor(nowMs / this.#bucketMs) + 1) * this.#bucketMs
    const passed = Math.min(BUCKETS, Math.round((endsMs - this.#currentEndsMs) / this.#bucketMs))
    const completed = [...this.#past, this.#current, ...Array.from({ length: passed - 1 }, () => 0)]
    this.#past = completed.slice(1 - BUCKETS)
    this.#current = 0
    this.#currentEndsMs = endsMs
  }
}
