/** Clients that reach a gateway without sending it their settings, as most SDKs do after a reconnect. */
import { describe, expect, test } from 'vitest'
import { Admin } from '../../../src/client/admin/admin.ts'
import { readNodes } from '../../../src/client/admin/base/node-statuses.ts'
import { present } from '../../../src/lib/assert.ts'
import { orphanedTransactions } from '../../../src/tools/doctor/transactions.ts'
import { GrpcClient, type GrpcClientOptions, message } from '../../../testkit/grpc-client.ts'
import { sendRaw } from '../../../testkit/raw-request.ts'
import { securedCluster, startProxy } from '../../cluster/support/proxy-fixture.ts'
import { opened } from '../../support/open.ts'
import { until } from '../../support/until.ts'
import { grpcCluster } from './harness.ts'

describe.each(['a follower', 'a proxy'])('at %s', (where) => {
  async function start() {
    const properties = { transactionCheckInterval: '100', transactionTimeOut: '1' }
    const nodes = where === 'a proxy' ? 1 : 3
    const cluster = await securedCluster({ nodes, grpc: true, flush: 'async', properties })
    const admin = opened(new Admin({ namesrv: cluster.namesrv }))
    await admin.createTopic({ topic: 'half', messageType: 'TRANSACTION' })
    const leader = await until('the group has a leader', () => cluster.leader())
    const address =
      where === 'a proxy'
        ? `127.0.0.1:${(await startProxy(cluster.namesrv)).proxy.grpcPort}`
        : present(cluster.grpc?.split(';')[(cluster.nodes.indexOf(leader) + 1) % 3], 'a follower')
    const connect = (id: string) => opened(new GrpcClient(address, { headers: { 'x-mq-client-id': id } }))
    const any = connect('any')
    await until('the topic has a route', async () => (await any.call('QueryRoute', ROUTE)).code === 'OK')
    return { admin, leader, connect }
  }

  const ROUTE = { topic: { name: 'half' } }

  test('a receive or a heartbeat makes a consumer a member of its group', async () => {
    const { leader, connect } = await start()
    const hasMember = async (id: string): Promise<boolean> =>
      (await sendRaw(leader.address, 38, { consumerGroup: 'G' })).body.includes(`"${id}"`)
    void connect('receiving').receive('half', 'G')
    await until('the receiving consumer is listed', () => hasMember('receiving'))
    const idle = connect('idle')
    await until('the idle consumer is listed', async () => {
      expect((await idle.call('Heartbeat', { clientType: 3, group: { name: 'G' } })).code).toBe('OK')
      return hasMember('idle')
    })
  })

  test('doctor names a transaction until its producer opens a silent stream, which gets the first check', async () => {
    const { admin, connect } = await start()
    const problems = async (): Promise<string[]> => {
      const nodes = (await readNodes(admin)).map((node) => ({ ...node, config: undefined, isOpen: false }))
      const observed = nodes.map((node) => ({ ...node, clockOffset: undefined }))
      return Array.from(orphanedTransactions({ nodes: observed, nowMs: 0 }), ({ problem }) => problem)
    }
    await connect('gone').send(message('half', 'pending', { messageType: 4, messageId: 'ID1' }))
    // This gateway has seen neither the settings nor a send of this producer.
    const producer = connect('producer')
    await producer.call('Heartbeat', { clientType: 1 })
    await producer.call('QueryRoute', ROUTE)
    expect(await until('doctor has a finding', async () => (await problems())[0])).toBe(
      'no producer can be asked about 1 undecided transaction of half on broker-a; the oldest is ID1, begun 0 s ago',
    )
    const { first, stream } = producer.telemetry()
    const check = (await first).reply.recoverOrphanedTransactionCommand
    expect(check?.message.body.toString()).toBe('pending')
    await until('doctor has no finding', async () => (await problems()).length === 0)
    stream.cancel()
  })
})

test('ends a silent stream without valid credentials at once', async () => {
  const user = { username: 'root', password: 'secret' }
  const properties = { authenticationEnabled: 'true', initAuthenticationUser: JSON.stringify(user) }
  const servers = opened(await grpcCluster({ nodes: 1, properties }, user))
  const attempts: GrpcClientOptions[] = [{}, { user: { ...user, password: 'wrong' } }]
  for (const options of attempts) {
    expect((await servers.connect(0, options).telemetry().first).code).toBe('grpc:PERMISSION_DENIED')
  }
})
