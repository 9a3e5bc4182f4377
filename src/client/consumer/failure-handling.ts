/**
 * Handles messages whose handler failed. In concurrent mode the message is sent back to the broker for redelivery
 * (RocketMQ ConsumeMessageConcurrentlyService). In ordered mode it is retried locally and blocks its queue, until it
 * succeeds or is dead-lettered after `maxReconsumeTimes` retries (ConsumeMessageOrderlyService.checkReconsumeTimes).
 * Brokers redeliver nothing to a broadcast consumer, so it retries locally too, where RocketMQ drops the message.
 */
import { errorMessage } from '../../lib/errors.ts'
import type { Log } from '../../lib/log.ts'
import type { Delivery, SendBack } from '../core/feed.ts'
import type { Context } from './message-context.ts'
import { TO_DEAD_LETTERS } from '../../lib/rocketmq-constants.ts'

/** Delay before a local retry, or undefined if the message is settled. */
export type RetryDelayMs = number | undefined

export interface FailureHandlingDeps {
  readonly ordered: boolean
  readonly model: 'cluster' | 'broadcast'
  readonly maxReconsumeTimes: number
  readonly log: Log
  readonly sendBack: SendBack
}

/** Delay before locally retrying a message that could not be sent back. */
const LOCAL_RETRY_MS = 1_000
/** Bounds of the retry delay in ordered mode (ConsumeMessageOrderlyService.submitConsumeRequestLater). */
const PAUSE_MS = { shortest: 10, longest: 30_000 }

export class FailureHandling {
  readonly #deps: FailureHandlingDeps

  constructor(deps: FailureHandlingDeps) {
    this.#deps = deps
  }

  /** Never rejects. */
  async handle(delivery: Delivery, context: Context): Promise<RetryDelayMs> {
    const { ordered, model, maxReconsumeTimes } = this.#deps
    // Retrying a corrupt body cannot succeed and would block an ordered queue forever.
    if (delivery.message.isBodyCorrupt) return this.#sendBack(delivery, TO_DEAD_LETTERS, LOCAL_RETRY_MS)
    if (!ordered && model === 'cluster') return this.#sendBack(delivery, context.delayLevel, LOCAL_RETRY_MS)
    const pauseMs = Math.max(PAUSE_MS.shortest, Math.min(context.retryPauseMs, PAUSE_MS.longest))
    if (context.verdict === 'rollback') return pauseMs
    const isExhausted = context.delayLevel < 0 || context.deliveries >= maxReconsumeTimes
    return isExhausted ? this.#sendBack(delivery, TO_DEAD_LETTERS, pauseMs) : pauseMs
  }

  async #sendBack(delivery: Delivery, delayLevel: number, pauseMs: number): Promise<RetryDelayMs> {
    try {
      await delivery.sendBack(this.#deps.sendBack, delayLevel)
      return undefined
    } catch (error) {
      const { topic, queueId, queueOffset } = delivery.message
      const fields = { topic, queueId, queueOffset, error: errorMessage(error) }
      this.#deps.log.warn(fields, 'failed to send a message back to the broker; retrying it locally')
      return pauseMs
    }
  }
}
