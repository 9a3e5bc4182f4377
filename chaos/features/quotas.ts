/**
 * Sends faster than the quota of a topic allows, to a group whose quota is about as low. Checks that throttling loses and
 * duplicates nothing, and that every leader enforces the quota.
 */
import { Admin, Producer, PushConsumer } from '../../src/client/index.ts'
import { systemClock } from '../../src/lib/clock.ts'
import { silentLog } from '../../src/lib/log.ts'
import { retryUntilSuccess } from '../../src/tools/load/retry-until.ts'
import { Violation } from '../../testkit/checkers/violation.ts'
import type { Feature, FeatureDeps } from './feature.ts'
import { Sends } from './sends.ts'

const GROUP = 'throttled_consumers'
/** The lanes would send about 160 messages per second. */
const LANES = 8
const PER_SECOND = 20

export class Throttled implements Feature {
  readonly topic = 'throttled'
  readonly sends: Sends
  readonly #admin: Admin
  readonly #producer: Producer
  readonly #consumer: PushConsumer
  #startedMs = 0

  constructor(deps: FeatureDeps) {
    const options = { namesrv: deps.namesrv, log: silentLog }
    this.#admin = new Admin(options)
    this.#producer = new Producer({ ...options, group: 'clients' })
    this.#consumer = new PushConsumer({ ...options, group: GROUP, from: 'first' })
    const send = (id: string) => this.#producer.send({ topic: this.topic, body: id })
    this.sends = new Sends({ ...deps, idPrefix: 'q', lanes: LANES, send })
  }

  async start(): Promise<void> {
    await retryUntilSuccess(systemClock, async () => {
      await this.#admin.setQuota({ type: 'topic', name: this.topic, messagesPerSecond: PER_SECOND })
      await this.#admin.setQuota({ type: 'group', name: GROUP, messagesPerSecond: PER_SECOND })
    })
    this.#startedMs = systemClock.monotonicMs()
    await this.#producer.start()
    await this.#consumer.subscribe(this.topic).run(({ body }) => this.sends.markFinished(body.toString()))
  }

  /** Each new leader allows a burst of one second, and an election takes time too, so twice the quota is never reached. */
  check(): void {
    const seconds = (systemClock.monotonicMs() - this.#startedMs) / 1_000
    const stored = [...this.sends.all.values()].filter(({ isDurable }) => isDurable).length
    if (stored > 2 * PER_SECOND * (seconds + 1))
      throw new Violation(
        'quota',
        `${stored} sends succeeded in ${Math.round(seconds)} s with a quota of ${PER_SECOND}/s`,
      )
  }

  async close(): Promise<void> {
    this.#admin.close()
    await Promise.all([this.#producer.close(), this.#consumer.close()])
  }
}
