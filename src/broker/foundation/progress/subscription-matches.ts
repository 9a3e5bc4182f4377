/**
 * Counts the messages that pass the filter of a subscription (RocketMQ MessageStore.estimateMessageCount). The work is
 * limited, and a message that has not been examined counts as a match, so the result is never too low.
 */
import { GAP_STEP } from '../../../domain/queue-gaps.ts'
import { BufferLoan } from '../../../lib/buffer-pool.ts'
import { errorCode } from '../../../lib/errors.ts'
import { lruCache } from '../../../lib/lru-cache.ts'
import { workMeter } from '../../../lib/pacing.ts'
import { recordQueueOffset } from '../../../message/record.ts'
import { pacedPull } from '../../../store/index.ts'
import type { Lifecycle } from '../api/feature.ts'
import type { Base } from '../base/base.ts'
import type { Command } from '../common/ports.ts'
import { restartedQueue } from '../replication/queue-restarts.ts'
import type { Subscription } from '../sessions/subscription.ts'

/** The queue offsets `[min, max)` of a queue. */
export interface Span {
  readonly queueId: number
  readonly min: number
  readonly max: number
}

const UNKNOWN = 0
const MATCHED = 1
const REJECTED = 2
const BLOCK_MESSAGES = 1_024
const BLOCKS_MAX = 8_192
/** How far one count looks into a queue. */
const SPAN_BLOCKS_MAX = 128
/** For all subscriptions together. Comparing a tag costs 1. */
const COST_PER_SECOND = 500_000
/** An SQL92 filter needs the record. */
const RECORD_COST = 16

export class SubscriptionMatches implements Lifecycle {
  readonly #deps: Base
  /** A verdict for each message, by subscription, queue and block. */
  readonly #blocks = lruCache<string, Uint8Array>(BLOCKS_MAX)
  readonly #ids = new WeakMap<Subscription, number>()
  #lastId = 0
  #budget = { untilMs: -Infinity, left: 0 }

  constructor(deps: Base) {
    this.#deps = deps
  }

  /** The number of matches in `span`, and the queueOffset of the first; that is `span.max` if there is none. */
  async count(subscription: Subscription, { queueId, min, max }: Span): Promise<{ messages: number; first: number }> {
    const { store, clock } = this.#deps
    const { topic } = subscription.data
    const spend = workMeter(clock)
    const afterGap = (queueOffset: number): number => Math.min(max, store.queue(topic, queueId).afterGap(queueOffset))
    // Messages that have left the log are not fetched for a count.
    let from = afterGap(store.olderPart(topic, queueId, min).end)
    let messages = store.queue(topic, queueId).count(min, from)
    let first = messages > 0 ? min : max
    for (let blocks = 0; from < max && blocks < SPAN_BLOCKS_MAX; blocks++) {
      const start = from - (from % BLOCK_MESSAGES)
      // A gap ends at a multiple of `GAP_STEP`, so any gap in this range is at its end.
      const limit = Math.min(max, start + BLOCK_MESSAGES, from - (from % GAP_STEP) + GAP_STEP)
      const end = from + store.queue(topic, queueId).countWithHidden(from, limit)
      const verdicts = this.#blockOf(subscription, queueId, start).subarray(from - start, end - start)
      const known = verdicts.indexOf(UNKNOWN)
      const cost = known < 0 ? 0 : await this.#examine(subscription, queueId, from + known, verdicts.subarray(known))
      for (let at = 0; at < verdicts.length; at++) {
        if (verdicts[at] === REJECTED) continue
        if (messages++ === 0) first = from + at
      }
      from = afterGap(end)
      await spend(2 + cost / 10)
      if (known >= 0 && cost === 0) break
    }
    return { messages: messages + store.queue(topic, queueId).count(from, max), first: Math.min(first, from) }
  }

  applied(command: Command): void {
    if (restartedQueue(command) !== undefined) this.#blocks.clear()
  }

  topicDeleted(): void {
    this.#blocks.clear()
  }

  /**
   * Clears the verdicts, because a follower may install a snapshot, and the topics that a snapshot deletes are not
   * reported.
   */
  roleChanged(): void {
    this.#blocks.clear()
  }

  #blockOf(subscription: Subscription, queueId: number, start: number): Uint8Array {
    if (!this.#ids.has(subscription)) this.#ids.set(subscription, ++this.#lastId)
    const key = `${this.#ids.get(subscription)}@${queueId}@${start}`
    let block = this.#blocks.get(key)
    if (block === undefined) {
      block = new Uint8Array(BLOCK_MESSAGES)
      this.#blocks.set(key, block)
    }
    return block
  }

  /**
   * Fills in the verdicts of the messages from `from` on, and returns the cost. That is 0 if they cannot be examined
   * now.
   */
  async #examine(subscription: Subscription, queueId: number, from: number, verdicts: Uint8Array): Promise<number> {
    const { store, clock } = this.#deps
    const { data, tagsCodes, filter } = subscription
    if (clock.monotonicMs() >= this.#budget.untilMs) {
      this.#budget = { untilMs: clock.monotonicMs() + 1_000, left: COST_PER_SECOND }
    }
    if (this.#budget.left <= 0) return 0
    const cost = verdicts.length * (filter === undefined ? 1 : RECORD_COST)
    this.#budget.left -= cost
    const loan = new BufferLoan()
    try {
      if (filter === undefined) {
        const units = await store.units(data.topic, queueId, { from, count: verdicts.length })
        units.forEach(({ tagsCode }, at) => {
          verdicts[at] = tagsCodes?.has(tagsCode) === false ? REJECTED : MATCHED
        })
        return cost
      }
      const accept = (record: Buffer): boolean => {
        // oxlint-disable-next-line raftmq/no-offset-difference -- `count` ends each range of verdicts at a gap
        verdicts[recordQueueOffset(record, 0) - from] = filter.accepts(record) ? MATCHED : REJECTED
        return false
      }
      const acceptUnits = (propertiesBytes: number): number => {
        const units = filter.units(propertiesBytes)
        this.#budget.left -= Math.max(0, units - RECORD_COST)
        return units
      }
      const maxCount = verdicts.length
      const request = { topic: data.topic, queueId, queueOffset: from, maxCount, maxBytes: 1, accept, loan }
      await pacedPull(clock, { acceptUnits, ...request }, (part) => store.pull(part))
      return cost
    } catch (error) {
      // A message that cannot be read stays unexamined. The error is not logged here, because it is reported when a
      // consumer reads the message.
      if (errorCode(error) === undefined || errorCode(error) === 'RMQ_ASSERTION') throw error
      return 0
    } finally {
      loan.end()
    }
  }
}
