/** What the tools report about a cluster of several broker groups. */
import { expect, onTestFinished, test, vi } from 'vitest'
import { MetadataCopier } from '../../../src/broker/foundation/cluster/metadata-copier.ts'
import { register as config } from '../../../src/cli/commands/cluster/config.ts'
import { register as group } from '../../../src/cli/commands/messages/group.ts'
import { Access, Admin, AdminConnection, GroupOffsets, Producer } from '../../../src/client/index.ts'
import { sleep, systemClock } from '../../../src/lib/clock.ts'
import { silentLog } from '../../../src/lib/log.ts'
import { localNamesrvOptions } from '../../../src/local-cluster/cluster-directory.ts'
import { startNamesrv } from '../../../src/process/start-namesrv.ts'
import { freePorts } from '../../../testkit/ports.ts'
import { commandsOf } from '../../docs/pages.ts'
import { opened } from '../../support/open.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { runWith } from '../../support/terminal.ts'
import { until } from '../../support/until.ts'
import { Api, basic, consoleOf } from '../http-api/harness.ts'
import { root, SeparateGroups } from '../support/separate-groups.ts'
import { startCluster } from '../../support/cluster.ts'

const cli = runWith([config, group])
const A = 'broker-a'
const B = 'broker-b'
const C = 'broker-c'
const queue = (brokerName: string, queueId: number) => ({ topic: 'orders', brokerName, queueId })

async function withMetrics() {
  const port = await freePorts(1)
  const properties = {
    metricsExporterType: 'PROM',
    metricsPromExporterHost: '127.0.0.1',
    metricsPromExporterPort: String(port),
  }
  /** The value of the first sample of `name` that has `label`. */
  const read = async (name: string, label: string): Promise<string | undefined> =>
    (await (await fetch(`http://127.0.0.1:${port}/metrics`)).text())
      .split('\n')
      .find((line) => line.startsWith(`${name}{`) && line.includes(label))
      ?.split(' ')
      .at(-1)
  return { properties, read }
}

const kindsOf = async (admin: Admin): Promise<string> =>
  (await admin.health()).problems.map(({ kind, subject }) => `${kind} ${subject}`).join()

test('lag counts the queues of a broker group in which the consumer group has no offsets', async () => {
  const cluster = opened(await startCluster({ brokers: 2, nodes: 1 }))
  const { namesrv } = cluster
  const connection = opened(new AdminConnection({ namesrv }))
  const admin = new Admin(connection)
  await admin.createTopic({ topic: 'orders', queues: 2 })
  await admin.createGroup('billing')
  await until('the topic is routed', async () => (await admin.route('orders'))?.writeQueues.length === 4)
  const producer = opened(new Producer({ namesrv, group: 'shop' }))
  await producer.start()
  for (const target of [queue('broker-a', 1), queue('broker-b', 0), queue('broker-b', 0), queue('broker-b', 1)]) {
    await producer.send({ topic: 'orders', body: 'x', queue: target })
  }
  await new GroupOffsets(connection).commit('billing', { queue: queue('broker-a', 0), queueOffset: 0 })

  expect((await admin.groupStats('billing')).map(({ lag }) => lag)).toEqual([0, 1, 2, 1])
  expect((await cli(['group', 'lag', '--broker', 'broker-b', '-n', namesrv])).notes).toBe('total lag: 3 messages\n')
  expect((await cli(['group', 'lag', '--broker', 'broker-a', '-n', namesrv])).notes).toBe('total lag: 1 message\n')
  const api = new Api(opened(await consoleOf(namesrv)))
  expect((await api.call('getGroup', { group: 'billing' })).lag).toBe(4)

  const down = `127.0.0.1:${await freePorts(1)}`
  const { error } = await cli(['config', 'kv', 'set', 'space', 'key', 'value', '-n', `${down};${namesrv}`])
  expect(error).toContain(`the change was applied to ${namesrv}, but failed on ${down} (cannot reach`)
})

