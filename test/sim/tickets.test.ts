/** Administrative changes of our tools that arrive late at the same leader, in the same term. */
import { expect, onTestFinished, test } from 'vitest'
import { createHarness } from '../../sim/cluster/harness.ts'
import { tearDown } from '../../sim/node/harness.ts'
import { runWithTimeout } from '../../sim/node/recovery-phase.ts'
import { LateTool } from '../../sim/late/late-tool.ts'
import { parseNumbers } from '../../sim/runtime/step-numbers.ts'
import { GroupOffsets } from '../../src/client/admin/consumer-groups/group-offsets.ts'
import { Access, Admin, AdminConnection } from '../../src/client/index.ts'
import { present } from '../../src/lib/assert.ts'
import { RequestCode } from '../../src/remoting/codes.ts'
import { idleGroup } from './scripted-requests.ts'

const topic = 'orders'
const keepFor = (admin: Admin, hours: string) => admin.updateConfig('broker-a', { fileReservedTime: hours })

async function group(nodes = 3) {
  const started = await idleGroup({ nodes })
  const { cluster, host, run, send, wait } = started
  await run(host.admin.createTopic({ topic, queues: 1 }))
  const connection = new AdminConnection(host.options())
  onTestFinished(() => connection.close())
  const tool = new LateTool(cluster, host)
  return {
    ...started,
    connection,
    tool,
    deliver: async () => {
      tool.deliver()
      await wait(1_000)
    },
    sendMany: async (count: number) => {
      for (let sent = 0; sent < count; sent++) expect((await send(topic, 'body')).code).toBe(0)
    },
    stored: async () => (await run(host.admin.topicStorage(topic)))[0]?.messages,
  }
}

test('a late deletion spares a topic that a stock tool has deleted and created again', async () => {
  const { tool, run, sendRequest, sendMany, deliver, stored } = await group()
  expect(await run(tool.abandon((connection) => new Admin(connection).deleteTopic(topic), 'killed'))).toBe(true)
  await sendRequest(RequestCode.DELETE_TOPIC_IN_BROKER, { topic })
  await sendMany(50)
  await deliver()
  expect(await stored()).toBe(50)
})

test('a deletion that arrives after its timeout changes nothing, even if the wall clock is set back', async () => {
  const { cluster, tool, run, sendMany, deliver, stored } = await group(1)
  expect(await run(tool.abandon((connection) => new Admin(connection).deleteTopic(topic), 'timedOut'))).toBe(true)
  cluster.leader?.process?.clock.jump(-60_000)
  await sendMany(5)
  await deliver()
  expect(await stored()).toBe(5)
})

test.each([200, 2_000])('%i resets of one group in different topics need one ticket each', async (count) => {
  const { host, connection, run, sendRequest } = await group(1)
  const topics = Array.from({ length: count }, (_, at) => `T${at}`)
  const queues = { readQueueNums: 1, writeQueueNums: 1, perm: 6 }
  const topicConfigList = topics.map((topicName) => ({ topicName, ...queues }))
  await sendRequest(RequestCode.UPDATE_AND_CREATE_TOPIC_LIST, {}, Buffer.from(JSON.stringify({ topicConfigList })))
  await run(host.admin.createGroup('G'))
  let repetitions = 0
  connection.isWanted = () => ++repetitions > 0
  const offsets = new GroupOffsets(connection)
  const positions = await run(Promise.all(topics.map((name) => offsets.reset({ group: 'G', topic: name, to: 'last' }))))
  expect([positions.flat().length, repetitions]).toEqual([count, count])
})

test('a late purge removes only the messages from before it', async () => {
  const { tool, run, wait, sendMany, deliver, stored } = await group()
  await sendMany(7)
  // The purge arrives within its timeout, while the tool is still connected.
  const purging = tool.abandon((connection) => new Admin(connection).purgeTopic(topic), 'timedOut')
  await wait(100)
  expect(tool.isHeld).toBe(true)
  await sendMany(50)
  await deliver()
  await run(purging)
  expect(await stored()).toBe(50)
})

test('a late purge removes nothing if its tool has disconnected', async () => {
  const { cluster, tool, run, sendMany, deliver, stored } = await group()
  await sendMany(7)
  expect(await run(tool.abandon((connection) => new Admin(connection).purgeTopic(topic), 'killed'))).toBe(true)
  await sendMany(50)
  // The end of the connection follows the request, and counts only if it has arrived before the purge is proposed.
  cluster.leader?.process?.clock.stall(100)
  await deliver()
  expect(await stored()).toBe(57)
})

