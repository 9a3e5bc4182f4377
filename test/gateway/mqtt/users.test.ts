/** Who may connect, and the isolation of users that choose the same names. */
import { afterAll, afterEach, beforeAll, expect, test } from 'vitest'
import { Access } from '../../../src/client/admin/access/access.ts'
import { AdminConnection } from '../../../src/client/admin/base/connection.ts'
import type { Cluster } from '../../../src/index.ts'
import { addressesOf, Clients, PERSISTENT, startMqttCluster } from './harness.ts'

const password = 'the-secret'
const GRANTS = {
  nobody: [],
  shop: [
    ['Topic:orders', 'All', 'Allow'],
    ['Topic:MQTT', 'All', 'Allow'],
  ],
  viewer: [['Topic:MQTT/*', 'Get', 'Allow']],
  revoked: [
    ['Topic:*', 'All', 'Allow'],
    ['Topic:MQTT/*', 'All', 'Deny'],
  ],
  sensor: [
    ['Topic:MQTT/home/door', 'Pub', 'Allow'],
    ['Topic:MQTT/*', 'All', 'Deny'],
  ],
  ann: [['Topic:MQTT/home/*', 'All', 'Allow']],
  bob: [['Topic:*', 'All', 'Allow']],
} as const
const as = (username: keyof typeof GRANTS) => ({ username, password: Buffer.from(password) })

let cluster: Cluster
let clients: Clients
beforeAll(async () => {
  const initAuthenticationUser = JSON.stringify({ username: 'root', password })
  const properties = { authenticationEnabled: 'true', authorizationEnabled: 'true', initAuthenticationUser }
  cluster = await startMqttCluster({ nodes: 1, properties })
  clients = new Clients(addressesOf(cluster))
  const connection = new AdminConnection({ namesrv: cluster.namesrv, accessKey: 'root', secretKey: password })
  const access = new Access(connection)
  for (const [username, grants] of Object.entries(GRANTS)) {
    await access.createUser(username, { password })
    for (const [resource, action, decision] of grants) {
      await access.setAcl(username, [{ resource, actions: [action], sourceIps: [], decision }])
    }
  }
  connection.close()
})
afterEach(() => clients.close())
afterAll(() => cluster.close())

test.each([
  ['nobody', 0x87],
  ['shop', 0x87],
  ['viewer', 0x87],
  ['revoked', 0x87],
  ['sensor', 0],
  ['ann', 0],
  ['bob', 0],
] as const)('answers the CONNECT of %s with reason code %i', async (username, reasonCode) => {
  expect((await clients.open().connect(as(username))).reasonCode).toBe(reasonCode)
})

test('a client id does not reach the session or the will of another user', async () => {
  const options = { clientId: 'same', ...PERSISTENT }
  const ann = await clients.connect({
    ...as('ann'),
    ...options,
    will: { topic: 'home/will', payload: Buffer.from('x') },
  })
  await ann.subscribe('home/#', { nl: true })
  const bob = clients.open()
  expect(await bob.connect({ ...as('bob'), ...options })).toMatchObject({ reasonCode: 0, sessionPresent: false })
  await ann.publish('home/a', 'own')
  for (const payload of ['foreign', 'end']) await bob.publish('home/a', payload)
  expect(await ann.receiveUntil('end')).toEqual(['foreign'])
  await ann.disconnect()
  await clients.connect({ ...as('bob'), clientId: 'same' })
  expect((await clients.open().connect({ ...as('ann'), ...options })).sessionPresent).toBe(true)
})

test('a shared subscription does not give messages to another user', async () => {
  const members = [await clients.connect(as('ann')), await clients.connect(as('bob'))]
  for (const member of members) await member.subscribe('$share/workers/home/jobs')
  for (const payload of ['1', '2', 'end']) await members[0]?.publish('home/jobs', payload)
  for (const member of members) expect(await member.receiveUntil('end')).toEqual(['1', '2'])
})
