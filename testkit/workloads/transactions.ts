/**
 * Sends half messages and ends them once, repeatedly or only through a transaction check. Checks that nothing is
 * delivered before its commit, that a rolled-back message is never stored, and that every transaction is resolved.
 */
import { type SendResult, TransactionProducer, type TransactionState } from '../../src/client/index.ts'
import { decodeOffsetMessageId } from '../../src/message/message-id.ts'
import { RequestCode } from '../../src/remoting/codes.ts'
import { TransactionChecker } from '../checkers/transactions.ts'
import { bodyOf } from './bodies.ts'
import type { Workload } from './workload.ts'

const topic = 'payments'
const group = 'tellers'
/** Far below `transactionCheckMax`, after which the broker discards a transaction. */
const MAX_UNKNOWN_ANSWERS = 3

/** MessageSysFlag's transaction types. */
const flags = { commit: 8, rollback: 12 } as const

export const transactions: Workload = {
  topics: [topic],
  idPrefix: 't',
  senders: 3,
  async start(run) {
    const { driver } = run
    const checker = new TransactionChecker()
    const unknownAnswers = new Map<string, number>()

    /** Often answers `unknown`, so that the broker has to check again. */
    function answer(id: string | undefined, asker: string): TransactionState {
      let state: TransactionState = 'unknown'
      if (id === undefined) return state
      driver.guard(() => {
        const outcome = checker.outcomeOf(id)
        const earlier = unknownAnswers.get(id) ?? 0
        if (earlier < MAX_UNKNOWN_ANSWERS && driver.random.next() < 0.4) {
          unknownAnswers.set(id, earlier + 1)
          return
        }
        state = checker.resolve(id)
        if (outcome === 'rollback') run.finish(id)
      })
      driver.note(`${asker} gets the answer ${state} for ${id}`)
      return state
    }

    /** Sends an extra END_TRANSACTION to a random node, whether or not the transaction has already ended. */
    async function endAgain(id: string, { messageId, offsetMessageId, queueOffset }: SendResult): Promise<void> {
      const outcome = checker.resolve(id)
      if (outcome === 'rollback') run.finish(id)
      const header = {
        topic,
        producerGroup: group,
        tranStateTableOffset: queueOffset,
        commitLogOffset: decodeOffsetMessageId(offsetMessageId).offset,
        commitOrRollback: flags[outcome],
        fromTransactionCheck: false,
        msgId: messageId,
        transactionId: messageId,
      }
      await driver.invoke(driver.nodeAddress(), { code: RequestCode.END_TRANSACTION, header }).catch(() => undefined)
    }

    const producer = run.own(
      new TransactionProducer({
        ...driver.producerOptions(),
        group,
        check: ({ body }) => answer(run.idOf(body), 'a check'),
      }),
    )
    await producer.start()
    await run.consume({ topic, group: 'bookkeepers' }, (id) => {
      run.finish(id)
      driver.guard(() => checker.checkDelivery(id))
    })
    return {
      async send(id) {
        checker.begin(id, driver.random)
        const stored = await producer.send({ topic, body: bodyOf(id) }, () => answer(id, 'the producer'))
        if (driver.random.next() < 0.4) await endAgain(id, stored)
        return stored
      },
      isExpected: (id) => checker.willCommit(id),
    }
  },
}
