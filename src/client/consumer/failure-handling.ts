/**
 * What becomes of a message whose handler failed. Side by side it goes back to the broker, which delivers it again later
 * (RocketMQ ConsumeMessageConcurrentlyService). In order it stays where it is and nothing of its queue passes it, until
 * its handler succeeds or it was tried `maxReconsumeTimes` times more and goes to the dead letters
 * (ConsumeMessageOrderlyService.checkReconsumeTimes).
 */
import { errorMessage } from '../../lib/errors.ts'
import type { Log } from '../../lib/log.ts'
import type { Delivery, SendBack } from '../core/feed.ts'
import type { Context } from './message-context.ts'

/** Undefined: the message is settled. Else it is handled again here after so many milliseconds. */
export type AgainInMs = number | undefined

export interface FailureHandlingDeps {
  readonly ordered: boolean
  readonly maxReconsumeTimes: number
  readonly log: Log
  readonly sendBack: SendBack
}

/** A pause before a message that could not be sent back is handled here again. */
const HANDLE_AGAIN_MS = 1_000
/** Bounds of a suspended queue's pause (ConsumeMessageOrderlyService.submitConsumeRequestLater). */
const PAUSE_MS = { shortest: 10, longest: 30_000 }
const TO_DEAD_LETTERS = -1

export class FailureHandling {
  readonly #deps: FailureHandlingDeps

  constructor(deps: FailureHandlingDeps) {
    this.#deps = deps
  }

  /** Never rejects. */
  async of(delivery: Delivery, context: Context): Promise<AgainInMs> {
    const { ordered, maxReconsumeTimes } = this.#deps
    // No retry can succeed, and an ordered queue would wait for one for ever.
    if (delivery.message.isBodyCorrupt) return this.#away(delivery, TO_DEAD_LETTERS, HANDLE_AGAIN_MS)
    if (!ordered) return this.#away(delivery, context.delayLevel, HANDLE_AGAIN_MS)
    const pauseMs = Math.max(PAUSE_MS.shortest, Math.min(context.retryPauseMs, PAUSE_MS.longest))
    if (context.verdict === 'rollback') return pauseMs
    const isHopeless = context.delayLevel < 0 || context.deliveries >= maxReconsumeTimes
    return isHopeless ? this.#away(delivery, TO_DEAD_LETTERS, pauseMs) : pauseMs
  }

  async #away(delivery: Delivery, delayLevel: number, pauseMs: number): Promise<AgainInMs> {
    try {
      await delivery.sendBack(this.#deps.sendBack, delayLevel)
      return undefined
    } catch (error) {
      const { topic, queueId, queueOffset } = delivery.message
      const about = { topic, queueId, queueOffset, error: errorMessage(error) }
      this.#deps.log.warn(about, 'a failed message could not be sent back: it is handled again')
      return pauseMs
    }
  }
}
