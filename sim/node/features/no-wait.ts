/**
 * `WAIT=false` workload: in every mode, these messages are acknowledged once the leader has written them. Checks the
 * async replication guarantees:
 * - a consumed message keeps its position;
 * - a lost acknowledged message is within the declared bound and is saved in the `lost` directory, unless the disk of
 *   the acknowledging node may be gone;
 * - there are no unexpected duplicates and no messages that were never sent.
 */
import { Producer } from '../../../src/client/producer/producer.ts'
import type { PushConsumer } from '../../../src/client/consumer/push-consumer.ts'
import { bodyOf, idFor } from '../../../testkit/workloads/bodies.ts'
import { History } from '../history.ts'
import type { Machine } from '../machine.ts'
import { readQueue } from '../read-queue.ts'
import { expectLostMessagesSaved } from '../lost-directory.ts'
import type { Feature, FeatureDeps, AuditContext } from './feature.ts'
import { WorkloadFixture } from './workload-fixture.ts'

const TOPIC = 'hurried'
const GROUP = 'watchers'
const QUEUES = 2
const BODY_BYTES = 300

export class NoWaitWorkload implements Feature {
  readonly fixture: WorkloadFixture
  readonly #deps: FeatureDeps
  readonly #producer: Producer
  readonly #consumer: PushConsumer
  readonly history: History
  #count = 0
  #isStopped = false

  constructor(deps: FeatureDeps) {
    this.#deps = deps
    const { cluster, host } = deps
    const modes = {
      strictEpoch: undefined,
      get wasAsync() {
        return { ...cluster.modes.wasAsync, replication: true }
      },
    }
    const { scheduler } = cluster
    this.history = new History({ modes, scheduler, topic: TOPIC, group: GROUP, bodyBytes: BODY_BYTES })
    this.#producer = new Producer(host.producerOptions('runners'))
    this.#consumer = host.consumer(GROUP, TOPIC)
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
      this.#deps.cluster.guard(() => this.history.delivered(message))
    })
  }

  stop(): void {
    this.#isStopped = true
  }

  undelivered(): readonly string[] {
    return []
  }

  async check(machine: Machine, { declared }: AuditContext): Promise<void> {
    const { cluster, host } = this.#deps
    for (let queueId = 0; queueId < QUEUES; queueId++) {
      const queue = { topic: TOPIC, queueId }
      this.history.read(machine.id, queue, await readQueue(host, machine, queue))
    }
    const lost = this.history.checkReplicas(declared)
    if (!this.#mayHaveLostDisk) expectLostMessagesSaved(cluster, lost)
  }

  /** A node that was removed or lost its disk before its log was reconciled cannot save lost messages. */
  get #mayHaveLostDisk(): boolean {
    const { counts, machines } = this.#deps.cluster
    return counts.of('removeMember') + counts.of('replaceMember') > 0 || machines.some(({ disk }) => disk.isReplacement)
  }

  async #produce(): Promise<void> {
    const { host } = this.#deps
    while (!this.#isStopped) {
      await this.#send(idFor('h', ++this.#count, BODY_BYTES))
      await host.sleep(host.random.next() * 100)
    }
  }

  /** A failed send has an unknown outcome. */
  async #send(id: string): Promise<void> {
    const { cluster } = this.#deps
    const sent = this.history.begin(id)
    const pending = cluster.copies.begin(id, { waitsForReplication: false })
    try {
      const message = { topic: TOPIC, body: bodyOf(id), properties: { WAIT: 'false' } }
      const result = await this.#producer.send(message)
      const { queue, queueOffset } = result
      cluster.log(`${id} is acknowledged without replication at ${queue.queueId}/${queueOffset}`)
      cluster.guard(() => {
        this.history.acknowledged(sent, queue, queueOffset)
        cluster.copies.acknowledged(pending, result)
      })
    } catch {
      this.history.ended(sent, 'indeterminate')
    }
  }
}
