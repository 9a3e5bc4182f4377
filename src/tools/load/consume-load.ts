/** Runs several consumers and measures throughput and latency. */
import type { Clock } from '../../lib/clock.ts'
import type { PushConsumer } from '../../client/consumer/push-consumer.ts'
import type { ReceivedMessage } from '../../client/core/received-message.ts'
import { GapMeter } from './gap.ts'
import { LatencyMeter, type LatencySummary } from './latency.ts'

export interface ConsumeLoadDeps {
  readonly clock: Clock
  /** Must be subscribed but not started. */
  readonly consumers: readonly PushConsumer[]
  onMessage?(message: ReceivedMessage): void
}

export interface ConsumeReport {
  /** From the first message to the last. */
  readonly seconds: number
  readonly messages: number
  readonly bytes: number
  readonly messagesPerSecond: number
  /** Store-to-handler latency of messages stored after the load started. Compares broker and client wall clocks. */
  readonly latencyMs: LatencySummary
  readonly longestGapMs: number
}

export class ConsumeLoad {
  readonly #deps: ConsumeLoadDeps
  readonly #latency = new LatencyMeter()
  readonly #gap = new GapMeter()
  readonly #startWallMs: number
  #firstMs: number | undefined
  #lastMs = 0
  #messages = 0
  #bytes = 0

  constructor(deps: ConsumeLoadDeps) {
    this.#deps = deps
    this.#startWallMs = deps.clock.nowMs()
  }

  async start(): Promise<void> {
    await Promise.all(this.#deps.consumers.map((consumer) => consumer.run((message) => this.#record(message))))
  }

  get messages(): number {
    return this.#messages
  }

  /** The time since the last message; 0 before the first. */
  get idleMs(): number {
    return this.#firstMs === undefined ? 0 : this.#deps.clock.monotonicMs() - this.#lastMs
  }

  report(): ConsumeReport {
    const seconds = this.#firstMs === undefined ? 0 : (this.#lastMs - this.#firstMs) / 1_000
    return {
      seconds,
      messages: this.#messages,
      bytes: this.#bytes,
      messagesPerSecond: seconds === 0 ? 0 : this.#messages / seconds,
      latencyMs: this.#latency.summary(),
      longestGapMs: this.#gap.longest(this.#lastMs).lengthMs,
    }
  }

  #record(message: ReceivedMessage): void {
    const { clock } = this.#deps
    const nowMs = clock.monotonicMs()
    this.#firstMs ??= nowMs
    this.#lastMs = nowMs
    this.#messages += 1
    this.#bytes += message.storedBodyBytes
    this.#gap.mark(nowMs)
    const storedMs = message.storeTimestampMs
    if (storedMs >= this.#startWallMs) this.#latency.record(clock.nowMs() - storedMs)
    this.#deps.onMessage?.(message)
  }
}