test('a missing group is reported with its topics, by a group that has restarted since, and fails the commands that need it', async () => {
  const groups = await SeparateGroups.start(A, B)
  const admin = groups.admin()
  await admin.createTopic({ topic: 'orders', queues: 1 })
  await admin.createTopic({ topic: 'only-b', broker: B })
  await admin.createStaticTopic('static-a', { queueCount: 1, brokerNames: [A] })
  await admin.createStaticTopic('static-b', { queueCount: 1, brokerNames: [B] })
  await admin.createGroup('billing')
  const producer = opened(new Producer({ namesrv: groups.namesrv, ...root }))
  await producer.start()
  await producer.send({ topic: 'automatic', body: 'x', queue: { topic: 'automatic', brokerName: A, queueId: 0 } })
  await producer.send({ topic: 'orders', body: 'x', queue: { topic: 'orders', brokerName: B, queueId: 0 } })
  await new GroupOffsets(groups.connect()).commit('billing', {
    queue: { topic: 'orders', brokerName: A, queueId: 0 },
    queueOffset: 0,
  })
  const access = new Access(groups.connect())
  await access.createUser('app', { password: 'secret' })
  await access.setAcl(
    'app',
    ['Topic:*', 'Group:*'].map((resource) => ({ resource, actions: ['All'], sourceIps: [], decision: 'Allow' })),
  )
  await until('both groups have reported their topics', async () => {
    const { topics } = await groups.call(B, 'describeHealth', { namesOf: [A, B] })
    return topics.map(({ names }) => names.join()).join(' ') === 'automatic,orders,static-a only-b,orders,static-b'
  })
  const documented = commandsOf('scaling.md', 'Missing groups').map((line) => line.replace('raftmq ', ''))
  expect(documented).toEqual(['status', 'doctor'])
  expect((await groups.run('status')).error).toBeUndefined()
  expect((await groups.run('doctor')).out).toMatch(/^ok +broker groups$/m)

  const metrics = await withMetrics()
  await groups.stop(B)
  await groups.start(B, metrics.properties)
  await until(
    'the metrics show the lag',
    async () => (await metrics.read('rocketmq_consumer_lag_messages', 'billing')) === '1',
    45_000,
  )
  expect(await metrics.read('raftmq_broker_group_up', A)).toBe('1')

  await groups.stop(A)
  await groups.stop(B)
  await groups.start(B, metrics.properties)
  for (const command of documented) {
    const { out, error } = await groups.run(command)
    expect(error).toBeDefined()
    expect(out).toMatch(/error: broker-a is missing: .*n0 127.*; affected topics: automatic, orders, static-a\n/)
    expect(out).toContain('error: broker-a is the metadata group, so users')
  }
  await until(
    'the metrics show it',
    async () => (await metrics.read('raftmq_broker_group_up', `broker_group="${A}"`)) === '0',
  )
  expect(await metrics.read('raftmq_broker_group_topics', `broker_group="${A}"`)).toBe('3')
  const api = new Api(opened(await consoleOf(groups.namesrv)), basic(root.accessKey, root.secretKey))
  expect(await api.call('getCluster', {})).toMatchObject({
    health: 'unavailable',
    brokers: [
      { broker: A, isMissing: true, isMetadataGroup: true, topicCount: 3, nodes: [{ id: 'n0', up: false }] },
      { broker: B, isMissing: false, health: 'healthy' },
    ],
    problems: [{ kind: 'groupMissing' }, { kind: 'metadataUnavailable' }],
  })

  expect((await groups.run('clean log --yes')).error).toContain(`applied to ${B}, but failed on ${A} (${A} is missing`)
  expect((await groups.run(`clean log --yes --broker ${B}`)).error).toBeUndefined()
  expect((await groups.run('topic show orders')).notes).toContain(`missing broker groups: ${A}`)
  const offsets = new GroupOffsets(groups.connect({ accessKey: 'app', secretKey: 'secret' }))
  await expect(offsets.reset({ group: 'billing', topic: 'orders', to: 'last' })).rejects.toMatchObject({
    applied: [B],
    failed: [A],
  })
  expect(await offsets.reset({ group: 'billing', topic: 'only-b', to: 'last' })).toHaveLength(4)
})

