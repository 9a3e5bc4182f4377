/**
 * Tiered storage with real stores: S3 behind Toxiproxy, queue moves and restores. The rest is in
 * `test/sim/tier.test.ts`.
 */
import { renameSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test, vi } from 'vitest'
import { startTierStore, tierStoreSkipReason } from '../../../../chaos/tier-store.ts'
import { register as backupCommand } from '../../../../src/cli/commands/recovery/backup.ts'
import { register as statusCommand } from '../../../../src/cli/commands/cluster/status.ts'
import { register as tierCommand } from '../../../../src/cli/commands/cluster/tier.ts'
import { readNodes } from '../../../../src/client/admin/base/node-statuses.ts'
import { Access, Admin, AdminConnection, Messages, Producer, PushConsumer } from '../../../../src/client/index.ts'
import { present } from '../../../../src/lib/assert.ts'
import { systemRandom } from '../../../../src/lib/prng.ts'
import { takeBackup } from '../../../../src/tools/backup/take-backup.ts'
import { tierMembers } from '../../../../src/tools/doctor/tier.ts'
import { deleteExpired, tierStateOf } from '../../../../testkit/tier.ts'
import { opened } from '../../../support/open.ts'
import { temporaryDirectory } from '../../../support/temporary-directory.ts'
import { runWith } from '../../../support/terminal.ts'
import { until } from '../../../support/until.ts'
import { startRestored } from '../../support/restored-groups.ts'
import { bodies, Client } from '../../../gateway/amqp/harness.ts'
import { GrpcClient } from '../../../../testkit/grpc-client.ts'
import { type IndexCursor, indexPage } from '../../../../src/client/admin/messages/index-search.ts'
import { RequestCode } from '../../../../src/remoting/codes.ts'
import { startCluster } from '../../../support/cluster.ts'
import { PATIENT_SENDS } from '../../../support/tolerate-stalls.ts'

const raftmq = runWith([backupCommand, statusCommand, tierCommand])
const limits = { maxAgeMs: 365 * 24 * 3_600_000 }
const settings = (tierUrl: string) => ({ tierUrl, fileReservedTime: '0', mappedFileSizeCommitLog: '65536' })
const numbers = (count: number): number[] => Array.from({ length: count }, (_, at) => at)

async function clientsOf(namesrv: string) {
  const connection = opened(new AdminConnection({ namesrv }))
  const admin = new Admin(connection)
  const producer = opened(new Producer({ namesrv, ...PATIENT_SENDS }))
  await producer.start()
  let sent = 0
  const leader = async (broker: string) => present((await connection.brokerOf(broker)).addresses.get(0), 'a leader')
  const state = async (broker: string) => tierStateOf(await admin.runtimeInfo(await leader(broker)))
  return {
    connection,
    admin,
    messages: new Messages(connection),
    state,
    /** About a segment for every 30 messages. */
    async send(this: void, count: number): Promise<void> {
      const keys = numbers(count).map(() => sent++)
      await Promise.all(
        keys.map((key) => producer.send({ topic: 'T', keys: [`k${key}`], body: String(key).padEnd(2_000) })),
      )
    },
    /** Waits until the sealed segments are uploaded and deleted. */
    async expire(this: void, broker = 'broker-a'): Promise<void> {
      const { logStart } = await state(broker)
      await until(
        'segments are deleted',
        async () => {
          await deleteExpired(connection.invoke, await leader(broker))
          const now = await state(broker)
          return now.pendingBytes === 0 && now.logStart > logStart
        },
        80_000,
      )
    },
    /** The messages that a new consumer group receives. */
    async replay(this: void, count: number): Promise<number[]> {
      const consumer = new PushConsumer({
        namesrv,
        group: `g${systemRandom.integer(0, 1e9)}`,
        from: 'first',
      }).subscribe('T')
      const received = new Set<number>()
      try {
        await consumer.run(({ body }) => void received.add(Number(body.toString())))
        await until('the messages arrive', () => received.size >= count, 80_000)
      } finally {
        await consumer.close()
      }
      return [...received].sort((a, b) => a - b)
    },
  }
}

