import { readFileSync } from 'node:fs'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { Access } from '../../../src/client/admin/access/access.ts'
import { AdminConnection } from '../../../src/client/admin/base/connection.ts'
import type { Cluster } from '../../../src/local-cluster/in-process-cluster.ts'
import { certificatePath } from '../../interop/support/tls-servers.ts'
import { amqpCluster, bodies, Client } from './harness.ts'

const password = 'secret'
let cluster: Cluster

beforeAll(async () => {
  const properties = {
    authenticationEnabled: 'true',
    authorizationEnabled: 'true',
    initAuthenticationUser: JSON.stringify({ username: 'root', password }),
    'tls.server.mode': 'permissive',
    'tls.server.certPath': certificatePath('node.pem'),
    'tls.server.keyPath': certificatePath('node.key'),
  }
  cluster = await amqpCluster({ nodes: 1, properties })
  const connection = new AdminConnection({ namesrv: cluster.namesrv, accessKey: 'root', secretKey: password })
  const access = new Access(connection)
  for (const [username, action] of Object.entries({ writer: 'Pub', reader: 'Sub' })) {
    await access.createUser(username, { password })
    await access.setAcl(username, [{ resource: 'Topic:open*', actions: [action], sourceIps: [], decision: 'Allow' }])
  }
  connection.close()
})
afterAll(() => cluster.close())

const as = (username: string): Client => new Client(cluster, 0, { username, password, container_id: 'shared' })

test.each([{}, { username: 'anonymous' }, { username: 'root', password: 'wrong' }])('refuses %j', async (options) => {
  expect(await new Client(cluster, 0, options).closed).toBe('amqp:unauthorized-access')
})

test('Pub and Sub on the topic are enough, and required', async () => {
  const writer = as('writer')
  const reader = as('reader')
  await writer.send('open.orders', 'x')
  expect(bodies(await (await reader.receiver('open.orders')).take(1))).toEqual(['x'])
  for (const refused of [
    () => writer.sender('closed'),
    () => writer.receiver('open.orders'),
    () => writer.receiver({ address: 'open.orders', distribution_mode: 'copy' }),
    () => reader.sender('open.orders'),
    () => reader.receiver('topic://closed'),
    () => reader.receiver({ address: '', dynamic: true }),
  ]) {
    await expect(refused()).rejects.toThrow('unauthorized-access')
  }
  const relay = await writer.sender({})
  expect(await writer.transfer(relay, { to: 'closed', body: 1 })).toBe('amqp:unauthorized-access')
  expect(await writer.transfer(relay, { to: 'open', body: 1, user_id: 'root' })).toBe('amqp:unauthorized-access')
})

const durable = (client: Client, topic: string) =>
  client.receiver({ address: `topic://${topic}`, durable: 2 }, { name: 'name' })

test('each user has its own durable subscriptions', async () => {
  const root = as('root')
  await durable(root, 'open.own')
  await root.close()
  await as('writer').send('topic://open.own', 'kept')
  await durable(as('reader'), 'open.other')
  expect(bodies(await (await durable(as('root'), 'open.own')).take(1))).toEqual(['kept'])
})

const sole = (username: string): Client =>
  new Client(cluster, 0, {
    username,
    password,
    container_id: 'sole',
    desired_capabilities: ['sole-connection-for-container'],
  })

test('each user has its own client ids', async () => {
  const first = sole('writer')
  const second = sole('root')
  for (const client of [first, second, first]) await client.send('open.sole', 'x')
  expect([first, second].map(({ connection }) => connection.is_open())).toEqual([true, true])
})

test('serves TLS with the certificate of the client port', async () => {
  const ca = readFileSync(certificatePath('authority.pem'))
  const client = new Client(cluster, 0, { username: 'writer', password, transport: 'tls', servername: 'localhost', ca })
  await client.send('open.tls', 'x')
  expect(client.connection.get_tls_socket()).toMatchObject({ authorized: true })
})