test('a name server that only the brokers know is expected too', async () => {
  const groups = await SeparateGroups.start()
  const second = opened(await startNamesrv(localNamesrvOptions(temporaryDirectory(), 0), silentLog))
  const address = `127.0.0.1:${second.port}`
  const metrics = await withMetrics()
  await groups.start(A, { namesrvAddr: `${groups.namesrv};${address}`, ...metrics.properties })
  const api = new Api(opened(await consoleOf(groups.namesrv)), basic(root.accessKey, root.secretKey))
  expect(await api.call('getCluster', {})).toMatchObject({
    health: 'healthy',
    nameServers: [{}, { address, error: null }],
  })

  await second.close()
  await until('the metrics show it', async () => (await metrics.read('raftmq_namesrv_up', address)) === '0')
  expect((await groups.run('status')).error).toBe(`name server ${address} is unreachable: connection refused`)
  expect((await groups.run('doctor')).out).toContain(`error: name server ${address} is unreachable`)
  await until('the console shows it', async () => (await api.call('getCluster', {})).health === 'degraded')
})

test('groups that cannot serve the users of the cluster are reported', async () => {
  const groups = await SeparateGroups.start(A, B)
  const admin = groups.admin()
  const copying = vi.spyOn(MetadataCopier.prototype, 'catchUp').mockResolvedValue()
  onTestFinished(() => copying.mockRestore())
  await groups.call(A, 'createUser', { username: 'app', password: 'secret' })
  expect(await kindsOf(admin)).toBe(`groupStale ${B}`)
  copying.mockRestore()
  await until('it has caught up', async () => (await kindsOf(admin)) === '')

  await groups.stop(A)
  await groups.launch(C)
  await until('it is reported', async () =>
    (await groups.run('status')).out.match(/broker-c (is joining|rejects this user)/),
  )
  await groups.stop(B)
  await groups.wipe(C)
  await groups.start(C)
  await groups.call(C, 'createUser', { username: 'other', password: 'secret' })
  for (const name of [A, B]) await groups.start(name)
  await until('it is reported', async () => (await kindsOf(admin)) === `groupSeparate ${C}`)
  expect((await groups.run('doctor')).out).toContain(`fix: Run "raftmq cluster merge --broker ${C} --to-broker ${A}"`)
})

test('a draining group is a warning, and a removed one is no longer expected', async () => {
  const groups = await SeparateGroups.start(A, B)
  const api = new Api(opened(await consoleOf(groups.namesrv)), basic(root.accessKey, root.secretKey))
  await groups.admin().drainBrokerGroup(B)
  expect(await groups.run('status')).toMatchObject({
    error: undefined,
    out: expect.stringContaining(`warning: ${B} is draining`),
  })
  expect(await api.call('getCluster', {})).toMatchObject({ health: 'healthy', brokers: [{}, { state: 'draining' }] })

  await groups.stop(B)
  expect((await groups.run('status')).error).toContain(`${B} is missing`)
  expect((await groups.run(`cluster remove ${B} --force --yes`)).error).toBeUndefined()
  expect((await groups.run('status')).error).toBeUndefined()
  expect((await groups.run('clean log --yes')).error).toBeUndefined()
  await until('the console forgets it', async () => (await api.call('getCluster', {})).brokers.length === 1)
})

test('the console takes the time of an election that it has not watched from the nodes', async () => {
  const cluster = opened(await startCluster())
  let aheadMs = 0
  const clock = {
    ...systemClock,
    monotonicMs: () => systemClock.monotonicMs() + aheadMs,
    every: () => ({ cancel() {} }),
  }
  const api = new Api(opened(await consoleOf(cluster.namesrv, { clock })))
  await api.call('getCluster', {})
  const to = cluster.nodes.find((node) => node !== cluster.leader())?.id ?? ''
  await opened(new Admin({ namesrv: cluster.namesrv })).transferLeader({ broker: A, to })
  await cluster.ready()
  await sleep(systemClock, 3_000)
  // The margin allows for the delay of a response, which makes an election appear later.
  const returnedAtMs = systemClock.nowMs() - 100
  aheadMs = 600_000
  expect((await api.call('getCluster', {})).brokers[0]?.leader).toBe(to)
  const { items } = await api.call('listEvents', {})
  expect(items[0]).toMatchObject({ type: 'leaderElected', node: to })
  expect(items.filter(({ type, atMs }) => type !== 'leaderElected' || atMs > returnedAtMs)).toEqual([])
})
