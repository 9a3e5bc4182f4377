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
import type { Feature, FeatureDeps, AuditContext } from './feature.ts'
import { expectStoredOnce } from './stored-once.ts'
import { SendHistory } from './send-history.ts'
import { WorkloadFixture } from './workload-fixture.ts'

const TOPIC = 'delayed'
const QUEUES = 2
const BODY_BYTES = 100
const LEVEL_MS = 1000

export class DelayedWorkload implements Feature {
  readonly fixture: WorkloadFixture
  readonly #deps: FeatureDeps
  readonly #producer: Producer
  readonly #consumer: PushConsumer
  readonly #sends: SendHistory
  readonly #dueTimes = new DueTimeChecker()
  readonly #seen = new Set<string>()
  #count = 0
  #isStopped = false

  constructor(deps: FeatureDeps) {
    this.#deps = deps
    const { cluster, host } = deps
    this.#sends = new SendHistory(cluster)
    this.#producer = new Producer(host.producerOptions('schedulers'))
    this.#consumer = host.consumer('sleepers', TOPIC)
    this.fixture = new WorkloadFixture({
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
      this.#deps.cluster.guard(() => this.#onMessage(message))
    })
  }

  stop(): void {
    this.#isStopped = true
  }

  undelivered(): readonly string[] {
    return this.#sends.expected.map(({ id }) => id).filter((id) => !this.#seen.has(id))
  }

  async check(machine: Machine, { isSettled }: AuditContext): Promise<void> {
    await expectStoredOnce(this.#deps.host, machine, { topic: TOPIC, queues: QUEUES, sends: this.#sends, isSettled })
  }

  async #produce(): Promise<void> {
    const { host } = this.#deps
    while (!this.#isStopped) {
      const id = idFor('d', ++this.#count, BODY_BYTES)
      const delayMs = host.random.integer(200, 2500)
      const delay = host.random.next() < 0.5 ? { delayLevel: 1 } : { delayMs }
      this.#dueTimes.schedule(id, this.#deps.cluster.scheduler.nowMs + (delay.delayMs ?? LEVEL_MS))
      await this.#sends.send(id, () => this.#producer.send({ topic: TOPIC, body: bodyOf(id), ...delay }))
      await host.sleep(host.random.next() * 300)
    }
  }

  #onMessage(message: ReceivedMessage): void {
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