test('a late change of a setting does not undo a later one', async () => {
  const { host, tool, run, deliver, sendRequest } = await group(1)
  expect(await run(tool.abandon((connection) => keepFor(new Admin(connection), '100'), 'killed'))).toBe(true)
  await run(keepFor(host.admin, '200'))
  await deliver()
  expect(String((await sendRequest(RequestCode.GET_BROKER_CONFIG, {})).body)).toContain('fileReservedTime=200')
})

test('a late commit of an offset does not undo a later one', async () => {
  const { host, connection, tool, run, sendMany, deliver } = await group(1)
  await run(host.admin.createGroup('billing'))
  await sendMany(5)
  const queue = { topic, brokerName: 'broker-a', queueId: 0 }
  const commit = (by: AdminConnection, queueOffset: number) =>
    new GroupOffsets(by).commit('billing', { queue, queueOffset })
  expect(await run(tool.abandon((late) => commit(late, 1), 'killed'))).toBe(true)
  await run(commit(connection, 4))
  await deliver()
  expect(await run(new GroupOffsets(connection).committed('billing', queue))).toBe(4)
})

test('many administrators change one user and one topic at once, and none is refused', async () => {
  const { host, connection, run } = await group()
  await run(new Access(connection).createUser('clerk', { password: 'a password' }))
  const changes = Array.from({ length: 8 }, async (_, admin) => {
    using own = new AdminConnection({ ...host.options(), requestTimeoutMs: 5_000 })
    const rule = (at: number) =>
      ({ resource: `Topic:t${admin}-${at}`, actions: ['Pub'], sourceIps: [], decision: 'Allow' }) as const
    await Promise.all(Array.from({ length: 25 }, (_, at) => new Access(own).setAcl('clerk', [rule(at)])))
    await new Admin(own).createTopic({ topic, queues: 1 + admin })
  })
  await run(Promise.all(changes))
  expect((await run(new Access(connection).acl('clerk'))).policies?.[0]?.entries).toHaveLength(200)
})

test('a tool that still waits completes its change after an election', async () => {
  const { cluster, host, connection, run, wait } = await group()
  const former = present(cluster.leader, 'a leader')
  const successor = present(
    cluster.machines.find((machine) => machine !== former),
    'a follower',
  )
  const quota = { type: 'topic', name: topic, messagesPerSecond: 5 } as const
  const attempts: string[] = []
  const tool = new AdminConnection({ ...host.neighbor('10.0.2.8').options(), requestTimeoutMs: 10_000 })
  onTestFinished(() => tool.close())
  tool.isWanted = () => {
    attempts.push(present(cluster.leader, 'a leader').id)
    if (attempts.length === 1) cluster.network.partitions.block('10.0.2.8', former.host)
    return true
  }
  const change = new Admin(tool).setQuota(quota)
  await wait(100)
  await run(new Admin(connection).transferLeader({ broker: 'broker-a', to: successor.id }))
  await wait(500)
  cluster.network.partitions.heal()
  await run(change)
  expect([...new Set(attempts)]).toEqual([former.id, successor.id])
  expect(await run(host.admin.quotas())).toMatchObject([quota])
})

test('the metadata group refuses a late change that another group passes on', async () => {
  const harness = createHarness({ seed: 1, without: parseNumbers('1-9') })
  const { cluster, host, operator, offsets } = harness
  onTestFinished(() => tearDown({ ...harness, tables: offsets }))
  const run = <T>(work: Promise<T>): Promise<T> => runWithTimeout(cluster, 20_000, 'a step completes', work)
  await cluster.startNameServers()
  await run(operator.startCluster())
  const metadataGroup = (await run(host.admin.describeCluster()))?.metadataGroup
  const broker = operator.groups.find((name) => name !== metadataGroup)
  const quota = { type: 'topic', name: topic } as const
  const tool = new LateTool(cluster, host)
  const late = (connection: AdminConnection) =>
    new Admin(connection).setQuota({ ...quota, broker, messagesPerSecond: 1 })
  expect(await run(tool.abandon(late, 'killed'))).toBe(true)
  await run(host.admin.setQuota({ ...quota, broker, messagesPerSecond: 2 }))
  tool.deliver()
  await cluster.run(cluster.scheduler.nowMs + 1_000)
  expect(await run(host.admin.quotas())).toMatchObject([{ messagesPerSecond: 2 }])
})
