/**
 * Batch workload, on a batch queue or an ordinary topic: batches are stored as one record each and consumed message by message. The guarantees are those
 * of the base workload, and the audit compares each message's offset with the raw log.
 */
import type { PushConsumer } from '../../../src/client/consumer/push-consumer.ts'
import { Producer } from '../../../src/client/producer/producer.ts'
import { present } from '../../../src/lib/assert.ts'
import { bodyOf, idFor, idOf } from '../bodies.ts'
import { HistoryChecker } from '../history-checker.ts'
import type { Machine } from '../machine.ts'
import { readQueue } from '../read-queue.ts'
import { ReplicaContents } from '../replica-contents.ts'
import type { AuditContext, Feature, FeatureDeps } from './feature.ts'
import { WorkloadFixture } from './workload-fixture.ts'

const TOPIC = 'batched'
const QUEUES = 2
const BODY_BYTES = 60
const MESSAGES_MAX = 9

export class BatchWorkload implements Feature {
  readonly fixture: WorkloadFixture
  readonly #deps: FeatureDeps
  readonly #producer: Producer
  readonly #consumer: PushConsumer
  readonly #history: HistoryChecker
  #count = 0
  #isStopped = false

  constructor(deps: FeatureDeps) {
    this.#deps = deps
    const { cluster, host } = deps
    this.#history = new HistoryChecker(cluster.modes)
    this.#producer = new Producer(host.producerOptions('packers'))
    this.#consumer = host.consumer('unpackers', TOPIC)
    this.fixture = new WorkloadFixture({
      host,
      topic: TOPIC,
      queues: QUEUES,
      queueType: host.random.next() < 0.5 ? 'BatchCQ' : 'SimpleCQ',
      producer: this.#producer,
      consumers: [this.#consumer],
    })
  }

  start(): void {
    void this.#produce()
    void this.#consumer.run(({ topic, queueId, queueOffset, body }) => {
      this.#deps.cluster.guard(() => this.#history.recordRead(`${topic}/${queueId}`, queueOffset, idOf(body)))
    })
  }

  stop(): void {
    this.#isStopped = true
  }

  undelivered(): readonly string[] {
    return []
  }

  async check(machine: Machine, { declared }: AuditContext): Promise<void> {
    this.#history.close()
    const contents = new ReplicaContents()
    for (let queueId = 0; queueId < QUEUES; queueId++) {
      contents.add(`${TOPIC}/${queueId}`, await readQueue(this.#deps.host, machine, { topic: TOPIC, queueId }))
    }
    this.#history.checkReplica(machine.id, contents, declared)
  }

  async #produce(): Promise<void> {
    const { host } = this.#deps
    while (!this.#isStopped) {
      const length = host.random.integer(1, MESSAGES_MAX)
      await this.#send(Array.from({ length }, () => idFor('b', ++this.#count, BODY_BYTES)))
      await host.sleep(host.random.next() * 200)
    }
  }

  /** A failed send has an unknown outcome. */
  async #send(ids: readonly string[]): Promise<void> {
    const { cluster } = this.#deps
    const { scheduler, copies } = cluster
    const sends = ids.map((id) => ({
      sent: this.#history.begin(id, scheduler.nowMs, BODY_BYTES),
      pending: copies.begin(id),
    }))
    try {
      const results = await this.#producer.sendBatch(ids.map((id) => ({ topic: TOPIC, body: bodyOf(id) })))
      cluster.log(`${ids.join(', ')} are acknowledged from ${results[0]?.queue.queueId}/${results[0]?.queueOffset}`)
      cluster.guard(() => {
        for (const [n, { sent, pending }] of sends.entries()) {
          const result = present(results[n], 'every message of a batch has a result')
          this.#history.acked(sent, `${TOPIC}/${result.queue.queueId}`, result.queueOffset, scheduler.nowMs)
          copies.acknowledged(pending, result)
        }
      })
    } catch {
      for (const { sent } of sends) sent.outcome = 'unknown'
    }
  }
}
