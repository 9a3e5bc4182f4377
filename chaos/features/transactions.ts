/**
 * Sends transactions that are committed, rolled back or resolved by check-back. Checks that nothing is delivered before
 * its commit, that a committed message is stored exactly once and a rolled back one never, and that every transaction
 * is resolved.
 */
import {
  PushConsumer,
  TransactionProducer,
  type TransactionResult,
  type TransactionState,
} from '../../src/client/index.ts'
import { silentLog } from '../../src/lib/log.ts'
import { TransactionChecker } from '../../testkit/checkers/transactions.ts'
import type { Feature, FeatureDeps } from './feature.ts'
import { Sends } from './sends.ts'

const LANES = 3

export class Transactions implements Feature {
  readonly topic = 'payments'
  readonly sends: Sends
  readonly #deps: FeatureDeps
  readonly #producer: TransactionProducer
  readonly #consumer: PushConsumer
  readonly #checker = new TransactionChecker()

  constructor(deps: FeatureDeps) {
    const { namesrv } = deps
    this.#deps = deps
    this.#producer = new TransactionProducer({
      namesrv,
      group: 'tellers',
      log: silentLog,
      check: ({ body }) => this.#resolve(body.toString(), 'a check'),
    })
    this.#consumer = new PushConsumer({ namesrv, group: 'bookkeepers', from: 'first', log: silentLog })
    this.sends = new Sends({ ...deps, idPrefix: 't', lanes: LANES, send: (id) => this.#send(id) })
  }

  async start(): Promise<void> {
    await this.#producer.start()
    await this.#consumer.subscribe(this.topic).run(({ body }) => this.#onDelivery(body.toString()))
  }

  async close(): Promise<void> {
    await Promise.all([this.#producer.close(), this.#consumer.close()])
  }

  isExpected(id: string): boolean {
    return this.#checker.willCommit(id)
  }

  #send(id: string): Promise<TransactionResult> {
    this.#checker.begin(id, this.#deps.random)
    return this.#producer.send({ topic: this.topic, body: id }, () => this.#resolve(id, 'its producer'))
  }

  /** Often answers `unknown`, so that the broker has to check again. */
  #resolve(id: string, source: string): TransactionState {
    const { random, note, guard } = this.#deps
    let state: TransactionState = 'unknown'
    guard(() => {
      const outcome = this.#checker.outcomeOf(id)
      if (random.next() < 0.4) return
      state = this.#checker.resolve(id)
      // No consumer will see a rolled-back message, so it is finished now.
      if (outcome === 'rollback') this.sends.markFinished(id)
    })
    note(`${source} reported ${state} for ${id}`)
    return state
  }

  #onDelivery(id: string): void {
    const { note, guard } = this.#deps
    note(`${id} was delivered`)
    guard(() => this.#checker.checkDelivery(id))
    this.sends.markFinished(id)
  }
}
