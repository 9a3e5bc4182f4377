/** A node whose client connections are on I/O threads. Any other test runs that way with `TEST_IO_THREADS=2`. */
import { randomBytes, X509Certificate } from 'node:crypto'
import { once } from 'node:events'
import { copyFileSync } from 'node:fs'
import { connect } from 'node:net'
import { join } from 'node:path'
import * as tls from 'node:tls'
import { expect, onTestFinished, test, vi } from 'vitest'
import { Access, Admin, AdminConnection, Producer, PushConsumer } from '../../../src/client/index.ts'
import { systemClock } from '../../../src/lib/clock.ts'
import { silentLog } from '../../../src/lib/log.ts'
import { decodeRecord } from '../../../src/message/record.ts'
import { nodeSockets, type Sockets } from '../../../src/net/sockets.ts'
import { RemotingClient } from '../../../src/remoting/client.ts'
import { RequestCode, ResponseCode } from '../../../src/remoting/codes.ts'
import { Signatures } from '../../../src/remoting/signature.ts'
import { freePorts } from '../../../testkit/ports.ts'
import { sendRaw } from '../../../testkit/raw-request.ts'
import { certificatePath, pem, tlsProperties } from '../../support/certificates.ts'
import { startCluster } from '../../support/cluster.ts'
import { watchIoThreads } from '../../support/io-threads.ts'
import { opened } from '../../support/open.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { PATIENT_SENDS } from '../../support/tolerate-stalls.ts'
import { untilPasses } from '../../support/until.ts'

const root = { accessKey: 'root', secretKey: 'root-secret' }
const app = { accessKey: 'app', secretKey: 'app-secret' }
const topic = 'orders'

async function start(nodes = 1) {
  const threads = watchIoThreads()
  const properties = {
    ioThreads: '2',
    authenticationEnabled: 'true',
    authorizationEnabled: 'true',
    initAuthenticationUser: '{"username":"root","password":"root-secret"}',
    ...tlsProperties,
  }
  const cluster = opened(await startCluster({ nodes, properties }))
  const client = { namesrv: cluster.namesrv, tls: { rejectUnauthorized: false } }
  await opened(new Admin({ ...client, ...root })).createTopic({ topic, queues: 1 })
  const producerOf = async (credentials: typeof root, retries = 0): Promise<Producer> => {
    const producer = opened(new Producer({ ...client, ...credentials, ...PATIENT_SENDS, group: 'senders', retries }))
    await producer.start()
    return producer
  }
  return {
    cluster,
    threads,
    client,
    producerOf,
    access: new Access(opened(new AdminConnection({ ...client, ...root }))),
  }
}

async function consumeAll({ client }: Awaited<ReturnType<typeof start>>, count: number): Promise<Buffer[]> {
  const bodies: Buffer[] = []
  const consumer = opened(new PushConsumer({ ...client, ...root, group: 'readers', from: 'first', concurrency: 1 }))
  for await (const { body } of consumer.subscribe(topic)) if (bodies.push(Buffer.from(body)) === count) break
  return bodies
}

test('stores the sends of a connection in their order, and delivers small and large bodies unchanged', async () => {
  const started = await start(3)
  expect(started.threads).toHaveLength(6)
  const producer = await started.producerOf(root)
  const bodies = Array.from({ length: 300 }, (_, at) => randomBytes(at % 100 === 50 ? 4_000_000 : at + 1))
  await Promise.all(bodies.map((body) => producer.send({ topic, body })))
  expect(Buffer.concat(await consumeAll(started, bodies.length)).equals(Buffer.concat(bodies))).toBe(true)
})

test('checks signatures on the threads, and refuses a changed password and a deleted user on each of them', async () => {
  const { producerOf, access } = await start()
  await access.createUser('app', { password: app.secretKey, userType: 'Super' })
  const producers = await Promise.all([producerOf(app), producerOf(app), producerOf(app)])
  const sendAll = (): Promise<string[]> =>
    Promise.all(producers.map((producer) => producer.send({ topic, body: 'x' }).then(() => 'stored', String)))
  const checks = vi.spyOn(Signatures.prototype, 'isSignedBy')
  onTestFinished(() => checks.mockRestore())
  await sendAll()
  checks.mockClear()
  expect(await sendAll()).toEqual(['stored', 'stored', 'stored'])
  expect(checks).not.toHaveBeenCalled()

  await access.updateUser('app', { password: 'other-secret' })
  expect(await sendAll()).toEqual(producers.map(() => expect.stringContaining('check signature failed')))
  await access.updateUser('app', { password: app.secretKey })
  expect(await sendAll()).toEqual(['stored', 'stored', 'stored'])
  await access.deleteUser('app')
  expect(await sendAll()).toEqual(producers.map(() => expect.stringContaining('check signature failed')))
})

