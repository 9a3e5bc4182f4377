import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import {
  Admin,
  AdminConnection,
  brokerLags,
  GroupOffsets,
  PopConsumer,
  Producer,
  PullConsumer,
  PushConsumer,
} from '../../../src/client/index.ts'
import { updateOffset } from '../../../src/client/core/broker-client.ts'
import { leaderAddress } from '../../../src/client/admin/base/connection.ts'
import { RequestCode } from '../../../src/remoting/codes.ts'
import type { Cluster } from '../../../src/index.ts'
import { present } from '../../../src/lib/assert.ts'
import { GrpcClient } from '../../../testkit/grpc-client.ts'
import { Client } from '../../gateway/amqp/harness.ts'
import { opened } from '../../support/open.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { until } from '../../support/until.ts'
import { sharedCluster, startCluster } from '../../support/cluster.ts'

let names = 0

/** A topic with two queues on broker-a, and a group that has not consumed it. */
async function fixture({ namesrv }: Cluster) {
  const topic = `topic-${++names}`
  const group = `group-${names}`
  const connection = opened(new AdminConnection({ namesrv }))
  const admin = new Admin(connection)
  const offsets = new GroupOffsets(connection)
  const layout = new Map<string, number>()
  const queues = () =>
    [...layout].flatMap(([brokerName, count]) =>
      Array.from({ length: count }, (_, queueId) => ({ topic, brokerName, queueId })),
    )
  const resize = async (broker: string, count: number): Promise<void> => {
    // Per broker, as `mqadmin updateTopic -b` does it, because a cluster-wide change would need broker-a.
    const header = { topic, defaultTopic: 'TBW102', readQueueNums: count, writeQueueNums: count, perm: 6 }
    await connection.leader(await connection.brokerOf(broker), { code: RequestCode.UPDATE_AND_CREATE_TOPIC, header })
    layout.set(broker, count)
    await until('the route has changed', async () => {
      const route = await connection.requireRoute(topic).catch(() => undefined)
      return route?.readQueues.length === queues().length
    })
  }
  /** Sends one message to each queue, or to each of one broker group, and returns the sorted bodies. */
  const send = async (prefix: string, only?: string): Promise<string[]> => {
    const producer = opened(new Producer({ namesrv }))
    await producer.start()
    const bodies: string[] = []
    for (const queue of queues().filter(({ brokerName }) => brokerName === (only ?? brokerName))) {
      bodies.push(`${prefix} ${queue.brokerName} ${queue.queueId}`)
      await producer.send({ topic, body: present(bodies.at(-1), 'a body'), queue })
    }
    return bodies.sort()
  }
  const untilCommitted = (): Promise<boolean> =>
    until('every queue has an offset', async () => {
      const all = await Promise.all(queues().map((queue) => offsets.committed(group, queue)))
      return !all.includes(undefined)
    })
  /** Runs a consumer until `done` resolves, and returns the sorted bodies. */
  const consume = async (
    consumer: PushConsumer | PopConsumer,
    done: (bodies: readonly string[]) => Promise<unknown>,
  ): Promise<string[]> => {
    const bodies: string[] = []
    opened(consumer).subscribe(topic)
    await consumer.run(({ body }: { readonly body: Buffer }) => void bodies.push(body.toString()))
    await done(bodies)
    await consumer.close()
    return bodies.sort()
  }
  const lag = async (): Promise<number> => (await admin.groupStats(group)).reduce((sum, row) => sum + row.lag, 0)
  await resize('broker-a', 2)
  const options = { namesrv, group }
  return { topic, group, options, connection, admin, offsets, queues, resize, send, untilCommitted, consume, lag }
}

const atLeast = (count: number) => (bodies: readonly string[]) =>
  until(`${count} messages`, () => bodies.length >= count)

