/** The behaviour of a broker that every protocol must expose, on every node. Runs against a real three-node group. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { freePorts } from '../../../testkit/ports.ts'
import { opened } from '../../support/open.ts'
import { until } from '../../support/until.ts'
import { features } from '../../../src/broker/features.ts'
import type { AnyFeature } from '../../../src/broker/foundation/api/feature.ts'
import { isExtension } from '../../../src/broker/foundation/api/layers.ts'
import { type Driver, drivers, PASSWORD, type Queue, TestSession, remotingDriver } from './drivers.ts'
import { GRPC_PORT_OFFSET, grpcDriver } from './grpc-driver.ts'
import { localNamesrvOptions } from '../../../src/local-cluster/cluster-directory.ts'
import { startNamesrv } from '../../../src/process/start-namesrv.ts'
import type { Namesrv } from '../../../src/namesrv/namesrv.ts'
import type { RunningBroker } from '../../../src/server/running-broker.ts'
import { present } from '../../../src/lib/assert.ts'
import { callAsync, type OperationName, type RequestOf, type ResultOf } from '../../../testkit/operations.ts'
import { ClusterSecret } from '../../../src/domain/cluster-secret.ts'
import { silentLog } from '../../../src/lib/log.ts'
import { systemClock } from '../../../src/lib/clock.ts'
import { systemRandom } from '../../../src/lib/prng.ts'
import { startBroker } from '../../../src/server/main.ts'
import { type StoredMessage, decodeRecord } from '../../../src/message/record.ts'
import { decodeOffsetMessageId } from '../../../src/message/message-id.ts'
import { topicConfig } from '../../../src/broker/foundation/metadata/topics.ts'
import { nodeConfiguration } from '../../support/cluster.ts'

const MAX_MESSAGE_BYTES = 4_096
let directory: string
let nodes: RunningBroker[] = []
let namesrv: Namesrv
let names = 0

function nodeIn(role: string): RunningBroker {
  return present(
    nodes.find(({ status }) => status.role === role),
    'a node has that role',
  )
}

function call<Name extends OperationName>(
  role: string,
  operation: Name,
  request: RequestOf<Name>,
  session = new TestSession(),
): Promise<ResultOf<Name>> {
  return callAsync(nodeIn(role).api, operation, { principal: { username: 'root' }, session }, request)
}

async function startGroup(list: readonly AnyFeature[]): Promise<void> {
  directory = mkdtempSync(join(tmpdir(), 'raftmq-contract-'))
  const port = await freePorts(9)
  const clusterSecret = new ClusterSecret('0123456789abcdef0123456789abcdef', 'the test')
  const parts = { log: silentLog, clock: systemClock, random: systemRandom, pid: process.pid, clusterSecret }
  namesrv = await startNamesrv(localNamesrvOptions(directory, 0), silentLog)
  const ids = [0, 1, 2]
  nodes = await Promise.all(
    ids.map((id) => {
      const properties = {
        brokerName: 'broker-a',
        enableDLegerCommitLog: true,
        dLegerSelfId: `n${id}`,
        dLegerPeers: ids.map((peer) => `n${peer}-127.0.0.1:${port + 3 + peer}`).join(';'),
        storePathRootDir: join(directory, `n${id}`),
        namesrvAddr: `127.0.0.1:${namesrv.port}`,
        brokerIP1: '127.0.0.1',
        bindAddress: '127.0.0.1',
        listenPort: port + id,
        vipChannel: false,
        enableProxy: true,
        grpcServerPort: port + id + GRPC_PORT_OFFSET,
        grpcMessageTypeCheck: false,
        grpcClientConsumerMinLongPollingTimeoutMillis: 0,
        grpcClientConsumerMaxLongPollingTimeoutMillis: 60_000,
        autoCreateTopicEnable: false,
        maxMessageSize: MAX_MESSAGE_BYTES,
        authenticationEnabled: true,
        authorizationEnabled: true,
        initAuthenticationUser: JSON.stringify({ username: 'root', password: PASSWORD }),
      }
      return startBroker(nodeConfiguration(properties), {
        ...parts,
        features: list,
      })
    }),
  )
  await until(
    'the root user exists',
    async () =>
      nodes.some(({ status }) => status.role === 'leader') &&
      call('leader', 'getUser', { username: 'root' }).catch(() => undefined),
  )
  await call('leader', 'createUser', { username: 'app', password: PASSWORD })
  const entries = [{ resource: 'Topic:allowed*', actions: ['Pub'], sourceIps: [], decision: 'Allow' }]
  await call('leader', 'updateAcl', { subject: 'User:app', policies: [{ entries }] })
  await replicated()
}

async function stopGroup(): Promise<void> {
  for (const node of nodes) node.kill()
  await Promise.all(nodes.map((node) => node.ended))
  await namesrv.close()
  rmSync(directory, { recursive: true, force: true })
}

/** Waits until every node has applied the leader's metadata. */
async function replicated(): Promise<void> {
  const context = { principal: { username: 'root' }, session: new TestSession() }
  await until('all nodes have the same metadata', async () => {
    const states = await Promise.all(
      nodes.map(({ api }) => callAsync(api, 'getMetadataDigest', context, {}).catch(() => undefined)),
    )
    return states.every((state) => state !== undefined && state.digest === states[0]?.digest)
  })
}

