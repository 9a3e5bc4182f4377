/**
 * Sends messages that a script filter accepts, rejects or fails on, while the filter is replaced. Checks that rejected
 * messages are never delivered and that all others are.
 */
import { AdminConnection, Producer, PushConsumer, ScriptFilters } from '../../src/client/index.ts'
import { systemClock } from '../../src/lib/clock.ts'
import { silentLog } from '../../src/lib/log.ts'
import { retryUntilSuccess } from '../../src/tools/load/retry-until.ts'
import { Violation } from '../../testkit/checkers/violation.ts'
import type { Feature, FeatureDeps } from './feature.ts'
import { Sends } from './sends.ts'

const GROUP = 'filtered_consumers'
const TAGS = ['reject', 'reject', 'accept', 'accept', 'throw'] as const
const SOURCE = `(message) => {
  if (message.tag === 'throw') throw new Error('simulated filter failure')
  return message.tag === 'accept'
}`

export class FilteredMessages implements Feature {
  readonly topic = 'filtered'
  readonly sends: Sends
  readonly #deps: FeatureDeps
  readonly #connection: AdminConnection
  readonly #producer: Producer
  readonly #consumer: PushConsumer

  constructor(deps: FeatureDeps) {
    const options = { namesrv: deps.namesrv, log: silentLog }
    this.#deps = deps
    this.#connection = new AdminConnection(options)
    this.#producer = new Producer({ ...options, group: 'clients' })
    this.#consumer = new PushConsumer({ ...options, group: GROUP, from: 'first' })
    this.sends = new Sends({ ...deps, idPrefix: 'f', lanes: 1, send: (id) => this.#send(id) })
  }

  async start(): Promise<void> {
    await retryUntilSuccess(systemClock, () => this.#setFilter('start'))
    await this.#producer.start()
    await this.#consumer.subscribe(this.topic).run(({ body, tag }) => {
      const id = body.toString()
      this.#deps.note(`${id} was delivered`)
      this.#deps.guard(() => {
        if (tag === 'reject') throw new Violation('phantom', `${id} was delivered although the filter rejects it`)
      })
      this.sends.markFinished(id)
    })
  }

  async close(): Promise<void> {
    this.#connection.close()
    await Promise.all([this.#producer.close(), this.#consumer.close()])
  }

  #setFilter(version: string): Promise<unknown> {
    return new ScriptFilters(this.#connection).set(GROUP, `${SOURCE} // ${version}`)
  }

  async #send(id: string): Promise<void> {
    const { random } = this.#deps
    if (random.next() < 0.02) this.#setFilter(id).catch(() => undefined)
    const tag = TAGS[random.integer(0, TAGS.length - 1)]
    await this.#producer.send({ topic: this.topic, body: id, tag })
    if (tag === 'reject') this.sends.markFinished(id)
  }
}
