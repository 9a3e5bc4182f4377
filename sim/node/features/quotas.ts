/**
 * Quota workload: a second owner sends bursts above its quotas, which change repeatedly, and its group reads under a quota
 * too. The log is therefore shared between owners. Checks that:
 * - a send that was rejected as not stored is never delivered;
 * - every acknowledged message is delivered;
 * - the quota is the last acknowledged one, or one whose outcome was unknown.
 * The last two apply only in runs that cannot lose acknowledged entries.
 */
import type { PushConsumer } from '../../../src/client/consumer/push-consumer.ts'
import { mayBeStored } from '../../../src/client/core/errors.ts'
import { Producer } from '../../../src/client/producer/producer.ts'
import { Violation } from '../../../testkit/checkers/violation.ts'
import { bodyOf, idFor, idOf } from '../bodies.ts'
import { ClientHost } from '../client-host.ts'
import type { Feature, FeatureDeps } from './feature.ts'
import { WorkloadFixture } from './workload-fixture.ts'

const TOPIC = 'metered'
const GROUP = 'metered_readers'
const TENANT_HOST = '10.0.2.2'
const BURST_MAX = 24

export class QuotaWorkload implements Feature {
  readonly fixture: WorkloadFixture
  readonly #deps: FeatureDeps
  readonly #producer: Producer
  readonly #consumer: PushConsumer
  readonly #acknowledged = new Set<string>()
  readonly #rejected = new Set<string>()
  readonly #delivered = new Set<string>()
  /** Rates that a request with an unknown outcome may have set, even after a later one. */
  readonly #uncertainRates = new Set<unknown>()
  #rate: number | undefined
  #count = 0
  #isStopped = false

  constructor(deps: FeatureDeps) {
    this.#deps = deps
    const { cluster, host } = deps
    const tenant = new ClientHost(cluster, TENANT_HOST)
    this.#producer = new Producer(tenant.producerOptions(TOPIC))
    this.#consumer = host.consumer(GROUP, TOPIC)
    const consumers = [this.#consumer, { close: () => Promise.resolve(tenant.close()) }]
    this.fixture = new WorkloadFixture({ host, topic: TOPIC, queues: 2, producer: this.#producer, consumers })
  }

  start(): void {
    void this.#run()
  }

  stop(): void {
    this.#isStopped = true
  }

  undelivered(): readonly string[] {
    if (!this.#isLossless) return []
    return [...this.#acknowledged].filter((id) => !this.#delivered.has(id) && !this.#deps.cluster.expired.has(id))
  }

  async check(): Promise<void> {
    const { host } = this.#deps
    const phantom = [...this.#rejected].find((id) => this.#delivered.has(id))
    if (phantom !== undefined) throw new Violation('phantom', `${phantom} was delivered although it was rejected`)
    if (!this.#isLossless || this.#rate === undefined) return
    const quotas = await host.retryForever(() => host.admin.quotas())
    const rate = quotas.find(({ type }) => type === 'user')?.messagesPerSecond
    if (rate !== this.#rate && !this.#uncertainRates.has(rate))
      throw new Violation('rollback', `the quota of ${TENANT_HOST} is ${rate} instead of ${this.#rate}`)
  }

  get #isLossless(): boolean {
    const { flush, replication } = this.#deps.cluster.modes.wasAsync
    return !flush && !replication
  }

  async #run(): Promise<void> {
    const { host } = this.#deps
    await host.retryForever(() => host.admin.setQuota({ type: 'topic', name: TOPIC, bytesPerSecond: 10_000 }))
    await host.retryForever(() => host.admin.setQuota({ type: 'group', name: GROUP, messagesPerSecond: 20 }))
    void this.#consumer.run(({ body }) => void this.#delivered.add(idOf(body)))
    for (let round = 0; !this.#isStopped; round++) {
      if (round % 4 === 0) await this.#setRate(host.random.integer(5, 30))
      for (let left = host.random.integer(1, BURST_MAX); left > 0; left--)
        void this.#send(idFor('qt', ++this.#count, 100))
      await host.sleep(host.random.next() * 1_500)
    }
  }

  async #setRate(messagesPerSecond: number): Promise<void> {
    const isNew = !this.#uncertainRates.has(messagesPerSecond)
    this.#uncertainRates.add(messagesPerSecond)
    try {
      await this.#deps.host.admin.setQuota({ type: 'user', name: TENANT_HOST, messagesPerSecond })
      this.#deps.cluster.log(`the quota of ${messagesPerSecond} messages per second is acknowledged`)
      this.#rate = messagesPerSecond
      if (isNew) this.#uncertainRates.delete(messagesPerSecond)
    } catch {
      // The outcome is unknown.
    }
  }

  async #send(id: string): Promise<void> {
    try {
      await this.#producer.send({ topic: TOPIC, body: bodyOf(id) })
      this.#acknowledged.add(id)
    } catch (error) {
      if (!mayBeStored(error)) this.#rejected.add(id)
    }
  }
}
