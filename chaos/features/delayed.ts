/**
 * Sends messages with a delay level, a delay or a delivery time. Checks that each is delivered at least once and never
 * early.
 */
import { type OutgoingMessage, Producer, PushConsumer } from '../../src/client/index.ts'
import { present } from '../../src/lib/assert.ts'
import { systemClock } from '../../src/lib/clock.ts'
import { silentLog } from '../../src/lib/log.ts'
import { DueTimeChecker } from '../../testkit/checkers/due-times.ts'
import type { Feature, FeatureDeps } from './feature.ts'
import { Sends } from './sends.ts'

const LANES = 2
const LEVEL = { delayLevel: 1, delayMs: 1_000 } as const
const DELAY_MS = { shortest: 200, longest: 2_500 } as const

type Delay = Pick<OutgoingMessage, 'delayLevel' | 'delayMs' | 'deliverAt'>

/** The three ways to schedule a message. */
const delays: readonly ((delayMs: number, nowMs: number) => { readonly delay: Delay; readonly dueMs: number })[] = [
  (_, nowMs) => ({ delay: { delayLevel: LEVEL.delayLevel }, dueMs: nowMs + LEVEL.delayMs }),
  (delayMs, nowMs) => ({ delay: { delayMs }, dueMs: nowMs + delayMs }),
  (delayMs, nowMs) => ({ delay: { deliverAt: new Date(nowMs + delayMs) }, dueMs: nowMs + delayMs }),
]

export class Delayed implements Feature {
  readonly topic = 'delayed'
  readonly sends: Sends
  readonly #deps: FeatureDeps
  readonly #producer: Producer
  readonly #consumer: PushConsumer
  readonly #dueTimes = new DueTimeChecker()

  constructor(deps: FeatureDeps) {
    const { namesrv } = deps
    this.#deps = deps
    this.#producer = new Producer({ namesrv, group: 'schedulers', log: silentLog })
    this.#consumer = new PushConsumer({ namesrv, group: 'sleepers', from: 'first', log: silentLog })
    this.sends = new Sends({ ...deps, idPrefix: 'd', lanes: LANES, send: (id) => this.#send(id) })
  }

  async start(): Promise<void> {
    await this.#producer.start()
    await this.#consumer.subscribe(this.topic).run(({ body }) => this.#onDelivery(body.toString()))
  }

  async close(): Promise<void> {
    await Promise.all([this.#producer.close(), this.#consumer.close()])
  }

  #send(id: string): ReturnType<Producer['send']> {
    const { random } = this.#deps
    const delayMs = random.integer(DELAY_MS.shortest, DELAY_MS.longest)
    const schedule = present(delays[random.integer(0, delays.length - 1)], 'a delay kind')
    const { delay, dueMs } = schedule(delayMs, systemClock.nowMs())
    this.#dueTimes.schedule(id, dueMs)
    return this.#producer.send({ topic: this.topic, body: id, ...delay })
  }

  #onDelivery(id: string): void {
    const { note, guard } = this.#deps
    note(`${id} was delivered`)
    guard(() => this.#dueTimes.checkDelivery(id, systemClock.nowMs()))
    this.sends.markFinished(id)
  }
}
