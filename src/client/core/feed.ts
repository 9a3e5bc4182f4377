/** What a consumer takes messages from, a queue that it pulls or one that it pops, and what may become of a message. */
import type { MessageQueue } from './message-queue.ts'
import type { ReceivedMessage } from './received-message.ts'
import type { TopicRates } from './topic-rates.ts'

export interface Feed {
  readonly queue: MessageQueue
  /** Whether `take` gives a message that may be handled now. */
  readonly mayTake: boolean
  /** Messages taken and neither settled nor given back. */
  readonly inHand: number
  readonly rates: TopicRates
  /** When a handler was done with one of its messages; monotonic. */
  lastConsumeMs: number
  /** Whether the dispatcher has this feed in its list. */
  isListed: boolean
  /** Lanes of the dispatcher that work on this feed. */
  lanes: number
  take(): Delivery | undefined
}

/** A message in hand. One of `handled`, `settle`, `release` and `rollBack` is called, once. */
export interface Delivery {
  readonly feed: Feed
  readonly message: ReceivedMessage
  /** How often it was handed out before, here or elsewhere. */
  readonly deliveries: number
  /** When it is no longer this consumer's, unless it is extended; monotonic. */
  readonly untilMs: number
  /** The program is done with it, and says whether it commits what it handled. */
  handled(isCommitted: boolean): void
  /** It is done with, whether it was handled or sent back. */
  settle(): void
  /** It is handed out again. */
  release(): void
  /** The same, and all that was handled since the last commit before it; none of it counts as delivered. */
  rollBack(): void
  /** Has it delivered again later, or files it with the dead letters. Rejects when the broker did not take it. */
  sendBack(by: SendBack, delayLevel: number): Promise<void>
  /** Keeps it away from others for so much longer, from now. */
  extend(milliseconds: number): Promise<void>
}

/** `delayLevel`: see `MessageContext`. Rejects when the broker did not take it. */
export type SendBack = (message: ReceivedMessage, delayLevel: number) => Promise<void>
