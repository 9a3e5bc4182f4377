/**
 * Transaction workload: sends half messages and ends them once, repeatedly or only through a transaction check. Checks
 * that half messages are invisible to consumers, committed messages are stored exactly once despite failovers and
 * duplicate END_TRANSACTION requests, rolled-back messages are never stored, and every transaction is resolved.
 */
import type { OutgoingMessage } from '../../../src/client/producer/outgoing-message.ts'
import type { PushConsumer } from '../../../src/client/consumer/push-consumer.ts'
import type { SendResult } from '../../../src/client/producer/send-request.ts'
import { TransactionProducer } from '../../../src/client/producer/transaction-producer.ts'
import { decodeOffsetMessageId } from '../../../src/message/message-id.ts'
import { RequestCode } from '../../../src/remoting/codes.ts'
import { bodyOf, idFor, idOf } from '../bodies.ts'
import { addressOf, type Machine } from '../machine.ts'
import { TransactionChecker } from '../../../testkit/checkers/transactions.ts'
import type { Feature, FeatureDeps, Verdict } from './feature.ts'
import { expectOnce } from './once.ts'
import { Sends } from './sends.ts'
import { Stage } from './stage.ts'

const TOPIC = 'payments'
const QUEUES = 2
const GROUP = 'tellers'
const BODY_BYTES = 100
/** MessageSysFlag's transaction types. */
const flags = { commit: 8, rollback: 12 } as const

export class Transactions implements Feature {
  readonly stage: Stage
  readonly #deps: FeatureDeps
  readonly #producer: TransactionProducer
  readonly #consumer: PushConsumer
  readonly #sends: Sends
  readonly #checker = new TransactionChecker()
  readonly #seen = new Set<string>()
  #count = 0
  #isOver = false

  constructor(deps: FeatureDeps) {
    this.#deps = deps
    const { cluster, host } = deps
    this.#sends = new Sends(cluster)
    this.#producer = new TransactionProducer({
      ...host.producing(GROUP),
      check: ({ body }) => this.#checker.resolve(idOf(body)),
    })
    this.#consumer = host.consumer('bookkeepers', TOPIC)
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
    void this.#consumer.run(({ body }) => {
      this.#deps.cluster.guard(() => this.#arrived(idOf(body)))
    })
  }

  end(): void {
    this.#isOver = true
  }

  waiting(): readonly string[] {
    const isOpen = (id: string): boolean => this.#checker.willCommit(id) && !this.#seen.has(id)
    return this.#sends.awaited.map(({ id }) => id).filter(isOpen)
  }

  async check(machine: Machine, { isSettled }: Verdict): Promise<void> {
    const isExpected = (id: string): boolean => this.#checker.willCommit(id)
    await expectOnce(this.#deps.host, machine, {
      topic: TOPIC,
      queues: QUEUES,
      sends: this.#sends,
      isSettled,
      isWanted: isExpected,
    })
  }

  async #produce(): Promise<void> {
    const { random } = this.#deps.host
    while (!this.#isOver) {
      const id = idFor('t', ++this.#count, BODY_BYTES)
      this.#checker.begin(id, random)
      const isTold = random.next() < 0.7
      const message: OutgoingMessage = { topic: TOPIC, body: bodyOf(id) }
      await this.#sends.send(id, async () => {
        const stored = await this.#producer.send(message, () => (isTold ? this.#checker.resolve(id) : 'unknown'))
        if (random.next() < 0.4) await this.#sayAgain(id, stored)
        return stored
      })
      await this.#deps.host.pause(random.next() * 300)
    }
  }

  /** Sends an extra END_TRANSACTION to a random node, whether or not the transaction has already ended. */
  async #sayAgain(id: string, { messageId, offsetMessageId, queueOffset }: SendResult): Promise<void> {
    const { cluster, host } = this.#deps
    const machine = cluster.machines[host.random.integer(0, cluster.machines.length - 1)]
    if (machine === undefined) return
    const header = {
      topic: TOPIC,
      producerGroup: GROUP,
      tranStateTableOffset: queueOffset,
      commitLogOffset: decodeOffsetMessageId(offsetMessageId).offset,
      commitOrRollback: flags[this.#checker.resolve(id)],
      fromTransactionCheck: false,
      msgId: messageId,
      transactionId: messageId,
    }
    await host.invoke(addressOf(machine), { code: RequestCode.END_TRANSACTION, header }).catch(() => undefined)
  }

  #arrived(id: string): void {
    this.#seen.add(id)
    this.#checker.checkDelivery(id)
  }
}
