/**
 * Sends sequences of messages by sharding key to two concurrent consumers, whose handlers fail once, several times or
 * always. Checks that first deliveries keep the order of their key, that retries respect their delay and limit, and
 * that only exhausted messages are dead-lettered.
 */
import type { MessageContext, ReceivedMessage } from '../../src/client/index.ts'
import { dlqTopic } from '../../src/message/topic-name.ts'
import { DueTimeChecker } from '../checkers/due-times.ts'
import { KeyOrderChecker } from '../checkers/key-order.ts'
import { Violation } from '../checkers/violation.ts'
import { bodyOf } from './bodies.ts'
import { FIRST_LEVEL } from './delayed.ts'
import type { Workload } from './workload.ts'

const topic = 'retries'
const group = 'retry_consumers'
const maxReconsumeTimes = 2
/** Each message fails a number of times drawn from this list. */
const FAILURES = [0, 0, 0, 1, maxReconsumeTimes, Infinity] as const
/** How often the dead letter consumer looks for its topic, which the first dead letter creates. */
const rebalanceIntervalMs = 500

export const retries: Workload = {
  topics: [topic],
  idPrefix: 'rt',
  senders: 3,
  async start(run) {
    const { driver, sends } = run
    const failures = new Map<string, number>()
    /** Keyed by message id and retry number. */
    const dueTimes = new DueTimeChecker()
    const order = new KeyOrderChecker()

    function checkDelivery(id: string, reconsumeTimes: number): void {
      const retry = `${id} retry ${reconsumeTimes}`
      if (reconsumeTimes > maxReconsumeTimes) throw new Violation('retry', `${id} was retried ${reconsumeTimes} times`)
      if (reconsumeTimes > 0) dueTimes.checkDelivery(retry, run.judgedNowMs(id))
      run.checkOrder(order, id)
    }

    function handle(id: string, { reconsumeTimes }: ReceivedMessage, context: MessageContext): void {
      // A delivery counts for ordering even if the handler fails.
      order.consumed(id)
      driver.guard(() => checkDelivery(id, reconsumeTimes))
      // The broker cannot take back a message that retention has deleted.
      if (reconsumeTimes >= (failures.get(id) ?? 0) || sends.isExpired(id)) return run.finish(id)
      // The copy for the retry is acknowledged like a send, so a failover may lose it.
      run.finishIfLost(id)
      dueTimes.schedule(`${id} retry ${reconsumeTimes + 1}`, driver.nowMs() + FIRST_LEVEL.delayMs)
      context.delayLevel = FIRST_LEVEL.delayLevel
      throw new Error('injected handler failure')
    }

    const producer = await run.producer('narrators')
    for (let consumer = 0; consumer < 2; consumer++) await run.consume({ topic, group, maxReconsumeTimes }, handle)
    await run.consume({ topic: dlqTopic(group), group: 'dead_letter_readers', rebalanceIntervalMs }, (id) => {
      run.finish(id)
      driver.guard(() => {
        if (failures.get(id) !== Infinity) throw new Violation('retry', `${id} was dead-lettered with retries left`)
      })
    })
    return {
      send(id, sender) {
        const shardingKey = `key ${sender}`
        order.sent(shardingKey, id)
        failures.set(id, FAILURES[driver.random.integer(0, FAILURES.length - 1)] ?? 0)
        return producer.send({ topic, body: bodyOf(id), shardingKey })
      },
    }
  },
}