describe.each([
  ['more queues', 'broker-a', 4],
  ['a second broker group', 'broker-b', 2],
])('after a topic has grown to %s', (_how, broker, count) => {
  const cluster = sharedCluster({ brokers: 2, nodes: 1, grpc: true, amqp: true, flush: 'async' })

  test.each([
    ['push', PushConsumer],
    ['POP', PopConsumer],
  ])('a stopped %s group that found it empty lags by all messages, and receives them', async (_kind, Consumer) => {
    const { options, connection, resize, send, untilCommitted, consume, lag } = await fixture(cluster)
    await consume(new Consumer(options), untilCommitted)
    await resize(broker, count)
    const sent = await send('new')
    await until('the lag counts the added queues', async () => (await lag()) === sent.length)
    const rows = (await brokerLags(connection, broker)).filter(({ group }) => group === options.group)
    expect(rows.filter((row) => row.lag === 1)).toHaveLength(count)
    expect(await consume(new Consumer(options), atLeast(sent.length))).toEqual(sent)
  })

  test('a stopped pull group receives all messages', async () => {
    const { topic, options, resize, send, untilCommitted, consume } = await fixture(cluster)
    await send('old')
    await consume(new PushConsumer(options), untilCommitted)
    await resize(broker, count)
    const sent = await send('new')
    const consumer = opened(new PullConsumer(options).subscribe(topic))
    const bodies: string[] = []
    await until('all messages', async () => {
      bodies.push(...(await consumer.poll({ timeoutMs: 100 })).map(({ body }) => body.toString()))
      return bodies.length >= sent.length
    })
    expect(bodies.sort()).toEqual(sent)
  })

  test('a group whose first commit is not replicated yet starts at the beginning of the added queues', async () => {
    const { topic, group, connection, offsets, resize } = await fixture(cluster)
    const address = leaderAddress(await connection.brokerOf('broker-a'))
    const commit = async (consumerGroup: string): Promise<void> => {
      const queue = { topic, brokerName: 'broker-a', queueId: 0 }
      await updateOffset(connection.invoke, address, { group: consumerGroup, queue, queueOffset: 0 })
    }
    const body = Buffer.from(JSON.stringify({ groupConfigList: [{ groupName: group }, { groupName: 'earlier' }] }))
    await connection.invoke(address, { code: RequestCode.UPDATE_AND_CREATE_SUBSCRIPTIONGROUP_LIST, body })
    // Commits are batched, so the second one waits for the next period.
    await commit('earlier')
    await Promise.all([commit(group), resize(broker, count)])
    expect(await offsets.committed(group, { topic, brokerName: broker, queueId: count - 1 })).toBe(0)
  })

  test('a stopped broadcast consumer receives all messages', async () => {
    const { options, resize, send, consume } = await fixture(cluster)
    const broadcast = { ...options, model: 'broadcast', offsetFile: join(temporaryDirectory(), 'offsets') } as const
    await send('old')
    const first = new PushConsumer(broadcast)
    await consume(first, () => until('the assignment', () => first.assigned.length === 2))
    await resize(broker, count)
    const sent = await send('new')
    expect(await consume(new PushConsumer(broadcast), atLeast(sent.length))).toEqual(sent)
  })

  test('a gRPC group has an offset in the added queues', async () => {
    const { topic, group, resize, send, untilCommitted } = await fixture(cluster)
    const client = opened(new GrpcClient(present(cluster.grpc?.split(';')[0], 'a gRPC port')))
    await send('old')
    await client.receive(topic, group, { batchSize: 1 })
    await untilCommitted()
    await resize(broker, count)
    const messageQueue = { topic: { name: topic }, broker: { name: broker }, id: count - 1 }
    await until(
      'the offset',
      async () => (await client.call('GetOffset', { group: { name: group }, messageQueue })).code === 'OK',
    )
  })

  test('a new group starts at the end of every queue', async () => {
    const { options, resize, send, untilCommitted, consume } = await fixture(cluster)
    await resize(broker, count)
    await send('old')
    let sent: string[] = []
    const received = await consume(new PushConsumer(options), async (bodies) => {
      await untilCommitted()
      sent = await send('new')
      await atLeast(sent.length)(bodies)
    })
    expect(received).toEqual(sent)
  })

  test('a detached durable subscription and an attached temporary one receive all messages', async () => {
    const { topic, resize, send } = await fixture(cluster)
    const source = { address: topic, capabilities: ['topic'] }
    const durable = (client: Client) => client.receiver({ ...source, durable: 2 }, { name: topic })
    const connect = () => new Client(cluster, 0, { container_id: topic })
    await send('old')
    const first = connect()
    await durable(first)
    await first.close()
    const attached = await new Client(cluster).receiver(source)
    await resize(broker, count)
    const sent = await send('new')
    for (const inbox of [attached, await durable(connect())]) {
      expect(await inbox.take(sent.length)).toHaveLength(sent.length)
    }
  })
})

test('a second broker group skips nothing while the first has no leader, also across its own failover', async () => {
  const cluster = opened(await startCluster({ brokers: 2, flush: 'async' }))
  const { topic, group, options, offsets, resize, send, untilCommitted, consume } = await fixture(cluster)
  await consume(new PushConsumer(options), untilCommitted)
  for (const node of cluster.nodes) if (node.broker === 'broker-a') cluster.pause(node)
  await resize('broker-b', 2)
  const sent = await send('new', 'broker-b')
  const queue = { topic, brokerName: 'broker-b', queueId: 0 }
  await until('the group can start', async () => (await offsets.committed(group, queue).catch(() => undefined)) === 0)
  cluster.kill(present(cluster.leader('broker-b'), 'a leader'))
  cluster.heal()
  await cluster.ready()
  expect(await consume(new PushConsumer(options), atLeast(sent.length))).toEqual(sent)
})

test('a second broker group learns of more consumer groups than fit in one response', async () => {
  const cluster = opened(await startCluster({ brokers: 2, nodes: 1, flush: 'async' }))
  const { topic, connection, offsets, resize } = await fixture(cluster)
  const groups = Array.from({ length: 2_100 }, (_, at) => `many-${at}`)
  const address = leaderAddress(await connection.brokerOf('broker-a'))
  const body = Buffer.from(JSON.stringify({ groupConfigList: groups.map((groupName) => ({ groupName })) }))
  await connection.invoke(address, { code: RequestCode.UPDATE_AND_CREATE_SUBSCRIPTIONGROUP_LIST, body })
  const queue = { topic, brokerName: 'broker-a', queueId: 0 }
  for (let at = 0; at < groups.length; at += 300) {
    const batch = groups.slice(at, at + 300)
    await Promise.all(batch.map((group) => updateOffset(connection.invoke, address, { group, queue, queueOffset: 0 })))
  }
  await resize('broker-b', 1)
  await until('every group has an offset', async () => (await offsets.table('broker-b')).size === groups.length)
})
