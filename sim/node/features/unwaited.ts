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
import { bodyOf, idFor, idOf } from '../bodies.ts'
import { Holding } from '../holding.ts'
import { Ledger } from '../ledger.ts'
import type { Machine } from '../machine.ts'
import { readQueue } from '../read-queue.ts'
import { expectSetAside } from '../set-aside.ts'
import type { Feature, FeatureDeps, Verdict } from './feature.ts'
import { Stage } from './stage.ts'

const TOPIC = 'hurried'
const QUEUES = 2
const BODY_BYTES = 300

export class Unwaited implements Feature {
  readonly stage: Stage
  readonly #deps: FeatureDeps
  readonly #producer: Producer
  readonly #consumer: PushConsumer
  readonly #ledger: Ledger
  #count = 0
  #isOver = false

  constructor(deps: FeatureDeps) {
    this.#deps = deps
    const { cluster, host } = deps
    this.#ledger = new Ledger({
      strictEpoch: undefined,
      get wasAsync() {
        return { ...cluster.modes.wasAsync, replication: true }
      },
    })
    this.#producer = new Producer(host.producing('runners'))
    this.#consumer = host.consumer('watchers', TOPIC)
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
    void this.#consumer.run(({ topic, queueId, queueOffset, body }) => {
      this.#deps.cluster.guard(() => this.#ledger.saw(`${topic}/${queueId}`, queueOffset, idOf(body)))
    })
  }

  end(): void {
    this.#isOver = true
  }

  waiting(): readonly string[] {
    return []
  }

  async check(machine: Machine, { declared }: Verdict): Promise<void> {
    const { cluster, host } = this.#deps
    this.#ledger.close()
    const held = new Holding()
    for (let queueId = 0; queueId < QUEUES; queueId++) {
      held.add(`${TOPIC}/${queueId}`, await readQueue(host, machine, { topic: TOPIC, queueId }))
    }
    const lost = this.#ledger.holds(machine.id, held, declared)
    if (!this.#mayBeGone) expectSetAside(cluster, lost)
  }

  /** A node that was removed or lost its disk before its log was reconciled cannot save lost messages. */
  get #mayBeGone(): boolean {
    const { counts, machines } = this.#deps.cluster
    return counts.of('removeMember') + counts.of('replaceMember') > 0 || machines.some(({ disk }) => disk.isReplacement)
  }

  async #produce(): Promise<void> {
    const { host } = this.#deps
    while (!this.#isOver) {
      await this.#send(idFor('h', ++this.#count, BODY_BYTES))
      await host.pause(host.random.next() * 100)
    }
  }

  /** A failed send has an unknown outcome. */
  async #send(id: string): Promise<void> {
    const { cluster } = this.#deps
    const { scheduler } = cluster
    const sent = this.#ledger.began(id, scheduler.nowMs, BODY_BYTES)
    const begun = cluster.copies.began(id, { waits: false })
    try {
      const message = { topic: TOPIC, body: bodyOf(id), properties: { WAIT: 'false' } }
      const result = await this.#producer.send(message)
      const { queue, queueOffset, mayBeDuplicate } = result
      sent.mayBeTwice = mayBeDuplicate
      cluster.note(`${id} is acknowledged without replication at ${queue.queueId}/${queueOffset}`)
      cluster.guard(() => {
        this.#ledger.acked(sent, `${queue.topic}/${queue.queueId}`, queueOffset, scheduler.nowMs)
        cluster.copies.acknowledged(begun, result)
      })
    } catch {
      sent.outcome = 'unknown'
    }
  }
}
