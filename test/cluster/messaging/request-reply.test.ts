import { describe, expect, test } from 'vitest'
import { Producer, PushConsumer } from '../../../src/client/index.ts'
import { errorCode } from '../../../src/lib/errors.ts'
import { systemClock } from '../../../src/lib/clock.ts'
import { silentLog } from '../../../src/lib/log.ts'
import { RemotingClient } from '../../../src/remoting/client.ts'
import { RaftmqCode, RequestCode } from '../../../src/remoting/codes.ts'
import { ReplyMessageRequestHeader, SendMessageRequestHeader } from '../../../src/remoting/headers/send.ts'
import { route, Router } from '../../../src/remoting/route.ts'
import { opened } from '../../support/open.ts'
import { until } from '../../support/until.ts'
import { withRemoting } from '../support/admin-calls.ts'
import { sharedCluster } from '../../support/cluster.ts'

const cluster = sharedCluster()

describe('request-reply', () => {
  test("returns the handler's reply and times out without one", async () => {
    const { namesrv } = cluster
    const replier = opened(new Producer({ namesrv, group: 'repliers' }))
    await replier.start()
    const consumer = opened(new PushConsumer({ namesrv, group: 'handlers', from: 'first' }))
    consumer.subscribe('Questions')
    void consumer.run(async (message) => {
      if (message.tag === 'silent') return
      await replier.reply(message, { body: `${message.body.toString()}!`, properties: { colour: 'red' } })
    })
    const requester = opened(new Producer({ namesrv, group: 'requesters' }))
    await requester.start()
    const request = (body: string) => requester.request({ topic: 'Questions', body }, { timeoutMs: 15_000 })
    const replies = await Promise.all(['a', 'b', 'c'].map(request))
    expect(replies.map(({ body }) => body.toString())).toEqual(['a!', 'b!', 'c!'])
    expect(replies[0]?.properties.get('colour')).toBe('red')
    const silent = requester.request({ topic: 'Questions', body: 'x', tag: 'silent' }, { timeoutMs: 300 })
    expect(errorCode(await silent.catch((error: unknown) => error))).toBe('CLIENT_NO_REPLY')
  })

  test("routes a reply to the node that holds the requester's connection", async () => {
    const [first, second] = cluster.nodes.filter((node) => node !== cluster.leader())
    const pushed: string[] = []
    const routes = [
      route({
        code: RequestCode.PUSH_REPLY_MESSAGE_TO_CLIENT,
        request: ReplyMessageRequestHeader,
        handle(_header, call) {
          pushed.push(call.body.toString())
          return { code: 0 }
        },
      }),
    ]
    const router = new Router({ routes, log: silentLog })
    const requester = opened(new RemotingClient({ clock: systemClock, log: silentLog, router }))
    const replier = opened(new RemotingClient({ clock: systemClock, log: silentLog }))
    const heartbeat = { clientID: 'requester', producerDataSet: [{ groupName: 'PG' }], consumerDataSet: [] }
    const beat = { code: RequestCode.HEART_BEAT, body: Buffer.from(JSON.stringify(heartbeat)) }
    expect((await requester.invoke(first?.address ?? '', beat, 5_000)).code).toBe(0)
    const header = SendMessageRequestHeader.encode({
      producerGroup: 'PG',
      topic: 'DefaultCluster_REPLY_TOPIC',
      defaultTopic: 'TBW102',
      defaultTopicQueueNums: 4,
      queueId: 0,
      sysFlag: 0,
      bornTimestamp: 1,
      flag: 0,
      properties: 'REPLY_TO_CLIENT\u0001requester\u0002',
    })
    const reply = { code: RequestCode.SEND_REPLY_MESSAGE, header, body: Buffer.from('over two nodes') }
    const response = await replier.invoke(second?.address ?? '', reply, 5_000)
    expect([response.code, response.remark]).toEqual([0, undefined])
    expect(pushed).toEqual(['over two nodes'])
  })

  test('a new leader learns of producers connected to other nodes', async () => {
    const old = cluster.leader()
    const [first, second] = cluster.nodes.filter((node) => node !== old)
    await withRemoting(async (client) => {
      const heartbeat = {
        clientID: 'remote-client',
        producerDataSet: [{ groupName: 'remote-producers' }],
        consumerDataSet: [],
      }
      const beat = { code: RequestCode.HEART_BEAT, body: Buffer.from(JSON.stringify(heartbeat)) }
      expect((await client.invoke(first?.address ?? '', beat, 5_000)).code).toBe(0)
      const transfer = { code: RaftmqCode.TRANSFER_LEADERSHIP, header: { to: second?.id ?? '' } }
      expect((await client.invoke(old?.address ?? '', transfer, 5_000)).code).toBe(0)
      await until('the transfer target is the leader', () => cluster.leader() === second)
      const query = { code: RequestCode.GET_PRODUCER_CONNECTION_LIST, header: { producerGroup: 'remote-producers' } }
      const known = await until(
        'the new leader lists the producer',
        async () =>
          (await client.invoke(second?.address ?? '', query, 5_000)).body.toString().includes('remote-client'),
        5_000,
      )
      expect(known).toBe(true)
    })
    await cluster.ready()
  })
})
