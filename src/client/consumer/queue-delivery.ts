/** A message in hand that was pulled: its way back is a place in its queue. */
import type { ReceivedMessage } from '../core/received-message.ts'
import type { Delivery, SendBack } from '../core/feed.ts'
import type { ProcessQueue, Taken } from './process-queue.ts'
import type { QueueFeed } from './queue-feed.ts'

export class QueueDelivery implements Delivery {
  readonly feed: QueueFeed
  readonly message: ReceivedMessage
  readonly place: number
  /** The process queue it came from: after a reset the feed has another one. */
  readonly source: ProcessQueue<ReceivedMessage>
  readonly deliveries: number

  /** `timesReleased`: how often this consumer handed it out before. */
  constructor(feed: QueueFeed, { message, place }: Taken<ReceivedMessage>, timesReleased: number) {
    this.feed = feed
    this.message = message
    this.place = place
    this.source = feed.messages
    this.deliveries = message.reconsumeTimes + timesReleased
  }

  /** As long as the queue is. */
  get untilMs(): number {
    return Number.POSITIVE_INFINITY
  }

  handled(isCommitted: boolean): void {
    this.feed.handled(this, isCommitted)
  }

  settle(): void {
    this.feed.settle(this)
  }

  release(): void {
    this.feed.release(this)
  }

  rollBack(): void {
    this.feed.rollBack(this)
  }

  sendBack(by: SendBack, delayLevel: number): Promise<void> {
    return by(this.message, delayLevel)
  }

  /** Its queue is this consumer's: nobody else has it meanwhile. */
  extend(): Promise<void> {
    return Promise.resolve()
  }
}
