/** A node's proxy ports on its I/O threads. Any other gRPC test runs that way with `TEST_IO_THREADS=2`. */
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { createServer } from 'node:net'
import { ChannelCredentials } from '@grpc/grpc-js'
import { expect, test } from 'vitest'
import { groupMembers } from '../../../src/client/admin/consumer-groups/group-members.ts'
import { Access, Admin, Producer } from '../../../src/client/index.ts'
import { present } from '../../../src/lib/assert.ts'
import { GrpcClient, type GrpcClientOptions, message } from '../../../testkit/grpc-client.ts'
import { freePorts } from '../../../testkit/ports.ts'
import { pem, tlsProperties } from '../../support/certificates.ts'
import { watchIoThreads } from '../../support/io-threads.ts'
import { opened } from '../../support/open.ts'
import { sendRaw } from '../../../testkit/raw-request.ts'
import { until } from '../../support/until.ts'
import { eventually } from '../mqtt/harness.ts'
import { bodies, grpcCluster, receiveAll } from './harness.ts'

const SENDS = 'raftmq_grpc_requests_total.*method="SendMessage",status="OK"'
const NOW = { longPollingTimeout: { seconds: 0 } }

async function start(settings: Readonly<Record<string, string>> = {}, user?: GrpcClientOptions['user']) {
  const threads = watchIoThreads()
  const port = await freePorts(2)
  const properties = {
    ioThreads: '2',
    remotingListenPort: `${port}`,
    metricsExporterType: 'PROM',
    metricsPromExporterPort: `${port + 1}`,
    metricsPromExporterTls: 'disabled',
    ...settings,
  }
  const site = opened(await grpcCluster({ nodes: 1, properties }, user))
  async function metric(series: string): Promise<number[]> {
    const response = await fetch(`http://127.0.0.1:${port + 1}/metrics`, { headers: { connection: 'close' } })
    const lines = (await response.text()).matchAll(new RegExp(`^${series}.* (\\S+)$`, 'gm'))
    return Array.from(lines, ([, value]) => Number(value))
  }
  /** Two connections of one client, on different threads. */
  async function split(clientId: string): Promise<readonly [GrpcClient, GrpcClient]> {
    const byThread: GrpcClient[] = []
    while (byThread[0] === undefined || byThread[1] === undefined) {
      const before = await metric('raftmq_io_thread_connections')
      const client = site.connect(0, { headers: { 'x-mq-client-id': clientId } })
      await client.call('QueryRoute', { topic: { name: 'none' } })
      const changes = (await metric('raftmq_io_thread_connections')).map((count, at) => count - (before[at] ?? 0))
      if (changes.toSorted((a, b) => a - b).join() === '0,1') byThread[changes.indexOf(1)] = client
    }
    return [byThread[0], byThread[1]]
  }
  return { ...site, threads, metric, split, admin: new Admin(site.connection), remoting: `127.0.0.1:${port}` }
}

test('a client whose calls arrive at several threads gets its transaction checks, renewals and acknowledgements', async () => {
  const settings = { transactionCheckInterval: '200', transactionTimeOut: '100', defaultInvisibleTimeMills: '4000' }
  const site = await start(settings)
  const half = await site.topic({ type: 'TRANSACTION' })
  const [stream, sender] = await site.split('producer')
  const { first, commands } = stream.asProducer()
  await first
  expect((await sender.send(message(half, 'pending', { messageType: 4 }))).code).toBe('OK')
  await until('a transaction check', () => commands.some((command) => command.recoverOrphanedTransactionCommand))

  const topic = await site.topic()
  const [one, two] = await site.split('consumer')
  const telemetry = one.asConsumer(topic, 'group', 2)
  await telemetry.first
  await two.receive(topic, 'group', { autoRenew: true, ...NOW })
  const body = randomBytes(3_000_000)
  expect((await sender.send(message(topic, body))).code).toBe('OK')
  const [received] = await receiveAll(two, [topic, 'group'], 1, { autoRenew: true })
  expect(received.body.equals(body)).toBe(true)
  await expect.poll(() => site.metric('raftmq_grpc_renewed_messages'), eventually).toEqual([1])
  expect(await site.metric('raftmq_grpc_clients')).toEqual([2])
  // The message outlasts its invisible time, and the connection on which it was delivered.
  two.close()
  expect((await site.connect().receive(topic, 'group', { longPollingTimeout: { seconds: 6 } })).messages).toEqual([])
  expect((await one.settle('AckMessage', 'group', received)).code).toBe('OK')
  await expect.poll(() => site.metric('raftmq_grpc_renewed_messages'), eventually).toEqual([0])
})

test('a FIFO consumer keeps its order on connections to several threads', async () => {
  const site = await start()
  const topic = await site.topic({ type: 'FIFO' })
  const group = JSON.stringify({ groupName: 'group', consumeMessageOrderly: true })
  await sendRaw(present(site.cluster.leader(), 'a leader').address, 200, {}, group)
  const [one, two] = await site.split('consumer')
  await one.asConsumer(topic, 'group', 2).first
  await two.receive(topic, 'group', { autoRenew: true, ...NOW })
  const sent = ['0', '1', '2', '3', '4', '5']
  for (const body of sent) await two.send(message(topic, body, { messageType: 2, messageGroup: 'key' }))
  const received: string[] = []
  for (const at of sent.keys()) {
    const [receiver, other] = at % 2 === 0 ? [one, two] : [two, one]
    const messages = await receiveAll(receiver, [topic, 'group'], 1, { autoRenew: true, batchSize: 1 })
    received.push(...bodies(messages))
    expect((await other.receive(topic, 'group', { autoRenew: true, ...NOW })).messages).toEqual([])
    expect((await other.settle('AckMessage', 'group', messages[0])).code).toBe('OK')
  }
  expect(received).toEqual(sent)
})

