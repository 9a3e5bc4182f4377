/** A node whose client connections are on I/O threads. Any other test runs that way with `TEST_IO_THREADS=2`. */
import { randomBytes } from 'node:crypto'
import { expect, onTestFinished, test, vi } from 'vitest'
import { Access, Admin, AdminConnection, Producer, PushConsumer } from '../../../src/client/index.ts'
import { Signatures } from '../../../src/remoting/signature.ts'
import { tlsProperties } from '../../support/certificates.ts'
import { startCluster } from '../../support/cluster.ts'
import { watchIoThreads } from '../../support/io-threads.ts'
import { opened } from '../../support/open.ts'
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
