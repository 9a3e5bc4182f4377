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
import type { Feature, FeatureDeps, AuditContext } from './feature.ts'
import { expectStoredOnce } from './stored-once.ts'
import { SendHistory } from './send-history.ts'
import { WorkloadFixture } from './workload-fixture.ts'

const TOPIC = 'payments'
const QUEUES = 2
const GROUP = 'tellers'
const BODY_BYTES = 100
/** MessageSysFlag's transaction types. */
const flags = { commit: 8, rollback: 12 } as const

export class TransactionWorkload implements Feature {
  readonly fixture: WorkloadFixture
  readonly #deps: FeatureDeps
  readonly #producer: TransactionProducer
  readonly #consumer: PushConsumer
  readonly #sends: SendHistory
  readonly #checker = new TransactionChecker()
  readonly #seen = new Set<string>()
  #count = 0
  #isStopped = false

  constructor(deps: FeatureDeps) {
    this.#deps = deps
    const { cluster, host } = deps
    this.#sends = new SendHistory(cluster)
    this.#producer = new TransactionProducer({
      ...host.producerOptions(GROUP),
      check: ({ body }) => this.#checker.resolve(idOf(body)),
    })
    this.#consumer = host.consumer('bookkeepers', TOPIC)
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
    void this.#consumer.run(({ body }) => {
      this.#deps.cluster.guard(() => this.#onMessage(idOf(body)))
    })
  }

  stop(): void {
    this.#isStopped = true
  }

  undelivered(): readonly string[] {
    const isPending = (id: string): boolean => this.#checker.willCommit(id) && !this.#seen.has(id)
    return this.#sends.expected.map(({ id }) => id).filter(isPending)
  }

  async check(machine: Machine, { isSettled }: AuditContext): Promise<void> {
    const isExpected = (id: string): boolean => this.#checker.willCommit(id)
    await expectStoredOnce(this.#deps.host, machine, {
      topic: TOPIC,
      queues: QUEUES,
      sends: this.#sends,
      isSettled,
      isExpected,
    })
  }

  async #produce(): Promise<void> {
    const { random } = this.#deps.host
    while (!this.#isStopped) {
      const id = idFor('t', ++this.#count, BODY_BYTES)
      this.#checker.begin(id, random)
      const isResolved = random.next() < 0.7
      const message: OutgoingMessage = { topic: TOPIC, body: bodyOf(id) }
      await this.#sends.send(id, async () => {
        const stored = await this.#producer.send(message, () => (isResolved ? this.#checker.resolve(id) : 'unknown'))
        if (random.next() < 0.4) await this.#resendEndTransaction(id, stored)
        return stored
      })
      await this.#deps.host.sleep(random.next() * 300)
    }
  }

  /** Sends an extra END_TRANSACTION to a random node, whether or not the transaction has already ended. */
  async #resendEndTransaction(id: string, { messageId, offsetMessageId, queueOffset }: SendResult): Promise<void> {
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

  #onMessage(id: string): void {
    this.#seen.add(id)
    this.#checker.checkDelivery(id)
  }
}
