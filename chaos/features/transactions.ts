/**
 * Transactions that are committed, rolled back, or left to the broker's checks, some of which learn nothing yet. Verifies:
 * nothing is delivered before somebody said that it is committed; what is committed lies in its topic once, and what is
 * rolled back never; checks go on until each has its end.
 */
import {
  PushConsumer,
  TransactionProducer,
  type TransactionResult,
  type TransactionState,
} from '../../src/client/index.ts'
import { silentLog } from '../../src/lib/log.ts'
import type { Feature, FeatureDeps } from './feature.ts'
import { Sends } from './sends.ts'

const LANES = 3

export class Transactions implements Feature {
  readonly topic = 'payments'
  readonly sends: Sends
  readonly #deps: FeatureDeps
  readonly #producer: TransactionProducer
  readonly #consumer: PushConsumer
  /** What becomes of each, drawn before it is sent. */
  readonly #ends = new Map<string, 'commit' | 'rollback'>()
  /** Those of which somebody said, or is saying, that they are committed. */
  readonly #committed = new Set<string>()

  constructor(deps: FeatureDeps) {
    const { namesrv } = deps
    this.#deps = deps
    this.#producer = new TransactionProducer({
      namesrv,
      group: 'tellers',
      log: silentLog,
      check: ({ body }) => this.#answer(body.toString(), 'a check'),
    })
    this.#consumer = new PushConsumer({ namesrv, group: 'bookkeepers', from: 'first', log: silentLog })
    this.sends = new Sends({ ...deps, letter: 't', lanes: LANES, send: (id) => this.#send(id) })
  }

  async start(): Promise<void> {
    await this.#producer.start()
    await this.#consumer.subscribe(this.topic).run(({ body }) => this.#arrived(body.toString()))
  }

  async close(): Promise<void> {
    await Promise.all([this.#producer.close(), this.#consumer.close()])
  }

  isWanted(id: string): boolean {
    return this.#ends.get(id) === 'commit'
  }

  #send(id: string): Promise<TransactionResult> {
    this.#ends.set(id, this.#deps.random.next() < 0.6 ? 'commit' : 'rollback')
    return this.#producer.send({ topic: this.topic, body: id }, () => this.#answer(id, 'its producer'))
  }

  /** What is said of it now; often that nobody knows yet. */
  #answer(id: string, who: string): TransactionState {
    const { random, tell, broken } = this.#deps
    const end = this.#ends.get(id)
    if (end === undefined) broken(`a broker asks about ${id}, which nobody sent`)
    const state = end === undefined || random.next() < 0.4 ? 'unknown' : end
    tell(`${who} says of ${id}: ${state}`)
    if (state === 'commit') this.#committed.add(id)
    // What is rolled back is seen by nobody: that it was said is its end.
    if (state === 'rollback') this.sends.ended(id)
    return state
  }

  #arrived(id: string): void {
    const { tell, broken } = this.#deps
    tell(`${id} is delivered`)
    if (!this.#committed.has(id)) broken(`${id} is delivered, and nobody committed it`)
    this.sends.ended(id)
  }
}
