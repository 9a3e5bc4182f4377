/** Interfaces between the scheduler (`HandlerScheduler`) and its message sources (pulled or popped queues). */
import type { MessageQueue } from './message-queue.ts'
import type { ReceivedMessage } from './received-message.ts'
import type { TopicRates } from './topic-rates.ts'

export interface Feed {
  readonly queue: MessageQueue
  /** Whether `take` would return a message that may be handled now. */
  readonly canTake: boolean
  /** The `deliveries` of the message that `take` would return; undefined if there is none. */
  readonly nextDeliveries: number | undefined
  /** Number of messages taken and not yet settled or released. */
  readonly inFlight: number
  readonly rates: TopicRates
  /** Monotonic time at which a handler last finished. */
  lastConsumeMs: number
  /** Whether the feed is in the scheduler's ready list. */
  isReady: boolean
  /** Number of scheduler workers on this feed. */
  workers: number
  take(): Delivery | undefined
}

/** An in-flight message. Exactly one of `handled`, `settle`, `release` and `rollBack` must be called. */
export interface Delivery {
  readonly feed: Feed
  readonly message: ReceivedMessage
  /** Number of earlier deliveries to any member. */
  readonly deliveries: number
  /** Monotonic time at which this consumer's claim expires unless extended. */
  readonly untilMs: number
  /** Marks the message as handled; `isCommitted` is true if the handler also committed. */
  handled(isCommitted: boolean): void
  /** Marks the message as consumed. */
  settle(): void
  /** Releases the message for local redelivery. */
  release(): void
  /** Releases this message and all uncommitted ones before it, without incrementing their delivery counts. */
  rollBack(): void
  /** Schedules redelivery or dead-letters the message. Rejects if the broker request fails. */
  sendBack(send: SendBack, delayLevel: number): Promise<void>
  /** Extends this consumer's claim to `milliseconds` from now. */
  extend(milliseconds: number): Promise<void>
}

/** Sends a message back to the broker; see `MessageContext.delayLevel`. Rejects if the request fails. */
export type SendBack = (message: ReceivedMessage, delayLevel: number) => Promise<void>
