/**
 * Script filter workload: a group's filter is replaced repeatedly by versions with the same verdicts. Checks that:
 * - a rejected message is never delivered;
 * - every acknowledged message that is accepted, or on which the filter fails, is delivered;
 * - an acknowledged filter is never lost.
 * The checks apply only in runs that cannot lose acknowledged entries.
 */
import { AdminConnection } from '../../../src/client/admin/connection.ts'
import { ScriptFilters } from '../../../src/client/admin/script-filters.ts'
import type { PushConsumer } from '../../../src/client/consumer/push-consumer.ts'
import { Producer } from '../../../src/client/producer/producer.ts'
import { Verdict } from '../../../src/filter/script/sandbox.ts'
import { Violation } from '../../../testkit/checkers/violation.ts'
import { bodyOf, idFor, idOf } from '../bodies.ts'
import type { Feature, FeatureDeps } from './feature.ts'
import { WorkloadFixture } from './workload-fixture.ts'

const TOPIC = 'screened'
const GROUP = 'screeners'
const QUEUES = 2
const VERDICTS = [Verdict.rejected, Verdict.rejected, Verdict.accepted, Verdict.exception, Verdict.timeout] as const

export class ScriptFilterWorkload implements Feature {
  readonly fixture: WorkloadFixture
  readonly #deps: FeatureDeps
  readonly #producer: Producer
  readonly #consumer: PushConsumer
  readonly #filters: ScriptFilters
  /** Acknowledged messages that must be delivered. */
  readonly #expected = new Set<string>()
  readonly #delivered = new Set<string>()
  #version = 0
  #isStopped = false

  constructor(deps: FeatureDeps) {
    this.#deps = deps
    const { host } = deps
    const connection = new AdminConnection(host.options())
    this.#filters = new ScriptFilters(connection)
    this.#producer = new Producer(host.producerOptions('screened'))
    this.#consumer = host.consumer(GROUP, TOPIC)
    this.fixture = new WorkloadFixture({
      host,
      topic: TOPIC,
      queues: QUEUES,
      producer: this.#producer,
      consumers: [this.#consumer, { close: () => Promise.resolve(connection.close()) }],
    })
  }

  start(): void {
    void this.#run()
  }

  stop(): void {
    this.#isStopped = true
  }

  undelivered(): readonly string[] {
    return this.#isLossless
      ? [...this.#expected].filter((id) => !this.#delivered.has(id) && !this.#deps.cluster.expired.has(id))
      : []
  }

  async check(): Promise<void> {
    if (!this.#isLossless || this.#version === 0) return
    const { filters } = await this.#deps.host.retryForever(() => this.#filters.list(GROUP))
    // A request whose outcome was unknown may take effect after a later one, so any version is valid.
    if (filters.length === 0) throw new Violation('rollback', `the acknowledged filter of ${GROUP} is missing`)
  }

  get #isLossless(): boolean {
    const { flush, replication } = this.#deps.cluster.modes.wasAsync
    return !flush && !replication
  }

  async #run(): Promise<void> {
    const { cluster, host } = this.#deps
    await host.retryForever(() => this.#replaceFilter())
    void this.#consumer.run(({ body, tag }) => {
      this.#delivered.add(idOf(body))
      cluster.guard(() => {
        if (tag === String(Verdict.rejected) && this.#isLossless)
          throw new Violation('phantom', `${idOf(body)} was delivered although the filter rejects it`)
      })
    })
    for (let count = 1; !this.#isStopped; count++) {
      const [id, verdict] = [idFor('sf', count, 100), VERDICTS[host.random.integer(0, VERDICTS.length - 1)]]
      try {
        if (count % 10 === 0) await this.#replaceFilter()
        await this.#producer.send({ topic: TOPIC, body: bodyOf(id), tag: String(verdict) })
        if (verdict !== Verdict.rejected) this.#expected.add(id)
      } catch {
        // The outcome is unknown, so the message need not be delivered.
      }
      await host.sleep(host.random.next() * 100)
    }
  }

  async #replaceFilter(): Promise<void> {
    await this.#filters.set(GROUP, `version ${this.#version + 1}`)
    this.#deps.cluster.log(`filter version ${++this.#version} is acknowledged`)
  }
}
