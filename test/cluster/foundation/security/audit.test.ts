import { expect, test } from 'vitest'
import { readAuditLog } from '../../../../src/client/admin/access/audit.ts'
import { Admin, AdminConnection } from '../../../../src/client/index.ts'
import { present } from '../../../../src/lib/assert.ts'
import { RequestCode } from '../../../../src/remoting/codes.ts'
import { opened } from '../../../support/open.ts'
import { until } from '../../../support/until.ts'
import { SeparateGroups } from '../../support/separate-groups.ts'
import { startCluster } from '../../../support/cluster.ts'

test('keeps the entries of the leader and of followers through a transfer, a leader kill and a restart', async () => {
  const cluster = opened(await startCluster())
  const connection = opened(new AdminConnection({ namesrv: cluster.namesrv }))
  const admin = new Admin(connection)
  const listed = (...actions: string[]): Promise<unknown> =>
    until(`the entries of ${actions.join(', ')}`, async () => {
      const listing = await readAuditLog(connection, { outcome: 'succeeded', limit: 10 }).catch(() => undefined)
      return actions.every((action) => listing?.entries.some((entry) => entry.action === action) === true)
    })
  const follower = present(
    cluster.nodes.find((node) => node !== cluster.leader()),
    'a follower',
  )
  await admin.createTopic({ topic: 'T' })
  const body = Buffer.from('fileReservedTime=48')
  await connection.invoke(follower.address, { code: RequestCode.UPDATE_BROKER_CONFIG, body })
  await admin.transferLeader({ broker: 'broker-a', to: follower.id })
  const actions = ['defineTopic', 'updateConfig', 'transferLeadership']
  await listed(...actions)
  cluster.kill(follower)
  await listed(...actions)
  for (const node of cluster.nodes) if (node !== follower) await cluster.stop(node)
  await Promise.all(cluster.nodes.map((node) => cluster.restart(node)))
  await listed(...actions)
})

test('merges the entries of two groups, which a user without permissions can neither read nor forge', async () => {
  const groups = await SeparateGroups.start('a', 'b')
  await groups.call('b', 'createUser', { username: 'eve', password: 'hunter2' })
  await groups.call('b', 'deleteTopic', { topic: 'one' })
  const eve = groups.connect({ accessKey: 'eve', secretKey: 'hunter2' })
  const denied = { code: RequestCode.DELETE_TOPIC_IN_BROKER, header: { topic: 'two' } }
  await expect(eve.leader(await eve.brokerOf('a'), denied)).rejects.toThrow('no permission')
  await expect(readAuditLog(eve, { limit: 1 })).rejects.toThrow('no permission')
  await expect(new Admin(eve).call('a', 'putAuditEntry')).rejects.toThrow('not a public operation')

  const connection = groups.connect()
  await until('the denial', async () => (await readAuditLog(connection, { limit: 9 })).entries.length === 3)
  const first = await readAuditLog(connection, { limit: 2 })
  const second = await readAuditLog(connection, { limit: 2, before: first.cursor })
  expect(second.cursor).toBeUndefined()
  expect([...first.entries, ...second.entries]).toMatchObject([
    { broker: 'a', user: 'eve', address: '127.0.0.1', action: 'deleteTopic', outcome: 'denied' },
    { broker: 'b', user: 'root', userVerified: true, input: '{"topic":"one"}', outcome: 'succeeded' },
    { broker: 'a', user: 'root', action: 'createUser', input: expect.not.stringContaining('hunter2') },
  ])
  expect((await groups.run('audit --user eve')).out).toMatch(
    /\n\S+Z +eve +127\S+ +a n0 +deleteTopic +denied .*two"}\n$/,
  )
  await groups.stop('b')
  expect(String((await groups.run('audit')).error)).toContain('lacks the entries of b')
})
