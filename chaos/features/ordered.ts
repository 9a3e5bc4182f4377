/**
 * Sends ordered messages for several sharding keys to two ordered consumers whose handlers sometimes fail. Checks that
 * each key is handled in order and by one handler at a time.
 */
import { type MessageContext, Producer, PushConsumer, type ReceivedMessage } from '../../src/client/index.ts'
import { sleep, systemClock } from '../../src/lib/clock.ts'
import { silentLog } from '../../src/lib/log.ts'
import { KeyOrderChecker } from '../../testkit/checkers/key-order.ts'
import type { Feature, FeatureDeps } from './feature.ts'
import { Sends } from './sends.ts'

const KEYS = 6
const RETRY_PAUSE_MS = 50
const LONGEST_STEP_MS = 10

export class Ordered implements Feature {
  readonly topic = 'ordered'
  readonly sends: Sends
  readonly #deps: FeatureDeps
  readonly #producer: Producer
  readonly #consumers: readonly PushConsumer[]
  readonly #order = new KeyOrderChecker()

  constructor(deps: FeatureDeps) {
    const { namesrv } = deps
    const options = { namesrv, group: 'ordered_consumers', from: 'first', ordered: true, log: silentLog } as const
    this.#deps = deps
    this.#producer = new Producer({ namesrv, group: 'ordered_producers', log: silentLog })
    this.#consumers = [0, 1].map(() => new PushConsumer(options).subscribe(this.topic))
    this.sends = new Sends({ ...deps, idPrefix: 's', lanes: KEYS, send: (id, lane) => this.#send(id, `key ${lane}`) })
  }

  async start(): Promise<void> {
    await this.#producer.start()
    for (const consumer of this.#consumers) {
      await consumer.run((message, context) => this.#handle(message, context))
    }
  }

  async close(): Promise<void> {
    await Promise.all([this.#producer, ...this.#consumers].map((client) => client.close()))
  }

  #send(id: string, shardingKey: string): ReturnType<Producer['send']> {
    this.#order.sent(shardingKey, id)
    return this.#producer.send({ topic: this.topic, body: id, shardingKey })
  }

  async #handle({ body }: ReceivedMessage, context: MessageContext): Promise<void> {
    const id = body.toString()
    const { random, note, guard } = this.#deps
    const isFailing = random.next() < 0.1
    note(`${id} is delivered${isFailing ? ', and its handler fails' : ''}`)
    guard(() => this.#order.checkDelivery(id, (earlier) => this.sends.all.get(earlier)?.isDurable === true))
    guard(() => this.#order.handlerStarted(id))
    await sleep(systemClock, random.next() * LONGEST_STEP_MS)
    this.#order.handlerEnded(id)
    if (isFailing) {
      context.retryPauseMs = RETRY_PAUSE_MS
      throw new Error('simulated handler failure')
    }
    this.#order.consumed(id)
    this.sends.markFinished(id)
  }
}
