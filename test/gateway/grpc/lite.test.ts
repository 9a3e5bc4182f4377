/** Lite consumers of a topic in several broker groups. */
import { expect, test } from 'vitest'
import { Admin } from '../../../src/client/admin/admin.ts'
import { defaultGroupConfig, defineGroup } from '../../../src/client/admin/consumer-groups/group-settings.ts'
import { fromMs } from '../../../src/gateway/grpc/protocol.ts'
import { present } from '../../../src/lib/assert.ts'
import { message } from '../../../testkit/grpc-client.ts'
import { opened } from '../../support/open.ts'
import { bodies, grpcCluster } from './harness.ts'

test('a simple consumer that names only the first queue is served by every group that is up', async () => {
  const servers = opened(await grpcCluster({ nodes: 1, brokers: 3 }))
  const topic = await servers.topic({ type: 'LITE' })
  const group = 'keyed'
  const attributes = new Map([
    ['+lite.bind.topic', topic],
    ['+lite.sub.wildcard', 'true'],
  ])
  const brokers = await new Admin(servers.connection).brokers()
  await defineGroup(servers.connection, brokers, { ...defaultGroupConfig(group), attributes })
  const client = servers.connect()
  const first = { messageQueue: { topic: { name: topic }, id: 0, broker: { name: 'broker-a' } }, batchSize: 2 }
  const keys = Array.from({ length: 12 }, (_, n) => `key-${n}`)
  for (const key of keys) {
    for (const body of [key, `next ${key}`]) await client.send(message(topic, body, { messageType: 5, liteTopic: key }))
  }

  const received = []
  for (let poll = 0; poll < keys.length; poll++) {
    const { messages } = await client.receive(topic, group, { ...first, longPollingTimeout: fromMs(0) })
    expect(messages.length).toBeLessThanOrEqual(2)
    received.push(...messages)
  }
  expect(bodies(received).sort()).toEqual(keys.sort())

  // A long poll is woken by the last group, although the one before it is down.
  const last = present(
    received.find(({ systemProperties }) => systemProperties.receiptHandle?.includes('broker-c')),
    'a key is in the last group',
  )
  servers.cluster.kill(present(servers.cluster.nodes[1], 'the second group'))
  const polling = client.receive(topic, group, first)
  await client.settle('AckMessage', group, last)
  expect(bodies((await polling).messages)).toEqual([`next ${last.body.toString()}`])
})
