/**
 * Messages whose handlers fail, some of them always. Verifies: what failed comes again, not before its delay is over and not
 * more often than allowed, until it is handled or lies with the dead letters; nothing else does.
 */
import { type MessageContext, Producer, PushConsumer, type ReceivedMessage } from '../../src/client/index.ts'
import { present } from '../../src/lib/assert.ts'
import { systemClock } from '../../src/lib/clock.ts'
import { silentLog } from '../../src/lib/log.ts'
import { dlqTopic } from '../../src/message/topic-name.ts'
import type { Feature, FeatureDeps } from './feature.ts'
import { Sends } from './sends.ts'

const GROUP = 'triers'
const LANES = 2
const MAX_RECONSUME_TIMES = 2
const AGAIN = { delayLevel: 1, delayMs: 1_000 } as const
/** How often the handler of a message fails: one of these, drawn before it is sent. */
const failures = [0, 0, 0, 1, MAX_RECONSUME_TIMES, Infinity] as const
/** How soon a consumer looks for a topic that its first message makes. */
const LOOK_EVERY_MS = 500
/** Brokers know whole milliseconds. */
const ROUNDING_MS = 1

export class Retries implements Feature {
  readonly topic = 'trials'
  readonly sends: Sends
  readonly #deps: FeatureDeps
  readonly #producer: Producer
  readonly #consumer: PushConsumer
  readonly #undertaker: PushConsumer
  readonly #failures = new Map<string, number>()
  /** When the handler of a delivery failed first, by message and times it was sent back before. */
  readonly #failedMs = new Map<string, number>()

  constructor(deps: FeatureDeps) {
    const { namesrv } = deps
    const options = { namesrv, from: 'first', log: silentLog } as const
    this.#deps = deps
    this.#producer = new Producer({ namesrv, group: 'clients', log: silentLog })
    this.#consumer = new PushConsumer({ ...options, group: GROUP, maxReconsumeTimes: MAX_RECONSUME_TIMES })
    this.#undertaker = new PushConsumer({ ...options, group: 'undertakers', rebalanceIntervalMs: LOOK_EVERY_MS })
    this.sends = new Sends({ ...deps, letter: 'r', lanes: LANES, send: (id) => this.#send(id) })
  }

  async start(): Promise<void> {
    await this.#producer.start()
    await this.#consumer.subscribe(this.topic).run((message, context) => this.#handle(message, context))
    await this.#undertaker.subscribe(dlqTopic(GROUP)).run(({ body }) => this.#buried(body.toString()))
  }

  async close(): Promise<void> {
    await Promise.all([this.#producer, this.#consumer, this.#undertaker].map((client) => client.close()))
  }

  #send(id: string): ReturnType<Producer['send']> {
    const drawn = failures[this.#deps.random.integer(0, failures.length - 1)]
    this.#failures.set(id, present(drawn, 'one of some'))
    return this.#producer.send({ topic: this.topic, body: id })
  }

  #handle({ body, reconsumeTimes }: ReceivedMessage, context: MessageContext): void {
    const { tell, broken } = this.#deps
    const id = body.toString()
    const nowMs = systemClock.nowMs()
    const dueMs = (this.#failedMs.get(`${id}/${reconsumeTimes - 1}`) ?? Infinity) + AGAIN.delayMs
    tell(`${id} is delivered, sent back ${reconsumeTimes} times before`)
    if (reconsumeTimes > MAX_RECONSUME_TIMES) broken(`${id} comes again for the ${reconsumeTimes}th time`)
    if (reconsumeTimes > 0 && nowMs + ROUNDING_MS < dueMs) broken(`${id} comes again ${dueMs - nowMs} ms too early`)
    if (reconsumeTimes >= (this.#failures.get(id) ?? 0)) return this.sends.ended(id)
    const failure = `${id}/${reconsumeTimes}`
    if (!this.#failedMs.has(failure)) this.#failedMs.set(failure, nowMs)
    context.delayLevel = AGAIN.delayLevel
    throw new Error('a handler fails')
  }

  #buried(id: string): void {
    const { tell, broken } = this.#deps
    tell(`${id} lies with the dead letters`)
    if (this.#failures.get(id) !== Infinity) broken(`${id} lies with the dead letters, and had not failed too often`)
    this.sends.ended(id)
  }
}
