import { ChannelCredentials } from '@grpc/grpc-js'
import { describe, expect, test } from 'vitest'
import type { Heartbeat } from '../../../src/broker/foundation/api/shapes.ts'
import { Admin, Producer, PushConsumer } from '../../../src/client/index.ts'
import type { Cluster, ClusterNode } from '../../../src/index.ts'
import { unusedPorts } from '../../../src/local-cluster/free-ports.ts'
import { LanguageCode, Version } from '../../../src/domain/client-versions.ts'
import { systemRandom } from '../../../src/lib/prng.ts'
import { GrpcClient, message } from '../../../testkit/grpc-client.ts'
import { errorCode } from '../../../src/lib/errors.ts'
import { decodeRecords } from '../../../src/message/record.ts'
import { TopicRouteData } from '../../../src/remoting/bodies/route.ts'
import { RemotingClient } from '../../../src/remoting/client.ts'
import { RequestCode, ResponseCode } from '../../../src/remoting/codes.ts'
import { callAsync } from '../../../testkit/operations.ts'
import { opened } from '../../support/open.ts'
import { until } from '../../support/until.ts'
import { leaderOf } from '../support/cluster-state.ts'
import { clusterClient, local, PATIENT_MS, securedCluster, startProxy, TestSession } from '../support/proxy-fixture.ts'

const principal = { username: '' }
const topic = 'Orders'
const group = 'readers'

async function clusterWithTopic(nodes: number, brokers = 1): Promise<Cluster> {
  const cluster = await securedCluster({ nodes, brokers })
  await opened(new Admin({ namesrv: cluster.namesrv })).createTopic({ topic })
  return cluster
}

function heartbeatOf(clientId: string): Heartbeat {
  const consumer = { groupName: group, consumeType: 'CONSUME_PASSIVELY', messageModel: 'CLUSTERING', unitMode: false }
  const consumers = [{ ...consumer, subscriptionDataSet: [] }]
  return { clientId, language: 0, version: 0, address: '', producerGroups: [], consumers, withoutSubscriptions: false }
}

const bodiesOf = (slices: readonly Buffer[]): string[] =>
  decodeRecords(Buffer.concat(slices)).map(({ body }) => body.toString())

describe('remoting through a proxy', () => {
  test('asks Java clients to reconnect while it stops', async () => {
    const { proxy, address } = await startProxy((await clusterWithTopic(1)).namesrv)
    const client = opened(new RemotingClient(local))
    const queue = { topic, queueId: 0, consumerGroup: group, bname: 'broker-a' }
    // A long poll keeps the connection open.
    const poll = { code: RequestCode.NOTIFICATION, header: { ...queue, pollTime: PATIENT_MS, bornTime: 0 } }
    const held = client.invoke(address, poll, PATIENT_MS).catch(errorCode)
    const query = { code: RequestCode.GET_MAX_OFFSET, header: queue, language: LanguageCode.JAVA }
    const codeFor = async (version: number) => (await client.invoke(address, { ...query, version }, PATIENT_MS)).code
    expect(await codeFor(Version.V5_3_3)).toBe(ResponseCode.SUCCESS)
    const closed = proxy.close(PATIENT_MS)
    expect(await codeFor(Version.V5_3_3)).toBe(ResponseCode.GO_AWAY)
    expect(await codeFor(Version.V5_0_0)).toBe(ResponseCode.SUCCESS)
    client.close()
    expect(await held).toBe('REMOTING_CONNECTION_CLOSED')
    await closed
  })

  test('names the proxy in routes and reaches every group', async () => {
    const { namesrv } = await clusterWithTopic(1, 2)
    const { address } = await startProxy(namesrv)
    const producer = opened(new Producer({ namesrv: address, group: 'senders' }))
    await producer.start()
    const bodies = Array.from({ length: 40 }, (_, at) => `m${at}`)
    const results = await Promise.all(bodies.map((body) => producer.send({ topic, body, shardingKey: body })))
    expect(new Set(results.map(({ queue }) => queue.brokerName))).toEqual(new Set(['broker-a', 'broker-b']))

    const received = new Set<string>()
    const consumer = opened(new PushConsumer({ namesrv: address, group, from: 'first' }))
    consumer.subscribe(topic)
    void consumer.run(({ body }) => void received.add(body.toString()))
    await until('every message is consumed', () => received.size === bodies.length)

    const client = opened(new RemotingClient(local))
    const invoke = (code: number, header: Record<string, string | number>) =>
      client.invoke(address, { code, header }, PATIENT_MS)
    const { brokerDatas } = TopicRouteData.decode((await invoke(RequestCode.GET_ROUTEINFO_BY_TOPIC, { topic })).body)
    expect(brokerDatas.map(({ brokerAddrs }) => [...brokerAddrs])).toEqual([[[0, address]], [[0, address]]])
    expect(await invoke(RequestCode.GET_ROUTEINFO_BY_TOPIC, { topic: 'Missing' })).toMatchObject({ code: 17 })
    expect((await invoke(RequestCode.GET_MAX_OFFSET, { topic, queueId: 0 })).remark).toContain('bname')
    expect((await invoke(RequestCode.GET_MAX_OFFSET, { topic, queueId: 0, bname: 'x' })).remark).toContain('named "x"')
    expect((await invoke(RequestCode.DELETE_TOPIC_IN_BROKER, { topic, bname: 'broker-a' })).code).toBe(
      ResponseCode.REQUEST_CODE_NOT_SUPPORTED,
    )
  })

  test('acknowledges a receipt through another proxy', async () => {
    const { namesrv } = await clusterWithTopic(1)
    const first = await startProxy(namesrv)
    const second = await startProxy(namesrv)
    const client = opened(new RemotingClient(local))
    const queue = { topic, queueId: 0, consumerGroup: group, bname: 'broker-a' }
    const invoke = ({ address }: typeof first, code: number, header: object, body?: Buffer) =>
      client.invoke(address, { code, header: { ...queue, ...header }, body }, PATIENT_MS)
    const send = { producerGroup: 'p', defaultTopic: 'TBW102', defaultTopicQueueNums: 4, sysFlag: 0, flag: 0 }
    for (const body of ['a', 'b']) {
      await invoke(first, RequestCode.SEND_MESSAGE, { ...send, bornTimestamp: 0 }, Buffer.from(body))
    }
    // An ordered queue delivers the next message only after the acknowledgement.
    const pop = { maxMsgNums: 1, invisibleTime: 600_000, pollTime: 0, bornTime: 0, initMode: 0, order: true }
    const popped = await invoke(first, RequestCode.POP_MESSAGE, pop)
    expect(bodiesOf([popped.body])).toEqual(['a'])
    expect((await invoke(second, RequestCode.POP_MESSAGE, pop)).code).toBe(ResponseCode.POLLING_TIMEOUT)
    await first.proxy.close()
    const extraInfo = `0 ${popped.fields.get('popTime')} 600000 999 0 broker-a 0 0`
    expect(await invoke(second, RequestCode.ACK_MESSAGE, { offset: 0, extraInfo })).toMatchObject({ code: 0 })
    expect(bodiesOf([(await invoke(second, RequestCode.POP_MESSAGE, pop)).body])).toEqual(['b'])
  })
})

