import { inspect } from 'node:util'
import { expect, test } from 'vitest'
import { PullConsumer } from '../../../src/client/index.ts'
import { decodeProperties } from '../../../src/message/properties.ts'
import { opened } from '../../support/open.ts'
import { clusterWithTopic, producerOf } from '../../support/sending.ts'

test('logging a message shows its metadata but not its body', async () => {
  const fake = await clusterWithTopic()
  fake.put('T', 2, 'a secret', 'KEYS\u0001order-7\u0002')
  const consumer = opened(new PullConsumer({ namesrv: fake.namesrv, group: 'G', from: 'first' }).subscribe('T'))
  const [message] = await consumer.poll()
  expect(inspect(message)).toMatch(
    /^\{\s+topic: 'T',[^]*keys: \[ 'order-7' \],\s+brokerName: 'broker-a',\s+queueId: 2,/,
  )
  expect(JSON.parse(JSON.stringify({ message }))).toMatchObject({
    message: { topic: 'T', queueId: 2, storedBodyBytes: 8 },
  })
})

test('forwarding with userProperties drops system properties', async () => {
  const fake = await clusterWithTopic()
  const input = 'TAGS\u0001A\u0002KEYS\u0001k1 k2\u0002__SHARDINGKEY\u0001s\u0002colour\u0001red\u0002'
  // Properties of a committed transaction; forwarding them would create an undeliverable half message.
  const transactional =
    'UNIQ_KEY\u0001U1\u0002TRAN_MSG\u0001true\u0002PGROUP\u0001P\u0002__transactionId__\u0001U1\u0002'
  fake.put('T', 0, 'hello', `${transactional}DELAY\u000118\u0002CLUSTER\u0001C\u0002${input}`, { flag: 7 })
  fake.createTopic('Next')
  const consumer = opened(new PullConsumer({ namesrv: fake.namesrv, group: 'G', from: 'first' }).subscribe('T'))
  const producer = await producerOf(fake)
  for (const { body, flag, tag, keys, shardingKey, userProperties: properties } of await consumer.poll()) {
    await producer.send({ topic: 'Next', body, flag, tag, keys, shardingKey, properties })
  }
  const [next] = fake.drafts('Next')
  const { UNIQ_KEY, ...others } = Object.fromEntries(decodeProperties(next?.properties ?? Buffer.alloc(0)))
  expect(UNIQ_KEY).not.toBe('U1')
  expect(others).toEqual({ TAGS: 'A', KEYS: 'k1 k2', __SHARDINGKEY: 's', colour: 'red' })
  expect(next).toMatchObject({ body: Buffer.from('hello'), flag: 7 })
})
