import { join } from 'node:path'
import { expect, test } from 'vitest'
import { Admin, Producer, PushConsumer } from '../../../src/client/index.ts'
import { opened } from '../../support/open.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { until } from '../../support/until.ts'
import { leaderOf, nextLeader } from '../support/cluster-state.ts'
import { sharedCluster, startCluster } from '../../support/cluster.ts'

const single = sharedCluster({ nodes: 1 })
const withSlaveReads = sharedCluster({ nodes: 1, properties: { slaveReadEnable: 'true' } })

test.each(['broadcast', 'cluster'] as const)(
  'a %s consumer receives all messages of a topic that is deleted and recreated',
  async (model) => {
    const { namesrv } = withSlaveReads
    const topic = `demo-${model}`
    const offsetFile = join(temporaryDirectory(), 'offsets')
    const admin = opened(new Admin({ namesrv }))
    const producer = opened(new Producer({ namesrv, group: 'senders' }))
    const consumer = opened(
      new PushConsumer({ namesrv, group: model, model, from: 'first', offsetFile }).subscribe(topic),
    )
    const bodies: string[] = []
    const send = async (text: string): Promise<void> => {
      await admin.createTopic({ topic, queues: 1 })
      for (let i = 0; i < 5; i++) await producer.send({ topic, body: Buffer.from(`${text} ${i}`) })
    }
    await producer.start()
    await send('old')
    await consumer.run((message) => void bodies.push(message.body.toString()))
    await until('the old messages', () => bodies.length === 5)
    await admin.deleteTopic(topic)
    await send('new')
    await until('the new messages', () => bodies.includes('new 4'))
    expect(bodies.slice(5)).toEqual([0, 1, 2, 3, 4].map((i) => `new ${i}`))
  },
)

test('a broadcast consumer that is stopped while its topic is recreated starts again at the beginning', async () => {
  const { namesrv } = single
  const admin = opened(new Admin({ namesrv }))
  const producer = opened(new Producer({ namesrv, group: 'senders' }))
  await producer.start()
  const offsetFile = join(temporaryDirectory(), 'offsets')
  const sendAndConsume = async (...sent: string[]): Promise<string[]> => {
    await admin.createTopic({ topic: 'demo', queues: 1 })
    for (const body of sent) await producer.send({ topic: 'demo', body })
    const bodies: string[] = []
    const consumer = new PushConsumer({ namesrv, group: 'readers', model: 'broadcast', from: 'first', offsetFile })
    await consumer.subscribe('demo').run((message) => void bodies.push(message.body.toString()))
    await until('the last message', () => bodies.at(-1) === sent.at(-1))
    await consumer.close()
    return bodies
  }
  expect(await sendAndConsume('old 0')).toEqual(['old 0'])
  expect(await sendAndConsume('old 1')).toEqual(['old 1'])
  await admin.deleteTopic('demo')
  expect(await sendAndConsume('new 0', 'new 1', 'new 2')).toEqual(['new 0', 'new 1', 'new 2'])
})

test('a consumer receives all messages of a recreated topic if the leader dies right after the deletion', async () => {
  const cluster = opened(await startCluster())
  const { namesrv } = cluster
  const admin = opened(new Admin({ namesrv }))
  const producer = opened(new Producer({ namesrv, group: 'senders' }))
  const send = async (text: string): Promise<void> => {
    await admin.createTopic({ topic: 'demo', queues: 1 })
    for (let i = 0; i < 5; i++) await producer.send({ topic: 'demo', body: Buffer.from(`${text} ${i}`) })
  }
  await producer.start()
  await send('old')
  const bodies: string[] = []
  const group = { namesrv, group: 'readers', from: 'first', commitIntervalMs: 100 } as const
  const consumer = opened(new PushConsumer(group).subscribe('demo'))
  await consumer.run((message) => void bodies.push(message.body.toString()))
  await until('the old messages are consumed', async () => {
    const stats = await admin.groupStats('readers')
    return stats.some(({ queue, consumerOffset }) => queue.topic === 'demo' && consumerOffset === 5)
  })
  const first = leaderOf(cluster)
  await admin.deleteTopic('demo')
  cluster.kill(first)
  await nextLeader(cluster, first)
  await send('new')
  await until('the new messages', () => bodies.includes('new 4'))
  expect(bodies.slice(5)).toEqual([0, 1, 2, 3, 4].map((i) => `new ${i}`))
})

test("a producer adapts immediately when its topic's queue count shrinks", async () => {
  const { namesrv } = single
  const admin = opened(new Admin({ namesrv }))
  const producer = opened(new Producer({ namesrv, group: 'senders' }))
  await producer.start()
  const queueIds: number[] = []
  for (const queues of [4, 1]) {
    await admin.createTopic({ topic: 'shrinking', queues })
    for (let i = 0; i < 8; i++) {
      const { queue } = await producer.send({ topic: 'shrinking', body: Buffer.from(`${i}`) })
      queueIds.push(queue.queueId)
    }
  }
  expect(new Set(queueIds.slice(0, 8))).toEqual(new Set([0, 1, 2, 3]))
  expect(queueIds.slice(8)).toEqual(queueIds.slice(8).map(() => 0))
})
