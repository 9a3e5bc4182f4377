/**
 * Sends sequences of messages by sharding key to two ordered consumers, whose handlers sometimes fail. Checks that each
 * key is handled in order and by one handler at a time.
 */
import type { MessageContext, ReceivedMessage } from '../../src/client/index.ts'
import { KeyOrderChecker } from '../checkers/key-order.ts'
import { bodyOf } from './bodies.ts'
import type { Workload } from './workload.ts'

const topic = 'ordered'
/** A consumer notices within this time that its lock is gone. */
const LOCK_RENEWAL_MS = 20_000
const RETRY_PAUSE_MS = 50
const LONGEST_HANDLER_MS = 10

export const ordered: Workload = {
  topics: [topic],
  idPrefix: 's',
  senders: 6,
  // If a consumer fails to release a queue lock, the next one waits for the lease of 60 s and for its own next attempt.
  stallMs: 80_000,
  async start(run) {
    const { driver } = run
    const { exemptions, random } = driver
    const order = new KeyOrderChecker()

    async function handle(id: string, _message: ReceivedMessage, context: MessageContext): Promise<void> {
      run.checkOrder(order, id)
      const nowMs = driver.nowMs()
      const isMoving = nowMs - (exemptions.promotedMs ?? -Infinity) < LOCK_RENEWAL_MS
      // A consumer relies on a lost queue lock until its next renewal.
      const sinceRenewal = { fromMs: nowMs - LOCK_RENEWAL_MS, untilMs: nowMs }
      if (!isMoving) {
        run.guardUnlessUndone(sinceRenewal, () => order.handlerStarted(id))
      }
      await driver.sleep(random.next() * LONGEST_HANDLER_MS)
      order.handlerEnded(id)
      if (random.next() < 0.1) {
        driver.note(`the handler of ${id} fails`)
        context.retryPauseMs = RETRY_PAUSE_MS
        throw new Error('injected handler failure')
      }
      order.consumed(id)
      run.finish(id)
    }

    const producer = await run.producer('ordered_producers')
    for (let consumer = 0; consumer < 2; consumer++) {
      await run.consume({ topic, group: 'ordered_consumers', ordered: true }, handle)
    }
    return {
      send(id, sender) {
        const shardingKey = `key ${sender}`
        order.sent(shardingKey, id)
        return producer.send({ topic, body: bodyOf(id), shardingKey })
      },
    }
  },
}
