/**
 * Sends messages whose handlers fail once, several times or always. Checks that retries respect their delay and limit,
 * and that only exhausted messages are dead-lettered.
 */
import { type MessageContext, Producer, PushConsumer, type ReceivedMessage } from '../../src/client/index.ts'
import { present } from '../../src/lib/assert.ts'
import { systemClock } from '../../src/lib/clock.ts'
import { silentLog } from '../../src/lib/log.ts'
import { dlqTopic } from '../../src/message/topic-name.ts'
import { DueTimeChecker } from '../../testkit/checkers/due-times.ts'
import { Violation } from '../../testkit/checkers/violation.ts'
import type { Feature, FeatureDeps } from './feature.ts'
import { Sends } from './sends.ts'

const GROUP = 'retry_consumers'
const LANES = 2
const MAX_RECONSUME_TIMES = 2
const RETRY = { delayLevel: 1, delayMs: 1_000 } as const
/** Each message fails a number of times drawn from this list. */
const failures = [0, 0, 0, 1, MAX_RECONSUME_TIMES, Infinity] as const
/** How often the dead letter consumer looks for its topic, which the first dead letter creates. */
const POLL_INTERVAL_MS = 500

export class Retries implements Feature {
  readonly topic = 'retries'
  readonly sends: Sends
  readonly #deps: FeatureDeps
  readonly #producer: Producer
  readonly #consumer: PushConsumer
  readonly #deadLetterConsumer: PushConsumer
  readonly #failures = new Map<string, number>()
  /** Keyed by message ID and retry number. */
  readonly #dueTimes = new DueTimeChecker()

  constructor(deps: FeatureDeps) {
    const { namesrv } = deps
    const options = { namesrv, from: 'first', log: silentLog } as const
    this.#deps = deps
    this.#producer = new Producer({ namesrv, group: 'clients', log: silentLog })
    this.#consumer = new PushConsumer({ ...options, group: GROUP, maxReconsumeTimes: MAX_RECONSUME_TIMES })
    this.#deadLetterConsumer = new PushConsumer({
      ...options,
      group: 'dead_letter_readers',
      rebalanceIntervalMs: POLL_INTERVAL_MS,
    })
    this.sends = new Sends({ ...deps, idPrefix: 'r', lanes: LANES, send: (id) => this.#send(id) })
  }

  async start(): Promise<void> {
    await this.#producer.start()
    await this.#consumer.subscribe(this.topic).run((message, context) => this.#handle(message, context))
    await this.#deadLetterConsumer.subscribe(dlqTopic(GROUP)).run(({ body }) => this.#onDeadLetter(body.toString()))
  }

  async close(): Promise<void> {
    await Promise.all([this.#producer, this.#consumer, this.#deadLetterConsumer].map((client) => client.close()))
  }

  #send(id: string): ReturnType<Producer['send']> {
    const drawn = failures[this.#deps.random.integer(0, failures.length - 1)]
    this.#failures.set(id, present(drawn, 'a failure count'))
    return this.#producer.send({ topic: this.topic, body: id })
  }

  #handle({ body, reconsumeTimes }: ReceivedMessage, context: MessageContext): void {
    const { note, guard } = this.#deps
    const id = body.toString()
    const nowMs = systemClock.nowMs()
    note(`${id} was delivered after ${reconsumeTimes} retries`)
    guard(() => {
      if (reconsumeTimes > MAX_RECONSUME_TIMES)
        throw new Violation('retry', `${id} was retried ${reconsumeTimes} times`)
      if (reconsumeTimes > 0) this.#dueTimes.checkDelivery(`${id} retry ${reconsumeTimes}`, nowMs)
    })
    if (reconsumeTimes >= (this.#failures.get(id) ?? 0)) return this.sends.markFinished(id)
    this.#dueTimes.schedule(`${id} retry ${reconsumeTimes + 1}`, nowMs + RETRY.delayMs)
    context.delayLevel = RETRY.delayLevel
    throw new Error('simulated handler failure')
  }

  #onDeadLetter(id: string): void {
    const { note, guard } = this.#deps
    note(`${id} reached the dead-letter queue`)
    guard(() => {
      if (this.#failures.get(id) !== Infinity) throw new Violation('retry', `${id} was dead-lettered with retries left`)
    })
    this.sends.markFinished(id)
  }
}
