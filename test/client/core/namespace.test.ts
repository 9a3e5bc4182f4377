import { describe, expect, test } from 'vitest'
import { PopConsumer, Producer, PullConsumer, PushConsumer, TransactionProducer } from '../../../src/client/index.ts'
import { Namespace } from '../../../src/client/core/namespace.ts'
import { opened } from '../../support/open.ts'
import { until } from '../../support/until.ts'
import { startCluster } from '../../support/cluster.ts'

/** Expected values follow RocketMQ's NamespaceUtil. */
test.each([
  ['Orders', 'shop%Orders'],
  ['%RETRY%billing', '%RETRY%shop%billing'],
  ['%DLQ%billing', '%DLQ%shop%billing'],
  ['RMQ_SYS_TRACE_TOPIC', 'RMQ_SYS_TRACE_TOPIC'],
  ['CID_RMQ_SYS_TRANS', 'CID_RMQ_SYS_TRANS'],
])('wraps %s as %s and unwraps it again', (name, wrapped) => {
  const shop = new Namespace('shop')
  expect([shop.wrap(name), shop.wrap(wrapped), shop.unwrap(wrapped)]).toEqual([wrapped, wrapped, name])
})

test('leaves names from other namespaces unchanged', () => {
  expect(new Namespace('shop').unwrap('%RETRY%yard%billing')).toBe('%RETRY%yard%billing')
  expect(new Namespace(undefined).wrap('Orders')).toBe('Orders')
  expect(() => new Namespace('a%b')).toThrowError(expect.objectContaining({ code: 'CLIENT_OPTION' }))
})

describe('namespaced clients', () => {
  test('see only their namespace’s messages, under unprefixed names', async () => {
    const { namesrv } = opened(await startCluster({ nodes: 1 }))
    const namespaced = { namesrv, namespace: 'shop', group: 'G' }
    const inside = opened(new Producer(namespaced))
    const outside = opened(new Producer({ namesrv }))
    for (const producer of [inside, outside]) await producer.start()
    await outside.send({ topic: 'T', body: 'from outside' })
    const { queue } = await inside.send({ topic: 'T', body: 'a', shardingKey: 'k' })
    expect([queue.topic, (await inside.queues('T')).map(({ topic }) => topic)]).toEqual(['T', Array(4).fill('T')])
    await inside.sendBatch([{ topic: 'T', body: 'b', queue }])

    const seen: string[][] = []
    const push = opened(new PushConsumer({ ...namespaced, from: 'first' })).subscribe('T')
    await push.run((message, context) => {
      seen.push([message.topic, message.storedTopic, context.group, message.body.toString()])
      context.delayLevel = 1
      if (seen.length === 1) throw new Error('again')
    })
    await until('two messages and one redelivery', () => seen.length === 3, 50_000)
    expect(push.assigned.map(({ topic }) => topic).toSorted()).toEqual(['%RETRY%G', 'T', 'T', 'T', 'T'])
    expect(seen.map(([topic, , group]) => `${topic} ${group}`)).toEqual(['T G', 'T G', 'T G'])
    expect(seen.map(([, stored]) => stored)).toEqual(['shop%T', 'shop%T', '%RETRY%shop%G'])

    const pull = opened(new PullConsumer({ ...namespaced, group: 'P', from: 'first' }))
    const polled = await pull.assign([queue]).poll()
    expect(polled.map(({ topic, body }) => [topic, body.toString()])).toContainEqual(['T', 'a'])
    await pull.commit()
    expect([await pull.committed(queue), pull.position(queue)]).toEqual([2, 2])
    expect(await pull.seek(queue, 1)).toBe(1)
    const [last] = await pull.poll()
    expect(last?.body.toString()).toBe('b')
    // A message can be passed as a queue.
    if (last !== undefined) expect(await pull.seek(last, last.queueOffset)).toBe(1)
    expect((await pull.poll()).map(({ body }) => body.toString())).toEqual(['b'])

    for await (const message of opened(new PopConsumer({ ...namespaced, group: 'Q', from: 'first' }).subscribe('T'))) {
      expect([message.topic, message.storedTopic]).toEqual(['T', 'shop%T'])
      break
    }
  })

  test('support replies, recalls and transactions', async () => {
    const { namesrv } = opened(await startCluster({ nodes: 1 }))
    const namespaced = { namesrv, namespace: 'shop', group: 'G' }
    const producer = opened(new Producer(namespaced))
    await producer.start()
    const { recallHandle = '' } = await producer.send({ topic: 'T', body: 'never', delayMs: 2_000 })
    await producer.recall({ topic: 'T', recallHandle })
    const checked: string[] = []
    const transactions = opened(
      new TransactionProducer({
        ...namespaced,
        group: 'TG',
        check: ({ topic }) => {
          checked.push(topic)
          return 'commit'
        },
      }),
    )
    await transactions.start()
    await transactions.send({ topic: 'T', body: 'committed' }, async () => 'commit')
    await transactions.send({ topic: 'T', body: 'rolled back' }, () => 'rollback')
    const bodies: string[] = []
    await opened(new PushConsumer({ ...namespaced, from: 'first' }).subscribe('T')).run(async (message) => {
      bodies.push(message.body.toString())
      if (bodies.at(-1) === 'ask') await producer.reply(message, { body: 'answer' })
    })
    const { body } = await producer.request({ topic: 'T', body: 'ask' }, { timeoutMs: 30_000 })
    expect(body.toString()).toBe('answer')
    await until('both messages', () => bodies.length === 2)
    expect([bodies.toSorted(), checked]).toEqual([['ask', 'committed'], []])
  })
})
