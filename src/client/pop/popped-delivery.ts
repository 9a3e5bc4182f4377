/** A message in hand that was popped: its way back is an answer to its broker. */
import type { Delivery, SendBack } from '../core/feed.ts'
import type { ReceivedMessage } from '../core/received-message.ts'
import type { Popped } from './pop-requests.ts'
import type { PoppedFeed } from './popped-feed.ts'

/** RocketMQ's delay levels as they are by default, in seconds. */
const LEVEL_SECONDS = [1, 5, 10, 30, 60, 120, 180, 240, 300, 360, 420, 480, 540, 600, 1200, 1800, 3600, 7200] as const
/** The level of the first redelivery; the next one is a level above it. */
const FIRST_LEVEL = 3
const TO_DEAD_LETTERS = -1
/** A handler is told so long before others may have its message: there is time to say what becomes of it. */
const NOTICE_MS = 2_000

export class PoppedDelivery implements Delivery {
  readonly feed: PoppedFeed
  readonly message: ReceivedMessage
  popped: Popped
  untilMs: number
  /** How often this consumer handed it out again. */
  #timesReleased = 0
  #isSentBack = false
  /** The last change of its time: what brokers are told next needs the receipt that comes of it. Never rejects. */
  #extending: Promise<unknown> | undefined

  /** `endMs`: when its invisible time is over; monotonic. */
  constructor(feed: PoppedFeed, popped: Popped, endMs: number) {
    this.feed = feed
    this.popped = popped
    this.message = popped.message
    this.untilMs = endMs - noticeMs(feed.options.invisibleMs)
  }

  get deliveries(): number {
    return this.popped.deliveries + this.#timesReleased
  }

  handled(): void {
    this.settle()
  }

  settle(): void {
    this.feed.settle(this, !this.#isSentBack)
  }

  release(): void {
    this.#timesReleased += 1
    this.feed.release(this)
  }

  rollBack(): void {
    this.feed.release(this)
  }

  async sendBack(by: SendBack, delayLevel: number): Promise<void> {
    // Brokers deliver what was popped for ever: who takes it sees when it is enough, as RocketMQ's proxy does.
    if (delayLevel < 0 || this.deliveries >= this.feed.options.maxReconsumeTimes) {
      return by(this.message, TO_DEAD_LETTERS)
    }
    const level = delayLevel > 0 ? delayLevel : FIRST_LEVEL + this.deliveries
    const seconds = LEVEL_SECONDS[Math.min(level, LEVEL_SECONDS.length) - 1] ?? 1
    this.#isSentBack = true
    // When even that fails, it comes again after its invisible time.
    await this.feed.change(await this.known(), seconds * 1_000).catch(() => undefined)
  }

  extend(milliseconds: number): Promise<void> {
    const extended = this.#extend(milliseconds)
    this.#extending = extended.catch(() => undefined)
    return extended
  }

  /** As its broker knows it, behind what it was asked before. */
  async known(): Promise<Popped> {
    await this.#extending
    return this.popped
  }

  async #extend(milliseconds: number): Promise<void> {
    const popped = await this.known()
    const nowMs = this.feed.options.clock.monotonicMs()
    this.popped = await this.feed.change(popped, milliseconds)
    this.untilMs = nowMs + milliseconds - noticeMs(milliseconds)
  }
}

function noticeMs(invisibleMs: number): number {
  return Math.min(NOTICE_MS, invisibleMs / 4)
}
