import assert from 'node:assert/strict'
import { Producer, PushConsumer } from '../../../src/client/index.ts'
import type { Received, Sent } from '../support/driver.ts'
import { type Scenario, until } from '../support/scenario.ts'
import { createTopic } from '../support/topics.ts'

const COUNT = 6
const distinct = (lines: readonly string[]): string[] => [...new Set(lines)].sort()
const lineOf = ({ queueOffset, body, msgId }: Received): string => `${queueOffset} ${body} ${msgId}`

export const batchQueues: readonly Scenario[] = [
  {
    name: 'a BatchCQ topic acknowledges a batch as one message and delivers its messages one by one',
    async run(context) {
      const topic = context.name('batched')
      await createTopic(context, topic, '+queue.type=BatchCQ')
      const driver = await context.driver({ release: 'client-5.5' })
      await driver.call('producer', { id: 'p', group: context.name('p-batched'), timeoutMs: 30_000 })
      const batch = { id: 'p', topic, body: 'b', count: COUNT, tags: 'even,odd', keys: 'k' }
      const { msgId, offsetMsgId, broker, queueId, queueOffset } = await driver.call<Sent>('batch', batch)
      assert.deepEqual([msgId.includes(','), offsetMsgId.includes(','), queueOffset], [false, false, 0])

      const expected = Array.from({ length: COUNT }, (_, n) => `${n} b-${n} ${n % 2 === 0 ? 'even' : 'odd'}`)
      const received = (id: string): string[] =>
        distinct(driver.received(id).map((message) => `${message.queueOffset} ${message.body} ${message.tags}`))
      await driver.call('push', { id: 'all', group: context.name('c-batched'), topic })
      await until(
        'all messages',
        () => received('all').length >= COUNT,
        () => received('all'),
      )
      assert.deepEqual(received('all'), expected)
      assert.equal(await driver.call('offset', { id: 'p', of: 'max', topic, broker, queueId }), COUNT)
      const whole = await driver.call<Received>('view', { id: 'p', topic, msgId })
      assert.deepEqual([whole.msgId, whole.queueOffset, whole.properties['INNER_NUM']], [msgId, 0, String(COUNT)])

      const own: string[] = []
      const consumer = new PushConsumer({
        namesrv: context.target.namesrv,
        group: context.name('own-batched'),
        from: 'first',
      })
      try {
        await consumer
          .subscribe(topic)
          .run((message) => own.push(`${message.queueOffset} ${message.body.toString()} ${message.tag}`))
        await until(
          'all messages in the RaftMQ client',
          () => distinct(own).length >= COUNT,
          () => own,
        )
      } finally {
        await consumer.close()
      }
      assert.deepEqual(distinct(own), expected)

      // A stock broker filters and indexes a batch by its own properties, and not by those of its messages.
      await driver.call('push', { id: 'odd', group: context.name('odd-batched'), topic, tags: 'odd' })
      const byKey = await driver.call<Received[]>('query', { id: 'p', topic, key: 'k-3' }).catch(() => [])
      context.note(`a query by the key of one message finds ${byKey.length}`)
      if (context.target.name === 'stock') return
      assert.deepEqual(
        byKey.map(({ body }) => body),
        ['b-3'],
      )
      await until(
        'the odd messages',
        () => received('odd').length >= COUNT / 2,
        () => received('odd'),
      )
      assert.deepEqual(
        received('odd'),
        expected.filter((line) => line.endsWith('odd')),
      )
    },
  },
  {
    name: 'stock clients consume, filter and look up single messages of a batch from the Node.js producer',
    async run(context) {
      const topic = context.name('packed')
      await createTopic(context, topic)
      const producer = new Producer({ namesrv: context.target.namesrv, sendTimeoutMs: 60_000 })
      await producer.start()
      const batch = Array.from({ length: COUNT }, (_, n) => ({
        topic,
        body: `b-${n}`,
        tag: n % 2 === 0 ? 'even' : 'odd',
        keys: [`k-${n}`],
      }))
      const sending = producer.sendBatch(batch)
      await Promise.allSettled([sending])
      await producer.close()
      const sent = await sending
      const expected = sent.map(({ queueOffset, messageId }, n) => `${queueOffset} b-${n} ${messageId}`)
      const driver = await context.driver({ release: 'client-5.5' })
      for (const [id, tags, lines] of [
        ['all', '*', expected],
        ['odd', 'odd', expected.filter((_, n) => n % 2 === 1)],
      ] as const) {
        await driver.call('push', { id, group: context.name(`${id}-packed`), topic, tags })
        const received = (): string[] => distinct(driver.received(id).map(lineOf))
        await until(`${id} messages`, () => received().length >= lines.length, received)
        assert.deepEqual(received(), lines)
      }
      await driver.call('producer', { id: 'p', group: context.name('p-packed'), timeoutMs: 30_000 })
      const byId = await driver.call<Received>('view', { id: 'p', topic, msgId: sent[4]?.offsetMessageId ?? '' })
      const byKey = await driver.call<Received[]>('query', { id: 'p', topic, key: 'k-3' })
      assert.deepEqual([byId, ...byKey].map(lineOf), [expected[4], expected[3]])
    },
  },
]