test.each([
  ['its home', 0],
  ['its connection', 1],
])("a client continues after the end of the thread of %s, and the node's counters do not drop", async (_, victim) => {
  const site = await start()
  const topic = await site.topic()
  const [one, two] = await site.split('consumer')
  await one.asConsumer(topic, 'group').first
  expect((await two.send(message(await site.topic(), 'before'))).code).toBe('OK')
  await expect.poll(() => site.metric(SENDS), eventually).toEqual([1])
  const poll = two.receive(topic, 'group')
  await two.call('QueryRoute', { topic: { name: topic } })
  const listed = async (): Promise<string> => JSON.stringify(await groupMembers(site.connection, 'group'))
  expect(await listed()).toContain('consumer')

  await present(site.threads[victim], 'a thread').terminate()
  expect((await poll).code).toMatch(/^grpc:(UNAVAILABLE|CANCELLED)$/)
  if (victim === 0) await expect.poll(listed, eventually).not.toContain('"consumer"')
  const survivor = victim === 0 ? two : one
  expect((await survivor.send(message(topic, 'after'))).code).toBe('OK')
  expect(bodies(await receiveAll(survivor, [topic, 'group'], 1))).toEqual(['after'])
  await expect.poll(() => site.metric(SENDS), eventually).toEqual([2])
  await expect.poll(() => site.metric('raftmq_io_thread_ready'), eventually).toEqual([1, 1])
})

test("applies the node's TLS, users, connection quotas and changed settings on every thread and port", async () => {
  const security = {
    ...tlsProperties,
    authenticationEnabled: 'true',
    initAuthenticationUser: '{"username":"root","password":"root-secret"}',
  }
  const site = await start(security, { username: 'root', password: 'root-secret' })
  const { admin, remoting } = site
  const access = new Access(site.connection)
  await access.createUser('app', { password: 'app-secret' })
  const topic = await site.topic()
  const credentials = ChannelCredentials.createSsl(pem('authority.pem'))
  const as = (password: string, address = site.address()) =>
    opened(new GrpcClient(address, { credentials, user: { username: 'app', password } }))
  const send = async (client: GrpcClient) => (await client.send(message(topic, 'x'))).code
  expect(await send(as('wrong'))).toBe('UNAUTHORIZED')
  const clients = [as('app-secret'), as('app-secret', remoting)] as const
  expect(await Promise.all(clients.map(send))).toEqual(['OK', 'OK'])

  await admin.updateConfig('broker-a', { maxMessageSize: '1024' })
  for (const client of clients) {
    const published = async () => (await client.asProducer(topic).first).reply.settings?.publishing
    await expect.poll(published, eventually).toMatchObject({ maxBodySize: 1_024 })
  }

  // The quota counts the connections that were open before, and those to the node's own port.
  await admin.setQuota({ type: 'user', name: 'app', connections: 3 })
  const app = { accessKey: 'app', secretKey: 'app-secret' }
  const direct = opened(new Producer({ namesrv: site.cluster.namesrv, ...app }))
  await direct.start()
  await direct.send({ topic, body: 'remoting' })
  expect([await send(as('app-secret')), await send(as('app-secret'))]).toEqual(clients.map(() => 'TOO_MANY_REQUESTS'))
  const proxied = opened(new Producer({ namesrv: remoting, retries: 0, ...app }))
  await proxied.start()
  const sendProxied = () => proxied.send({ topic, body: 'proxied' }).then(() => 'stored', String)
  expect(await sendProxied()).toContain('limit of 3 connections')
  await admin.setQuota({ type: 'user', name: 'app', connections: 4 })
  await expect.poll(sendProxied, eventually).toBe('stored')

  await access.deleteUser('app')
  expect(await Promise.all(clients.map(send))).toEqual(['UNAUTHORIZED', 'UNAUTHORIZED'])
})

test('disconnects the clients while the main thread hangs, and serves them again afterwards', async () => {
  const site = await start()
  const topic = await site.topic()
  const client = site.connect()
  const { first, stream } = client.asProducer(topic)
  await first
  const ended = once(stream, 'error')
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 8_000)
  await ended
  await expect.poll(async () => (await site.connect().send(message(topic, 'x'))).code, eventually).toBe('OK')
})

test('a graceful stop completes the long polls, also those that another thread handles', async () => {
  const site = await start()
  const topic = await site.topic()
  const clients = await site.split('consumer')
  await clients[0].asConsumer(topic, 'group').first
  const polls = clients.map((client) => client.receive(topic, 'group'))
  await Promise.all(clients.map((client) => client.call('QueryRoute', { topic: { name: topic } })))
  await site.cluster.close()
  expect((await Promise.all(polls)).map(({ code }) => code)).toEqual(['MESSAGE_NOT_FOUND', 'MESSAGE_NOT_FOUND'])
})

test('a node does not start if a proxy port is in use', async () => {
  const port = await freePorts(1)
  await once(opened(createServer().listen(port, '127.0.0.1')), 'listening')
  await expect(start({ remotingListenPort: `${port}` })).rejects.toThrow(/cannot listen on .* in use/)
})
