/**
 * Messages whose handlers fail, some of them always. Verifies: what failed comes again, not before its delay is over and not
 * more often than allowed, until it is handled or lies with the dead letters; nothing else does.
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

const GROUP = 'triers'
const LANES = 2
const MAX_RECONSUME_TIMES = 2
const AGAIN = { delayLevel: 1, delayMs: 1_000 } as const
/** How often the handler of a message fails: one of these, drawn before it is sent. */
const failures = [0, 0, 0, 1, MAX_RECONSUME_TIMES, Infinity] as const
/** How soon a consumer looks for a topic that its first message makes. */
const LOOK_EVERY_MS = 500

export class Retries implements Feature {
  readonly topic = 'trials'
  readonly sends: Sends
  readonly #deps: FeatureDeps
  readonly #producer: Producer
  readonly #consumer: PushConsumer
  readonly #undertaker: PushConsumer
  readonly #failures = new Map<string, number>()
  /** Keyed by message ID and retry number. */
  readonly #dueTimes = new DueTimeChecker()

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
    const { tell, guard } = this.#deps
    const id = body.toString()
    const nowMs = systemClock.nowMs()
    tell(`${id} was delivered after ${reconsumeTimes} retries`)
    guard(() => {
      if (reconsumeTimes > MAX_RECONSUME_TIMES)
        throw new Violation('retry', `${id} was retried ${reconsumeTimes} times`)
      if (reconsumeTimes > 0) this.#dueTimes.checkDelivery(`${id} retry ${reconsumeTimes}`, nowMs)
    })
    if (reconsumeTimes >= (this.#failures.get(id) ?? 0)) return this.sends.ended(id)
    this.#dueTimes.schedule(`${id} retry ${reconsumeTimes + 1}`, nowMs + AGAIN.delayMs)
    context.delayLevel = AGAIN.delayLevel
    throw new Error('a handler fails')
  }

  #buried(id: string): void {
    const { tell, guard } = this.#deps
    tell(`${id} reached the dead-letter queue`)
    guard(() => {
      if (this.#failures.get(id) !== Infinity) throw new Violation('retry', `${id} was dead-lettered with retries left`)
    })
    this.sends.ended(id)
  }
}