test('serves gRPC, with receipts that any proxy accepts, and reports its state', async () => {
  const { namesrv } = await clusterWithTopic(1)
  const [metricsPromExporterPort = 0] = await unusedPorts(1, systemRandom)
  const first = await startProxy(namesrv, { metricsExporterType: 'PROM', metricsPromExporterPort })
  const one = opened(new GrpcClient(`127.0.0.1:${first.proxy.grpcPort}`))
  const two = opened(new GrpcClient(`127.0.0.1:${(await startProxy(namesrv)).proxy.grpcPort}`))
  await one.asConsumer(topic, group).first
  const received = await until('a message', async () => {
    expect((await one.send(message(topic, 'x'))).code).toBe('OK')
    return (await one.receive(topic, group)).messages[0]
  })
  const get = (path: string): Promise<Response> => fetch(`http://127.0.0.1:${metricsPromExporterPort}${path}`)
  expect(await (await get('/ready')).text()).toBe('ready\n')
  expect(await (await get('/metrics')).text()).toMatch(/^raftmq_proxy_leader_connected\{.*broker="broker-a".*\} 1$/m)
  await first.proxy.close(0)
  expect((await two.settle('AckMessage', group, received)).code).toBe('OK')
})

describe('a remote group', () => {
  test("sees the client's address, reaches the client and forgets it when it disconnects", async () => {
    const broker = (await clusterClient(await clusterWithTopic(1))).broker('broker-a')
    const one = new TestSession()
    const two = new TestSession()
    const context = { principal, session: one }
    await callAsync(broker, 'heartbeat', context, heartbeatOf('one'))
    await callAsync(broker, 'heartbeat', { principal, session: two }, heartbeatOf('two'))
    await until('the rebalance notification', () => one.events.length > 1)
    const query = { group, clientId: 'two', fields: {}, body: Buffer.alloc(0) }
    expect((await callAsync(broker, 'getConsumerRunningInfo', context, query)).body.toString()).toBe('running')

    await callAsync(broker, 'send', context, { topic, queueId: 0, body: Buffer.from('x'), bornMs: 1 })
    const pull = { group, topic, queueId: 0, maxCount: 1, filter: {}, waitMs: PATIENT_MS }
    const { slices } = await callAsync(broker, 'pull', context, { ...pull, queueOffset: 0 })
    expect(decodeRecords(Buffer.concat(slices))[0]?.bornHost).toEqual({ ip: Buffer.from([192, 0, 2, 7]), port: 4_711 })

    const held = callAsync(broker, 'pull', { principal, session: two }, { ...pull, queueOffset: 1 })
    two.close()
    await expect(held).rejects.toThrow('the client has disconnected')
    expect(await callAsync(broker, 'listConsumerIds', context, { group })).toEqual(['one'])

    const huge = { topic, queueId: 0, body: Buffer.alloc(17_000_000), bornMs: 1 }
    expect(errorCode(await callAsync(broker, 'send', context, huge).catch((error: unknown) => error))).toBe(
      'BROKER_MESSAGE_ILLEGAL',
    )
  })

  test('keeps the shared connection when one large message completes many pulls', async () => {
    const logged: string[] = []
    const log = { ...local.log, info: (_fields: object, text: string) => void logged.push(text) }
    const broker = (await clusterClient(await clusterWithTopic(1), log)).broker('broker-a')
    const context = { principal, session: new TestSession() }
    const pull = { group, topic, queueId: 0, queueOffset: 0, maxCount: 1, filter: {}, waitMs: PATIENT_MS }
    const pulls = Array.from({ length: 40 }, async () => (await callAsync(broker, 'pull', context, pull)).outcome)
    await callAsync(broker, 'send', context, { topic, queueId: 0, body: Buffer.alloc(4_000_000), bornMs: 1 })
    expect(new Set(await Promise.all(pulls))).toEqual(new Set(['found']))
    expect(logged).toEqual(['relaying to a new leader'])
  })

  const faults: Record<string, (cluster: Cluster, leader: ClusterNode) => unknown> = {
    killed: (cluster, leader) => cluster.kill(leader),
    paused: (cluster, leader) => cluster.pause(leader),
    partitioned: (cluster, leader) => cluster.partition(leader),
    stopped: (cluster, leader) => cluster.stop(leader),
  }

  test.each(Object.entries(faults))(
    'stores pipelined sends once and in order, and keeps polls and clients, when the leader is %s',
    async (_name, fault) => {
      const cluster = await clusterWithTopic(3)
      const broker = (await clusterClient(cluster)).broker('broker-a')
      const context = { principal, session: new TestSession() }
      const send = (queueId: number, body: string) =>
        callAsync(broker, 'send', context, { topic, queueId, body: Buffer.from(body), bornMs: 1 })
      const pull = (queueId: number, queueOffset: number) =>
        callAsync(broker, 'pull', context, {
          group,
          topic,
          queueId,
          queueOffset,
          maxCount: 32,
          filter: {},
          waitMs: PATIENT_MS,
        })
      await callAsync(broker, 'heartbeat', context, heartbeatOf('one'))
      const held = pull(1, 0)

      // The fault strikes with 20 sends in flight, some of which are already replicated.
      const bodies = Array.from({ length: 200 }, (_, at) => `m${at}`)
      const leader = leaderOf(cluster)
      let next = 0
      let faulted: unknown
      await Promise.all(
        Array.from({ length: 20 }, async () => {
          while (next < bodies.length) {
            const at = next++
            expect((await send(0, `m${at}`)).queueOffset).toBe(at)
            if (at === 50) faulted = fault(cluster, leader)
          }
        }),
      )
      await faulted
      await send(1, 'wake')
      expect(bodiesOf((await held).slices)).toEqual(['wake'])
      const stored: string[] = []
      while (stored.length < bodies.length) stored.push(...bodiesOf((await pull(0, stored.length)).slices))
      expect(stored).toEqual(bodies)
      expect(await callAsync(broker, 'getQueueBounds', context, { topic, queueId: 0 })).toMatchObject({ max: 200 })
      expect(await callAsync(broker, 'listConsumerIds', context, { group })).toEqual(['one'])
    },
  )
})

test.each([{}, { 'tls.server.mode': 'disabled' }])(
  'serves gRPC on the remoting port too, with %j',
  async (settings) => {
    const cluster = await securedCluster({ nodes: 1 })
    const { address } = await startProxy(cluster.namesrv, settings)
    const clients = [opened(new GrpcClient(address))]
    if (!('tls.server.mode' in settings)) {
      const credentials = ChannelCredentials.createSsl(null, null, null, { rejectUnauthorized: false })
      clients.push(opened(new GrpcClient(address, { credentials })))
    }
    for (const client of clients) {
      const request = { topic: { name: 'missing' }, endpoints: client.endpoints }
      expect((await client.call('QueryRoute', request)).code).toBe('TOPIC_NOT_FOUND')
    }
  },
)
