/**
 * Ordered workload: sends sequences of messages by sharding key to handlers that sometimes fail. Checks that a message
 * is never delivered before an earlier acknowledged message with the same key, and that a failed message is redelivered
 * through the retry topic, after its delay, until it is handled.
 */
import { Producer } from '../../../src/client/producer/producer.ts'
import type { PushConsumer } from '../../../src/client/consumer/push-consumer.ts'
import type { MessageContext } from '../../../src/client/consumer/message-context.ts'
import type { ReceivedMessage } from '../../../src/client/core/received-message.ts'
import { KeyOrderChecker } from '../../../testkit/checkers/key-order.ts'
import { bodyOf, idFor, idOf } from '../bodies.ts'
import { mayHaveLostCommitted } from '../untrusted-logs.ts'
import type { Machine } from '../machine.ts'
import { DueTimeChecker } from '../../../testkit/checkers/due-times.ts'
import type { Feature, FeatureDeps, AuditContext } from './feature.ts'
import { expectStoredOnce } from './stored-once.ts'
import { SendHistory } from './send-history.ts'
import { WorkloadFixture } from './workload-fixture.ts'

const TOPIC = 'stories'
const QUEUES = 2
const KEYS = ['a', 'b', 'c'] as const
const BODY_BYTES = 100
const RETRY_DELAY_LEVEL = 1
const RETRY_DELAY_MS = 1000

export class OrderedWorkload implements Feature {
  readonly fixture: WorkloadFixture
  readonly #deps: FeatureDeps
  readonly #producer: Producer
  readonly #consumers: readonly PushConsumer[]
  readonly #sends: SendHistory
  /** A delivery counts for ordering even if the handler fails. */
  readonly #order = new KeyOrderChecker()
  readonly #handled = new Set<string>()
  readonly #retries = new DueTimeChecker()
  #count = 0
  #isStopped = false

  constructor(deps: FeatureDeps) {
    this.#deps = deps
    const { cluster, host } = deps
    this.#sends = new SendHistory(cluster)
    this.#producer = new Producer(host.producerOptions('narrators'))
    this.#consumers = [0, 1].map(() => host.consumer('listeners', TOPIC))
    this.fixture = new WorkloadFixture({
      host,
      topic: TOPIC,
      queues: QUEUES,
      producer: this.#producer,
      consumers: this.#consumers,
    })
  }

  start(): void {
    for (const key of KEYS) void this.#produce(key)
    for (const consumer of this.#consumers) void consumer.run((message, context) => this.#handle(message, context))
  }

  stop(): void {
    this.#isStopped = true
  }

  undelivered(): readonly string[] {
    return this.#sends.expected.map(({ id }) => id).filter((id) => !this.#handled.has(id))
  }

  async check(machine: Machine, { isSettled }: AuditContext): Promise<void> {
    await expectStoredOnce(this.#deps.host, machine, { topic: TOPIC, queues: QUEUES, sends: this.#sends, isSettled })
  }

  /** Sends the messages of one key sequentially. */
  async #produce(key: string): Promise<void> {
    const { host } = this.#deps
    while (!this.#isStopped) {
      const id = idFor(key, ++this.#count, BODY_BYTES)
      this.#order.sent(key, id)
      await this.#sends.send(id, () => this.#producer.send({ topic: TOPIC, body: bodyOf(id), shardingKey: key }))
      await host.sleep(host.random.next() * 400)
    }
  }

  async #handle({ body, reconsumeTimes }: ReceivedMessage, context: MessageContext): Promise<void> {
    const { cluster, host } = this.#deps
    const nowMs = cluster.scheduler.nowMs
    let id = ''
    cluster.guard(() => {
      id = idOf(body)
      this.#onMessage(id, reconsumeTimes, nowMs)
    })
    if (!this.#isStopped && reconsumeTimes === 0 && host.random.next() < 0.1) {
      this.#retries.schedule(id, nowMs + RETRY_DELAY_MS)
      context.delayLevel = RETRY_DELAY_LEVEL
      throw new Error('injected handler failure')
    }
    this.#handled.add(id)
  }

  #onMessage(id: string, reconsumeTimes: number, nowMs: number): void {
    const { cluster } = this.#deps
    this.#order.consumed(id)
    if (reconsumeTimes > 0 && this.#retries.isScheduled(id) && !cluster.isTimeShifted)
      this.#retries.checkDelivery(id, nowMs)
    // If committed messages may have been lost, consumer offsets may be past the end of their queues.
    if (mayHaveLostCommitted(cluster)) return
    const { all } = this.#sends
    this.#order.checkDelivery(id, (earlier) => all.get(earlier)?.isDurable === true && !this.#sends.isExpired(earlier))
  }
}