test.skipIf(tierStoreSkipReason() !== undefined)(
  'with S3, nothing is lost through an outage and a leader kill during an upload',
  async () => {
    const store = await startTierStore()
    onTestFinished(() => store.stop())
    for (const [name, value] of Object.entries(store.env)) vi.stubEnv(name, value)
    onTestFinished(() => void vi.unstubAllEnvs())
    const cluster = opened(await startCluster({ properties: settings(store.url) }))
    const { admin, messages, send, expire, replay, state } = await clientsOf(cluster.namesrv)
    await admin.createTopic({ topic: 'T', queues: 4, limits })
    await send(100)
    await expire()

    await store.disturb('down')
    await send(100)
    await expect(messages.byKey({ topic: 'T', key: 'k1' })).rejects.toThrow('BROKER_TIER_UNAVAILABLE')
    const failed = await raftmq(['tier', 'status', '-n', cluster.namesrv])
    expect([failed.error, failed.out]).toEqual([
      expect.stringContaining('error'),
      expect.stringContaining('ECONNREFUSED'),
    ])
    const replayed = replay(300)

    await store.heal()
    await store.disturb({ type: 'bandwidth', attributes: { rate: 10 }, stream: 'upstream' })
    await send(100)
    expect((await state('broker-a')).pendingBytes).toBeGreaterThan(0)
    cluster.kill(present(cluster.leader(), 'a leader'))
    await store.heal()
    await until('a new leader is registered', () => state('broker-a').catch(() => undefined))
    await expire()
    expect(await replayed).toEqual(numbers(300))
    expect(await replay(300)).toEqual(numbers(300))
    expect(await messages.byKey({ topic: 'T', key: 'k150' })).toHaveLength(1)
  },
)

test('a search goes on from the log into tiered storage, and lists each message once', async () => {
  const cluster = opened(await startCluster({ nodes: 1, properties: settings(join(temporaryDirectory(), 'tier')) }))
  const { connection, admin, expire } = await clientsOf(cluster.namesrv)
  await admin.createTopic({ topic: 'T', queues: 4, limits })
  await until('the route', () => admin.route('T'))
  const producer = opened(new Producer({ namesrv: cluster.namesrv, ...PATIENT_SENDS }))
  await producer.start()
  const messages = numbers(300).map((at) => ({ topic: 'T', keys: 'same', body: String(at).padEnd(1_000) }))
  for (let at = 0; at < 300; at += 10) await producer.sendBatch(messages.slice(at, at + 10))
  const found: number[] = []
  let cursor: IndexCursor | undefined
  do {
    const page = await indexPage(connection, { topic: 'T', index: 'key', key: 'same', cursor, limit: 7 })
    found.push(...page.messages.map(({ body }) => Number(body.toString())))
    // The log loses the place at which the search has stopped.
    if (found.length === 140) await expire()
    cursor = page.cursor
  } while (cursor !== undefined)
  expect(found.toSorted((a, b) => a - b)).toEqual(numbers(300))
})

test('JMS and gRPC consumers receive tiered messages, and a JMS consumer waits while they cannot be read', async () => {
  const tierUrl = join(temporaryDirectory(), 'tier')
  const cluster = opened(await startCluster({ nodes: 1, amqp: true, grpc: true, properties: settings(tierUrl) }))
  const { connection, admin, send, expire, state } = await clientsOf(cluster.namesrv)
  for (const topic of ['T', 'jobs']) await admin.createTopic({ topic, queues: 1, limits })
  const jms = new Client(cluster)
  const grpc = opened(new GrpcClient(cluster.grpc ?? ''))
  await jms.send('jobs', 'first', 'second')
  await admin.createGroup('receivers')
  const header = { consumerGroup: 'receivers', topic: 'T', queueId: 0, commitOffset: 0 }
  await connection.invoke(cluster.nodes[0]?.address ?? '', { code: RequestCode.UPDATE_CONSUMER_OFFSET, header })
  await send(100)
  await expire()
  renameSync(tierUrl, `${tierUrl}.away`)
  const received = (await jms.receiver('jobs')).take(2)
  await until('a read has failed', async () =>
    (await state('broker-a')).failures.some(({ activity }) => activity === 'read'),
  )
  renameSync(`${tierUrl}.away`, tierUrl)
  expect(bodies(await received)).toEqual(['first', 'second'])
  expect(Number((await grpc.receive('T', 'receivers')).messages[0]?.body.toString())).toBe(0)
})

