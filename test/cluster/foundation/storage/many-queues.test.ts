/** SEND_TO_MANY_QUEUES against a real three-node group. */
import { expect, test } from 'vitest'
import { Admin, Producer, PushConsumer } from '../../../../src/client/index.ts'
import type { Cluster } from '../../../../src/index.ts'
import { decodePartResults, encodeSendParts, sendPartLength } from '../../../../src/message/send-parts.ts'
import { RaftmqCode } from '../../../../src/remoting/codes.ts'
import { opened } from '../../../support/open.ts'
import { withRemoting } from '../../support/admin-calls.ts'
import { startCluster } from '../../../support/cluster.ts'

const TOPICS = Array.from({ length: 20 }, (_, n) => `many-${n}`)

async function start(): Promise<Cluster> {
  const cluster = opened(await startCluster())
  const admin = new Admin({ namesrv: cluster.namesrv })
  await Promise.all(TOPICS.map((topic) => admin.createTopic({ topic, queues: 2 })))
  admin.close()
  return cluster
}

/** Consumes all topics until every body in `wanted` has arrived. */
async function consume(namesrv: string, wanted: readonly string[]): Promise<Set<string>> {
  const missing = new Set(wanted)
  const bodies = new Set<string>()
  const consumer = new PushConsumer({ namesrv, group: 'readers', from: 'first' })
  for (const topic of TOPICS) consumer.subscribe(topic)
  await consumer.start()
  for await (const message of consumer) {
    bodies.add(`${message.topic} ${message.body.toString()}`)
    missing.delete(`${message.topic} ${message.body.toString()}`)
    if (missing.size === 0) break
  }
  await consumer.close()
  return bodies
}

test('a multi-topic producer loses no acknowledged message when the leader is killed', async () => {
  const cluster = await start()
  await using producer = new Producer({ namesrv: cluster.namesrv })
  await producer.start()
  const sent: string[] = []
  const sendAll = (turn: number): Promise<unknown> =>
    Promise.all(
      TOPICS.map(async (topic) => {
        await producer.send({ topic, body: `${turn}` })
        sent.push(`${topic} ${turn}`)
      }),
    )
  for (let turn = 0; turn < 20; turn++) await sendAll(turn)
  const leader = cluster.leader()
  const inFlight = [sendAll(20), sendAll(21)]
  if (leader !== undefined) cluster.kill(leader)
  await Promise.all(inFlight)
  for (let turn = 22; turn < 30; turn++) await sendAll(turn)
  expect(sent).toHaveLength(30 * TOPICS.length)
  expect((await consume(cluster.namesrv, sent)).size).toBe(sent.length)
})

test('a follower forwards the request and returns one result per part', async () => {
  const cluster = await start()
  const parts = ['many-0', 'many-1', 'SCHEDULE_TOPIC_XXXX'].map((topic) => ({
    queue: { queueId: 0 },
    request: {
      topic,
      bornMs: 5,
      isBatch: false,
      flag: 0,
      body: Buffer.from('from a follower'),
      properties: 'UNIQ_KEY\u0001U\u0002',
    },
  }))
  const length = parts.reduce((sum, part) => sum + sendPartLength(part), 0)
  const header = { producerGroup: 'P', defaultTopic: 'TBW102', defaultTopicQueueNums: 4 }
  const request = { code: RaftmqCode.SEND_TO_MANY_QUEUES, header, body: encodeSendParts(parts, length) }
  const follower = cluster.nodes.find((node) => node !== cluster.leader())
  const response = await withRemoting((client) => client.invoke(follower?.address ?? '', request, 5_000))
  expect(response.code).toBe(0)
  expect(decodePartResults(response.body, 3).map(({ code }) => code)).toEqual([0, 0, 16])
  const bodies = await consume(cluster.namesrv, ['many-0 from a follower', 'many-1 from a follower'])
  expect(bodies.size).toBe(2)
})
