/** Where a receive waits: in every broker group, and for the memory of its response. */
import { expect, onTestFinished, test, vi } from 'vitest'
import { Pops } from '../../../src/broker/messaging/pop/pops.ts'
import { Admin } from '../../../src/client/admin/admin.ts'
import { defaultGroupConfig, defineGroup } from '../../../src/client/admin/consumer-groups/group-settings.ts'
import { StreamCall } from '../../../src/gateway/grpc/transport.ts'
import { present } from '../../../src/lib/assert.ts'
import { message } from '../../../testkit/grpc-client.ts'
import { opened } from '../../support/open.ts'
import { until } from '../../support/until.ts'
import { bodies, grpcCluster } from './harness.ts'

const inFirstGroup = (name: string) => ({ messageQueue: { topic: { name }, id: 0, broker: { name: 'broker-a' } } })

test('a waiting receive gets the messages of any group, and takes only those that it returns', async () => {
  const servers = opened(await grpcCluster({ nodes: 1, brokers: 3 }))
  const topics = { plain: await servers.topic(), fifo: await servers.topic({ type: 'FIFO' }) }
  const brokers = await new Admin(servers.connection).brokers()
  await defineGroup(servers.connection, brokers, { ...defaultGroupConfig('fifo'), consumeMessageOrderly: true })
  const client = servers.connect()
  const served = new Set<string | undefined>()
  for (const [group, topic] of Object.entries(topics)) {
    const request = { ...inFirstGroup(topic), batchSize: 1, filterExpression: { type: 1, expression: 'wanted' } }
    const send = (body: string, tag: string) =>
      client.send(message(topic, body, { tag, ...(group === 'fifo' && { messageType: 2, messageGroup: body }) }))
    const receive = async (): Promise<string[]> => {
      const { messages } = await client.receive(topic, group, request)
      for (const one of messages) {
        expect(one.systemProperties.deliveryAttempt).toBe(1)
        served.add(/broker-\w/.exec(one.systemProperties.receiptHandle ?? '')?.[0])
        await client.settle('AckMessage', group, one)
      }
      return bodies(messages)
    }
    for (let n = 0; n < 8; n++) {
      const receiving = receive()
      await send(`other-${n}`, 'other')
      await send(`key-${n}`, 'wanted')
      expect(await receiving).toEqual([`key-${n}`])
    }
    const burst = Array.from({ length: 9 }, (_, n) => `burst-${n}`)
    const receiving = Promise.all(burst.map(receive))
    await Promise.all(burst.map((body) => send(body, 'wanted')))
    expect((await receiving).flat().sort()).toEqual(burst)
  }
  expect(served.size).toBe(3)
})

test('a message wakes one of the receives that wait', async () => {
  onTestFinished(() => void vi.restoreAllMocks())
  const servers = opened(await grpcCluster({ nodes: 1, brokers: 2 }))
  const topic = await servers.topic()
  const client = servers.connect()
  const pop = vi.spyOn(Pops.prototype, 'pop')
  let received = 0
  for (let n = 0; n < 50; n++) {
    void client.receive(topic, 'g', inFirstGroup(topic)).then(({ messages }) => {
      received += messages.length
    })
  }
  for (let n = 1; n <= 10; n++) {
    await client.send(message(topic, 'm'))
    await until('the message arrives', () => received === n)
  }
  expect(pop.mock.calls.length).toBeLessThan(150)
})

test('a receive takes no messages until the responses before it have left room for them', async () => {
  onTestFinished(() => void vi.restoreAllMocks())
  const servers = opened(await grpcCluster({ nodes: 1, properties: { grpcMaxBufferBytes: String(4 << 20) } }))
  const topic = await servers.topic()
  const client = servers.connect()
  const count = 12
  for (let n = 0; n < count; n++) await client.send(message(topic, `${n}`.padEnd(700_000)))

  // The responses stay in the gateway, as for a client that does not read.
  const unsent: (() => void)[] = []
  const onSent = vi
    .spyOn(StreamCall.prototype, 'onSent')
    .mockImplementation((listener) => void unsent.push(() => listener(true)))
  const take = (overrides = {}) => client.receive(topic, 'g', { batchSize: 1, ...overrides })
  expect((await take()).messages).toHaveLength(1)
  expect(await take({ longPollingTimeout: {} })).toMatchObject({ code: 'MESSAGE_NOT_FOUND' })

  onSent.mockRestore()
  const waiting = Promise.all(Array.from({ length: count - 1 }, () => take()))
  present(unsent[0], 'a response is unsent')()
  const attempts = (await waiting).map(({ messages }) => messages[0]?.systemProperties.deliveryAttempt)
  expect(attempts).toEqual(Array.from({ length: count - 1 }, () => 1))
})