const bodies = (messages: readonly StoredMessage[]): string[] => messages.map(({ body }) => body.toString())

/** A follower may learn of a commit after the send is acknowledged. */
const pullAll = (client: Driver, queue: Queue, count: number): Promise<StoredMessage[]> =>
  until(`${count} messages are readable`, async () => {
    const messages = await client.pull(queue, 0).catch(() => [])
    return messages.length >= count && messages
  })

describe.each([
  { build: 'all features', list: features },
  { build: 'no extensions', list: features.filter((feature) => !isExtension(feature)) },
])('a group with $build', ({ list }) => {
  beforeAll(() => startGroup(list))
  afterAll(stopGroup)

  describe.each(
    Object.entries({ ...drivers, gRPC: grpcDriver }).flatMap(([name, connect]) =>
      ['leader', 'follower'].map((role) => ({ name, role, connect })),
    ),
  )('$name on a $role', ({ role, connect }) => {
    async function setUp(prefix = 'topic'): Promise<{ readonly client: Driver; readonly queue: Queue }> {
      const client = opened(connect(nodeIn(role), 'root'))
      const queue = { topic: `${prefix}-${++names}`, group: `group-${names}` }
      await client.createTopic(queue.topic)
      await client.createGroup(queue.group)
      await replicated()
      return { client, queue }
    }

    test('stores messages in order and filters them by tag', async () => {
      const { client, queue } = await setUp()
      const sent = [
        await client.send(queue.topic, 'a', 'TAGS\u0001x\u0002'),
        await client.send(queue.topic, 'b', 'TAGS\u0001y\u0002'),
      ]
      expect(sent.map(({ queueOffset }) => queueOffset)).toEqual([0, 1])
      const messages = await pullAll(client, queue, 2)
      expect(bodies(messages)).toEqual(['a', 'b'])
      expect(messages.map(({ offset }) => offset)).toEqual(
        sent.map(({ messageId }) => decodeOffsetMessageId(messageId).offset),
      )
      expect(bodies(await client.pull(queue, 0, { tags: 'y' }))).toEqual(['b'])
    })

    test('completes a waiting pull when a message arrives', async () => {
      const { client, queue } = await setUp()
      const pulled = client.pull(queue, 0, { waitMs: 50_000 })
      await client.send(queue.topic, 'a')
      expect(bodies(await pulled)).toEqual(['a'])
    })

    test('rejects invalid sends without storing them', async () => {
      const { client, queue } = await setUp()
      await expect(client.send('missing', 'a')).rejects.toMatchObject({ code: 'BROKER_TOPIC_NOT_EXIST' })
      await expect(client.send(queue.topic, 'x'.repeat(MAX_MESSAGE_BYTES + 1))).rejects.toMatchObject({
        code: 'BROKER_MESSAGE_ILLEGAL',
      })
      expect(await client.send(queue.topic, 'a')).toMatchObject({ queueOffset: 0 })
    })

    test('delivers no more than the quota of a group allows', async () => {
      const { client, queue } = await setUp()
      for (const body of ['a', 'b', 'c']) await client.send(queue.topic, body.repeat(1_000))
      await pullAll(client, queue, 3)
      const popping = { ...queue, group: `${queue.group}-pop` }
      await client.createGroup(popping.group)
      for (const { group: name } of [queue, popping]) {
        await call('leader', 'setQuota', { type: 'group', name, bytesPerSecond: 1 })
      }
      await replicated()
      expect(await client.pull(queue, 0)).toHaveLength(1)
      await expect(client.pull(queue, 1)).rejects.toMatchObject({ code: 'BROKER_BUSY' })
      expect((await client.pop(popping, 600_000)).bodies).toHaveLength(1)
      expect((await client.pop(popping, 600_000)).bodies).toEqual([])
      await call('leader', 'deleteQuota', { type: 'group', name: queue.group })
      expect(await client.pull(queue, 1, { waitMs: 50_000 })).toHaveLength(2)
    })

    test('returns the committed offset', async () => {
      const { client, queue } = await setUp()
      await client.send(queue.topic, 'a')
      await expect(client.committedOffset(queue)).rejects.toMatchObject({ code: 'BROKER_NOT_FOUND' })
      await client.commitOffset(queue, 1)
      expect(await client.committedOffset(queue)).toBe(1)
    })

    test('hides popped messages, and redelivers only those that are not acknowledged', async () => {
      const { client, queue } = await setUp()
      for (const body of ['a', 'b']) await client.send(queue.topic, body)
      await pullAll(client, queue, 2)
      const { bodies: popped, receipt } = await client.pop(queue, 600_000)
      expect(popped).toEqual(['a', 'b'])
      expect((await client.pop(queue, 600_000)).bodies).toEqual([])
      await client.ack(queue, 0, receipt)
      for (const queueOffset of [0, 1]) await client.changeInvisibility(queue, queueOffset, receipt, 0)
      const again = await until('a message is redelivered', async () => {
        const delivery = await client.pop(queue, 600_000)
        return delivery.bodies.length > 0 && delivery.bodies
      })
      expect(again).toEqual(['b'])
    })

    test('delivers a half message only if its transaction commits', async () => {
      const { client, queue } = await setUp()
      for (const outcome of ['rollback', 'commit'] as const) {
        const { messageId, queueOffset } = await client.send(
          queue.topic,
          outcome,
          'TRAN_MSG\u0001true\u0002PGROUP\u0001producers\u0002',
        )
        expect(await client.pull(queue, 0)).toEqual([])
        await client.endTransaction({ offset: decodeOffsetMessageId(messageId).offset, queueOffset }, outcome)
      }
      expect(bodies(await pullAll(client, queue, 1))).toEqual(['commit'])
    })

    test('moves a rejected message to the dead-letter topic', async () => {
      const { client, queue } = await setUp()
      const { messageId } = await client.send(queue.topic, 'a')
      // A send completes when it is committed, which can be before a consumer can see it.
      await pullAll(client, queue, 1)
      await client.deadLetter(queue.group, decodeOffsetMessageId(messageId).offset)
      expect(bodies(await pullAll(client, { ...queue, topic: `%DLQ%${queue.group}` }, 1))).toEqual(['a'])
    })

    test('grants a queue lock to one client', async () => {
      const { client, queue } = await setUp()
      expect([await client.lock(queue, 'a'), await client.lock(queue, 'b'), await client.lock(queue, 'a')]).toEqual([
        true,
        false,
        true,
      ])
    })

    test('tracks group members across nodes and notifies them of changes', async () => {
      const { client, queue } = await setUp()
      const other = opened(connect(nodeIn('leader'), 'root'))
      const hasMembers = (ids: string) =>
        until(
          `the members are ${ids}`,
          async () => (await client.consumerIds(queue.group).catch(() => [])).join() === ids,
        )
      await client.join(queue, 'a')
      await other.join(queue, 'b')
      await hasMembers('a,b')
      await until('the join is announced', () => client.rebalances?.includes(queue.group) ?? true)
      await other.close()
      await hasMembers('a')
    })

    test('enforces permissions', async () => {
      const allowed = await setUp('allowed')
      const denied = await setUp('denied')
      const app = opened(connect(nodeIn(role), 'app'))
      const denial = { code: 'BROKER_NO_PERMISSION' }
      expect(await app.send(allowed.queue.topic, 'a')).toMatchObject({ queueOffset: 0 })
      await expect(app.send(denied.queue.topic, 'a')).rejects.toMatchObject(denial)
      await expect(app.pull(allowed.queue, 0)).rejects.toMatchObject(denial)
      await expect(app.createTopic('allowed-new')).rejects.toMatchObject(denial)
      expect(await denied.client.send(denied.queue.topic, 'a')).toMatchObject({ queueOffset: 0 })
    })
  })

  describe('a forwarded operation', () => {
    test("keeps the client's address", async () => {
      await call('follower', 'updateTopics', {
        topics: [topicConfig('addresses', { readQueueNums: 1, writeQueueNums: 1, perm: 6 })],
      })
      const { messageId } = await call('follower', 'send', {
        topic: 'addresses',
        queueId: 0,
        body: Buffer.from('a'),
        bornMs: 1,
      })
      const record = await call('leader', 'viewMessage', { offset: decodeOffsetMessageId(messageId).offset })
      const { ip, port } = decodeRecord(record, 0).bornHost
      expect([[...ip], port]).toEqual([[10, 1, 2, 3], 4567])
    })

    test.each([
      'listTopics',
      'listGroups',
      'listSystemTopics',
      'listConsumerOffsets',
      'listDelayOffsets',
      'listUsers',
      'listAcls',
    ] as const)('%s returns the same result as on the leader', async (operation) => {
      expect(await call('follower', operation, {})).toEqual(await call('leader', operation, {}))
    })

    test('is validated by the leader', async () => {
      const request = { topic: 'addresses', queueId: 0.5, body: Buffer.from('a'), bornMs: 1 }
      await expect(call('follower', 'send', request)).rejects.toMatchObject({ code: 'BROKER_INVALID_PARAMETER' })
    })

    test('can query a session that is connected to a follower', async () => {
      const session = opened(new TestSession())
      const consumer = {
        groupName: 'queried',
        consumeType: 'CONSUME_PASSIVELY',
        messageModel: 'CLUSTERING',
        subscriptionDataSet: [],
        unitMode: false,
      }
      const heartbeat = {
        clientId: 'a',
        language: 0,
        version: 479,
        address: session.remoteAddress,
        producerGroups: [],
        consumers: [consumer],
        withoutSubscriptions: false,
      }
      await call('follower', 'heartbeat', heartbeat, session)
      const request = { group: 'queried', clientId: 'a', fields: {}, body: Buffer.alloc(0) }
      const reply = await until('the client replies', () =>
        call('follower', 'getConsumerRunningInfo', request).catch(() => undefined),
      )
      expect(reply.body.toString()).toBe('runningInfo')
    })
  })

  // Last, because it leaves two nodes.
  test('keeps messages, offsets, popped messages and open transactions when its leader is killed', async () => {
    const queue = { topic: 'failover', group: 'pulling' }
    const popping = { ...queue, group: 'popping' }
    const leader = nodeIn('leader')
    const before = opened(remotingDriver(leader, 'root'))
    await before.createTopic(queue.topic)
    for (const { group } of [queue, popping]) await before.createGroup(group)
    for (const body of ['a', 'b']) await before.send(queue.topic, body)
    await pullAll(before, queue, 2)
    await before.commitOffset(queue, 1)
    const { receipt } = await before.pop(popping, 600_000)
    await before.ack(popping, 0, receipt)
    const half = await before.send(queue.topic, 'c', 'TRAN_MSG\u0001true\u0002PGROUP\u0001producers\u0002')

    leader.kill()
    const successor = await until('another node leads', () =>
      nodes.find((node) => node !== leader && node.status.role === 'leader' && node.status.isReady),
    )
    const after = opened(remotingDriver(successor, 'root'))
    expect(await after.committedOffset(queue)).toBe(1)
    expect((await after.pop(popping, 600_000)).bodies).toEqual([])
    for (const queueOffset of [0, 1]) await after.changeInvisibility(popping, queueOffset, receipt, 0)
    const again = await until('a message is redelivered', async () => {
      const delivery = await after.pop(popping, 600_000)
      return delivery.bodies.length > 0 && delivery.bodies
    })
    expect(again).toEqual(['b'])
    await after.endTransaction(
      { offset: decodeOffsetMessageId(half.messageId).offset, queueOffset: half.queueOffset },
      'commit',
    )
    await after.send(queue.topic, 'd')
    expect(bodies(await pullAll(after, queue, 4))).toEqual(['a', 'b', 'c', 'd'])
  })
})
