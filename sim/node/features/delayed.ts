/**
 * Delayed message workload, using delay levels and timers. Checks that each message is consumed at least once, is never
 * early, and is written to its topic exactly once across failovers.
 *
 * After a clock jump, the due time is relative to the clocks of the nodes that accepted and delivered the message.
 */
import { Producer } from '../../../src/client/producer/producer.ts'
import type { PushConsumer } from '../../../src/client/consumer/push-consumer.ts'
import type { ReceivedMessage } from '../../../src/client/core/received-message.ts'
import { PropertyName } from '../../../src/message/properties.ts'
import { Violation } from '../../../testkit/checkers/violation.ts'
import { bodyOf, idFor, idOf } from '../bodies.ts'
import type { Machine } from '../machine.ts'
import { DueTimeChecker } from '../../../testkit/checkers/due-times.ts'
import type { Feature, FeatureDeps, Verdict } from './feature.ts'
import { expectOnce } from './once.ts'
import { Sends } from './sends.ts'
import { Stage } from './stage.ts'

const TOPIC = 'delayed'
const QUEUES = 2
const BODY_BYTES = 100
const LEVEL_MS = 1000

export class Delayed implements Feature {
  readonly stage: Stage
  readonly #deps: FeatureDeps
  readonly #producer: Producer
  readonly #consumer: PushConsumer
  readonly #sends: Sends
  readonly #dueTimes = new DueTimeChecker()
  readonly #seen = new Set<string>()
  #count = 0
  #isOver = false

  constructor(deps: FeatureDeps) {
    this.#deps = deps
    const { cluster, host } = deps
    this.#sends = new Sends(cluster)
    this.#producer = new Producer(host.producing('schedulers'))
    this.#consumer = host.consumer('sleepers', TOPIC)
    this.stage = new Stage({
      host,
      topic: TOPIC,
      queues: QUEUES,
      producer: this.#producer,
      consumers: [this.#consumer],
    })
  }

  start(): void {
    void this.#produce()
    void this.#consumer.run((message) => {
      this.#deps.cluster.guard(() => this.#arrived(message))
    })
  }

  end(): void {
    this.#isOver = true
  }

  waiting(): readonly string[] {
    return this.#sends.awaited.map(({ id }) => id).filter((id) => !this.#seen.has(id))
  }

  async check(machine: Machine, { isSettled }: Verdict): Promise<void> {
    await expectOnce(this.#deps.host, machine, { topic: TOPIC, queues: QUEUES, sends: this.#sends, isSettled })
  }

  async #produce(): Promise<void> {
    const { host } = this.#deps
    while (!this.#isOver) {
      const id = idFor('d', ++this.#count, BODY_BYTES)
      const delayMs = host.random.integer(200, 2500)
      const delay = host.random.next() < 0.5 ? { delayLevel: 1 } : { delayMs }
      this.#dueTimes.schedule(id, this.#deps.cluster.scheduler.nowMs + (delay.delayMs ?? LEVEL_MS))
      await this.#sends.send(id, () => this.#producer.send({ topic: TOPIC, body: bodyOf(id), ...delay }))
      await host.pause(host.random.next() * 300)
    }
  }

  #arrived(message: ReceivedMessage): void {
    const { cluster } = this.#deps
    const id = idOf(message.body)
    const timeOf = (name: string): number => Number(message.property(name) ?? 0)
    const earlyMs = timeOf(PropertyName.TIMER_OUT_MS) - timeOf(PropertyName.TIMER_DEQUEUE_MS)
    if (earlyMs > 0)
      throw new Violation('early', `${id} was delivered ${earlyMs} ms early according to the leader's clock`)
    this.#seen.add(id)
    this.#dueTimes.checkDelivery(id, cluster.isTimeShifted ? undefined : cluster.scheduler.nowMs)
  }
}
