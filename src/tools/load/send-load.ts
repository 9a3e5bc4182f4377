/** Sends through several producers, at a fixed or maximum rate, and measures throughput and latency. */
import type { Clock } from '../../lib/clock.ts'
import { errorCode } from '../../lib/errors.ts'
import { mayBeStored, unconfirmedError } from '../../client/core/errors.ts'
import type { OutgoingMessage } from '../../client/producer/outgoing-message.ts'
import type { Producer } from '../../client/producer/producer.ts'
import type { SendResult } from '../../client/producer/send-request.ts'
import { GapMeter } from './gap.ts'
import { LatencyMeter, type LatencySummary } from './latency.ts'
import { closedLoop, type Loop, openLoop } from './rate.ts'

type Sender = Pick<Producer, 'sendCallback'>

export interface SendLoadDeps {
  readonly clock: Clock
  /** Must already be started. Each producer has separate connections. */
  readonly producers: readonly Sender[]
  /** Messages in flight per producer. */
  readonly inFlight: number
  /** The total rate of all producers. If undefined, only `inFlight` limits the rate. */
  readonly ratePerSecond?: number | undefined
  message(producer: number, sequence: number): OutgoingMessage
  /** Called for each acknowledged message, with the time for which it was scheduled. */
  onAcknowledged?(result: SendResult, dueMs: number): void
  /** Called once per message, with either an error or a result. */
  onOutcome?(producer: number, sequence: number, error: Error | undefined, result: SendResult | undefined): void
}

export interface SendReport {
  readonly seconds: number
  readonly acknowledged: number
  readonly failed: number
  /** Sends with an unknown outcome: they failed, but may have been stored. */
  readonly indeterminate: number
  readonly acksPerSecond: number
  readonly latencyMs: LatencySummary
  readonly longestGapMs: number
  /** Error code → number of messages. */
  readonly errors: Readonly<Record<string, number>>
}

const OVERLOAD_BACKOFF_MS = 20

export class SendLoad {
  readonly #deps: SendLoadDeps
  readonly #latency = new LatencyMeter()
  readonly #gap: GapMeter
  readonly #errors = new Map<string, number>()
  readonly #loops: Loop[]
  #startMs: number
  #acknowledged = 0
  #failed = 0
  #indeterminate = 0

  constructor(deps: SendLoadDeps) {
    this.#deps = deps
    this.#startMs = deps.clock.monotonicMs()
    this.#gap = new GapMeter(this.#startMs)
    const { clock, producers, inFlight, ratePerSecond } = deps
    this.#loops = producers.map((producer, n) => {
      const start = (sequence: number, dueMs: number, done: () => void): void =>
        this.#send(producer, n, sequence, dueMs, done)
      if (ratePerSecond === undefined) return closedLoop({ clock, inFlight, start })
      return openLoop({ clock, ratePerSecond: ratePerSecond / producers.length, maxInFlight: inFlight, start })
    })
  }

  report(): SendReport {
    const nowMs = this.#deps.clock.monotonicMs()
    const seconds = (nowMs - this.#startMs) / 1_000
    return {
      seconds,
      acknowledged: this.#acknowledged,
      failed: this.#failed,
      indeterminate: this.#indeterminate,
      acksPerSecond: seconds === 0 ? 0 : this.#acknowledged / seconds,
      latencyMs: this.#latency.summary(),
      longestGapMs: this.#gap.longest(nowMs).lengthMs,
      errors: Object.fromEntries(this.#errors),
    }
  }

  /** Resets the statistics without stopping the load. Sends in flight are counted when they complete. */
  resetStats(): void {
    this.#startMs = this.#deps.clock.monotonicMs()
    this.#gap.reset(this.#startMs)
    this.#latency.reset()
    this.#errors.clear()
    this.#acknowledged = 0
    this.#failed = 0
    this.#indeterminate = 0
  }

  /** Stops sending and waits for the sends in flight. */
  async stop(): Promise<void> {
    await Promise.all(this.#loops.map((loop) => loop.stop()))
  }

  #send(producer: Sender, n: number, sequence: number, dueMs: number, done: () => void): void {
    const { clock } = this.#deps
    producer.sendCallback(this.#deps.message(n, sequence), (failure, result) => {
      const error = result === undefined ? failure : unconfirmedError(result)
      if (error === undefined) {
        const nowMs = clock.monotonicMs()
        this.#acknowledged += 1
        this.#latency.record(nowMs - dueMs)
        this.#gap.mark(nowMs)
        if (result !== undefined) this.#deps.onAcknowledged?.(result, dueMs)
      } else this.#countError(error)
      this.#deps.onOutcome?.(n, sequence, failure, result)
      // Overload is reported synchronously. Without a pause the loop would spin and starve response handling.
      if (errorCode(error) === 'CLIENT_OVERLOADED') clock.after(OVERLOAD_BACKOFF_MS, done)
      else done()
    })
  }

  #countError(error: Error): void {
    const code = errorCode(error) ?? 'UNKNOWN'
    this.#errors.set(code, (this.#errors.get(code) ?? 0) + 1)
    if (mayBeStored(error)) this.#indeterminate += 1
    else this.#failed += 1
  }
}