test('a static queue takes its tiered messages to another group', async () => {
  const cluster = opened(await startCluster({ nodes: 1, brokers: 2, properties: settings(temporaryDirectory()) }))
  const { admin, send, expire, replay, state } = await clientsOf(cluster.namesrv)
  await admin.createStaticTopic('T', { queueCount: 1, limits })
  const from = (await admin.staticTopics())[0]?.queues[0]?.brokerName ?? ''
  const to = from === 'broker-a' ? 'broker-b' : 'broker-a'
  await send(100)
  await expire(from)
  await admin.moveQueue('T', 0, to)
  await until('the source has given up its objects', async () => (await state(from)).objects === 0)
  await send(50)
  await expire(to)
  expect(await replay(150)).toEqual(numbers(150))
})

test('a group that is restored from a backup reads the objects of the original, which keeps them', async () => {
  const tierUrl = temporaryDirectory()
  const cluster = opened(await startCluster({ nodes: 1, properties: settings(tierUrl) }))
  const original = await clientsOf(cluster.namesrv)
  await original.admin.createTopic({ topic: 'T', queues: 2, limits })
  await original.send(100)
  await original.expire()
  const file = join(temporaryDirectory(), 'backup')
  const backup = await raftmq(['backup', 'create', file, '--broker', 'broker-a', '-n', cluster.namesrv])
  expect(backup.error).toBeUndefined()
  await original.admin.deleteTopic('T')
  await until('the original has given up its objects', async () => (await original.state('broker-a')).objects === 0)
  expect((await raftmq(['tier', 'status', '-n', cluster.namesrv])).out).toContain(
    'keeps the objects of its backups until',
  )

  const namesrv = await startRestored(file, settings(tierUrl))
  const copy = await clientsOf(namesrv)
  const { writer } = await until('the copy has seen the claim of the original', async () => {
    return tierMembers(await readNodes(copy.admin))[0]?.otherWriters[0]
  })
  expect(await copy.replay(100)).toEqual(numbers(100))
  expect((await raftmq(['status', '-n', namesrv])).out).toContain('broker-a: 1 tiered topic')
  const release = ['tier', 'release', writer, '--yes', '--broker', 'broker-a', '-n', namesrv]
  expect((await raftmq(release)).error).toContain('repeat with --force')
  expect((await raftmq([...release, '--force'])).error).toBeUndefined()
})

test('a refused backup holds no objects', async () => {
  const initAuthenticationUser = '{"username":"root","password":"root-secret"}'
  const security = { authenticationEnabled: 'true', authorizationEnabled: 'true', initAuthenticationUser }
  const { namesrv } = opened(
    await startCluster({ nodes: 1, properties: { ...settings(temporaryDirectory()), ...security } }),
  )
  const as = (user: string) => opened(new AdminConnection({ namesrv, accessKey: user, secretKey: `${user}-secret` }))
  const root = as('root')
  const admin = new Admin(root)
  const access = new Access(root)
  await access.createUser('app', { password: 'app-secret' })
  await access.setAcl('app', [{ resource: '*', actions: ['All'], sourceIps: [], decision: 'Allow' }])
  await admin.createTopic({ topic: 'T', queues: 1, limits })
  const state = async () => tierMembers(await readNodes(admin))[0]
  await until('the topic is tiered', async () => (await state())?.topics === 1)
  const backup = { group: await root.brokerOf('broker-a'), path: join(temporaryDirectory(), 'backup') }
  await expect(takeBackup({ ...backup, connection: as('app') })).rejects.toThrow('only a super user')
  expect((await state())?.heldUntilMs).toBeUndefined()
  await takeBackup({ ...backup, connection: root })
  expect((await state())?.heldUntilMs).toBeDefined()
})

test('a backup before the first tiered topic holds the objects that follow it', async () => {
  const cluster = opened(await startCluster({ nodes: 1, properties: settings(temporaryDirectory()) }))
  const { admin, state } = await clientsOf(cluster.namesrv)
  expect(
    (await raftmq(['backup', 'create', temporaryDirectory(), '--incremental', '-n', cluster.namesrv])).error,
  ).toBeUndefined()
  await admin.createTopic({ topic: 'T', queues: 1, limits })
  await until('the topic is tiered', async () => (await state('broker-a')).topics === 1)
  expect((await state('broker-a')).heldUntilMs).toBeDefined()
})
