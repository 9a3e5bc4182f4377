/**
 * Sends sequences of messages by sharding key to two members of one group that subscribe to different tags, so that
 * they keep passing the queues to each other. Checks that each message reaches the member that wants it, in the order
 * of its key.
 */
import { KeyOrderChecker } from '../checkers/key-order.ts'
import { Violation } from '../checkers/violation.ts'
import { bodyOf } from './bodies.ts'
import type { Workload } from './workload.ts'

const topic = 'tagged'
const group = 'tag_consumers'
const TAGS = ['paid', 'refunded'] as const
/** The share of messages whose tag differs from that of their sender's last one. */
const CHANGE_RATE = 0.2

export const subscriptions: Workload = {
  topics: [topic],
  idPrefix: 'tg',
  senders: 2,
  pauseFactor: 3,
  async start(run) {
    const { driver } = run
    const order = new KeyOrderChecker()
    const producer = await run.producer('taggers')
    for (const filter of TAGS) {
      await run.consume({ topic, group, filter }, (id, { tag }) => {
        driver.guard(() => {
          if (tag !== filter) {
            throw new Violation('phantom', `${id} has the tag ${tag}, but reached a member with ${filter}`)
          }
        })
        order.consumed(id)
        run.checkOrder(order, id)
        run.finish(id)
      })
    }
    const changes = [0, 1]
    return {
      send(id, sender) {
        const shardingKey = `key ${sender}`
        if (driver.random.next() < CHANGE_RATE) changes[sender] = (changes[sender] ?? 0) + 1
        order.sent(shardingKey, id)
        return producer.send({ topic, body: bodyOf(id), shardingKey, tag: TAGS[(changes[sender] ?? 0) % TAGS.length] })
      },
    }
  },
}