test('a thread that ends costs its connections, and no acknowledged message', async () => {
  const started = await start()
  const { cluster, threads, producerOf } = started
  const producer = await producerOf(root, 10)
  const leader = cluster.leader()
  const sends = Array.from({ length: 200 }, (_, at) => untilPasses(() => producer.send({ topic, body: `${at}` })))
  await sends[0]
  await Promise.all(threads.map((thread) => thread.terminate()))
  await Promise.all(sends)
  await untilPasses(() => producer.send({ topic, body: '200' }))
  const received = await consumeAll(started, 201)
  expect(new Set(received.map(String)).size).toBe(201)
  expect(threads).toHaveLength(4)
  expect(cluster.leader()).toBe(leader)
})

test('every thread serves a renewed certificate, and so does its replacement', async () => {
  const threads = watchIoThreads()
  const dir = temporaryDirectory()
  const install = (name: string): void => {
    for (const type of ['pem', 'key']) copyFileSync(certificatePath(`${name}.${type}`), join(dir, `own.${type}`))
  }
  install('node')
  const files = { 'tls.server.certPath': join(dir, 'own.pem'), 'tls.server.keyPath': join(dir, 'own.key') }
  const cluster = opened(await startCluster({ nodes: 1, properties: { ioThreads: '2', ...tlsProperties, ...files } }))
  const port = Number(cluster.nodes[0]?.address.split(':')[1])
  /** Connections that are open at the same time are spread over the threads. */
  async function expectServed(name: string): Promise<void> {
    const sockets = Array.from({ length: 6 }, () => tls.connect({ host: '127.0.0.1', port, rejectUnauthorized: false }))
    try {
      await Promise.all(sockets.map((socket) => once(socket, 'secureConnect')))
      const served = new Set(sockets.map((socket) => socket.getPeerCertificate().fingerprint256))
      expect([...served]).toEqual([new X509Certificate(pem(`${name}.pem`)).fingerprint256])
    } finally {
      for (const socket of sockets) socket.destroy()
    }
  }
  await expectServed('node')
  install('renewed')
  await untilPasses(() => expectServed('renewed'))
  await Promise.all(threads.map((thread) => thread.terminate()))
  await expectServed('renewed')
})

test('the VIP port is served, and a message has the address of its PROXY header', async () => {
  const port = (await freePorts(3)) + 2
  const properties = {
    ioThreads: '2',
    listenPort: `${port}`,
    vipChannel: 'true',
    proxyProtocolTrustedSources: '127.0.0.1',
  }
  const cluster = opened(await startCluster({ nodes: 1, properties }))
  await opened(new Admin({ namesrv: cluster.namesrv })).createTopic({ topic, queues: 1 })
  const sockets: Sockets = {
    ...nodeSockets,
    connect(endpoint, connected) {
      const socket = connect(endpoint, connected)
      socket.write('PROXY TCP4 127.0.0.9 127.0.0.1 4711 10911\r\n')
      return socket
    },
  }
  const client = opened(new RemotingClient({ sockets, clock: systemClock, log: silentLog }))
  const header = { a: 'senders', b: topic, c: 'TBW102', d: '1', e: '0', f: '0', g: '0', h: '0' }
  const request = { code: RequestCode.SEND_MESSAGE_V2, header, body: Buffer.from('hello') }
  expect((await client.invoke(`127.0.0.1:${port - 2}`, request, 30_000)).code).toBe(ResponseCode.SUCCESS)
  const pull = { consumerGroup: 'readers', topic, queueId: 0, queueOffset: 0, maxMsgNums: 1, sysFlag: 4 }
  const rest = { commitOffset: 0, suspendTimeoutMillis: 0, subscription: '*', subVersion: 0 }
  const { body } = await sendRaw(`127.0.0.1:${port}`, RequestCode.PULL_MESSAGE, { ...pull, ...rest })
  const { ip, port: bornPort } = decodeRecord(body, 0).bornHost
  expect(`${ip.join('.')}:${bornPort}`).toBe('127.0.0.9:4711')
})

test('the end of a thread ends no other', async () => {
  const { threads, producerOf } = await start()
  const sendOnEach = async (): Promise<unknown> => {
    const producers = await Promise.all([root, root, root, root].map((user) => producerOf(user, 10)))
    return Promise.all(producers.map((producer) => producer.send({ topic, body: 'x' })))
  }
  await threads[0]?.terminate()
  await untilPasses(sendOnEach)
  expect(threads.map(({ threadId }) => threadId !== -1)).toEqual([false, true, true])
})
