/** Static topics from the side of operators and tenants, on secured groups that are stopped one by one. */

import { expect, test } from 'vitest'
import { GAP_STEP } from '../../../../src/domain/queue-gaps.ts'
import { Producer, PushConsumer } from '../../../../src/client/index.ts'
import { TopicConfigAndQueueMapping } from '../../../../src/remoting/bodies/topic.ts'
import { RequestCode } from '../../../../src/remoting/codes.ts'
import { commandsOf } from '../../../docs/pages.ts'
import { opened } from '../../../support/open.ts'
import { until } from '../../../support/until.ts'
import { root, SeparateGroups } from '../../support/separate-groups.ts'
import { PATIENT_SENDS } from '../../../support/tolerate-stalls.ts'

const A = 'broker-a'
const B = 'broker-b'
const C = 'broker-c'
const timeout = 120_000
const send = (queueId: number, body: string) => ({ topic: 'Orders', queueId, body: Buffer.from(body), bornMs: 0 })
const shared = SeparateGroups.shared(A, B)

async function homesOf(groups: SeparateGroups, broker = A): Promise<string[]> {
  const { topics } = await groups.call(broker, 'listStaticTopics', { topic: 'Orders' })
  return (
    topics[0]?.queues.map(({ brokerName, movingTo }) => (movingTo ? `${brokerName}>${movingTo}` : brokerName)) ?? []
  )
}

async function succeeds(groups: SeparateGroups, line: string): Promise<string> {
  const { out, notes, error } = await groups.run(line)
  expect(error, line).toBeUndefined()
  return out + notes
}

async function consumer(groups: SeparateGroups): Promise<string[]> {
  const bodies: string[] = []
  await until('the route', () => groups.admin().route('Orders'))
  const reader = opened(
    new PushConsumer({ namesrv: groups.namesrv, group: 'readers', from: 'first', routeRefreshMs: 500, ...root }),
  )
  await reader.subscribe('Orders').run(({ body }) => void bodies.push(body.toString()))
  return bodies
}

test('the documented commands create, move and rebalance queues, and a drain empties a group', {
  timeout,
}, async () => {
  const groups = await SeparateGroups.start(A)
  const documented = ['Static topics', 'Rebalance'].map((heading) => commandsOf('scaling.md', heading))
  const [[create = '', move = '', show = ''] = [], [plan = '', rebalance = ''] = []] = documented.map((lines) =>
    lines.map((line) => line.replace(/^raftmq /, '')),
  )
  expect(await succeeds(groups, create)).toContain('Orders: 12 static queues on broker-a')
  for (let queueId = 0; queueId < 12; queueId++) await groups.call(A, 'send', send(queueId, `m${queueId}`))
  await groups.start(B)
  await groups.start(C)
  expect(await succeeds(groups, move)).toContain('queue 3 of Orders is in broker-b')
  await until('the route', async () => /broker-b +3 +0 +1 /.test(await succeeds(groups, show)))
  expect(await succeeds(groups, plan)).toContain('7 queues would move')
  expect((await homesOf(groups)).filter((home) => home === A)).toHaveLength(11)
  expect(await succeeds(groups, rebalance)).toContain('moved 7 queues')
  expect(await succeeds(groups, plan)).toContain('balanced')

  await succeeds(groups, `cluster drain ${A} --wait --yes`)
  await succeeds(groups, `cluster remove ${A} --yes`)
  await groups.stop(A)
  expect((await homesOf(groups, B)).filter((home) => home === B)).toHaveLength(6)
  const received = await consumer(groups)
  await until('every message', () => received.length >= 12)
  expect(new Set(received).size).toBe(12)
})

test('changing the number of queues warns that keys move', { timeout }, async () => {
  expect(await succeeds(shared, `topic create Keyed --ordered --broker ${A}`)).not.toContain('warning')
  await until('the route', () => shared.admin().route('Keyed'))
  expect(await succeeds(shared, 'topic set Keyed --queues 8 --yes')).toMatch(/broker-a:4 to broker-a:8, so keys/)
})

test('a group without a queue of the topic reports none, and accepts that number back', { timeout }, async () => {
  await succeeds(shared, `topic create Remote --static --queues 2 --broker ${B}`)
  const connection = shared.connect()
  const ask = async (broker: string, code: number, fields = {}) =>
    connection.leader(await connection.brokerOf(broker), { code, header: { topic: 'Remote', ...fields } })
  const configIn = async (broker: string) =>
    TopicConfigAndQueueMapping.decode((await ask(broker, RequestCode.GET_TOPIC_CONFIG)).body)
  const none = { readQueueNums: 0, writeQueueNums: 0 }
  expect(await configIn(A)).toMatchObject({ ...none, mappingDetail: { totalQueues: 2 } })

  const update = { ...none, defaultTopic: 'TBW102', perm: 4, topicFilterType: 'SINGLE_TAG' }
  await expect(ask(B, RequestCode.UPDATE_AND_CREATE_TOPIC, update)).rejects.toThrow('keep that number')
  await ask(A, RequestCode.UPDATE_AND_CREATE_TOPIC, update)
  await expect.poll(() => configIn(B), { timeout }).toMatchObject({ readQueueNums: 2, writeQueueNums: 2, perm: 4 })
})

test('a tenant has the same permissions through every group, and cannot move queues', { timeout }, async () => {
  await succeeds(shared, `topic create Orders --static --queues 2 --broker ${B}`)
  await shared.call(A, 'createUser', { username: 'tenant', password: 'secret' })
  const entries = [{ resource: 'Topic:Own*', actions: ['All'], sourceIps: [], decision: 'Allow' }]
  await shared.call(A, 'updateAcl', { subject: 'User:tenant', policies: [{ policyType: 'Custom', entries }] })
  const denied = { code: 'BROKER_NO_PERMISSION' }
  await shared.call(A, 'updateStaticTopic', { topic: 'Own', queueCount: 1, brokerNames: [B] }, 'tenant')
  await shared.call(A, 'send', { ...send(0, 'own'), topic: 'Own' }, 'tenant')
  expect(await shared.call(B, 'getQueueBounds', { topic: 'Own', queueId: 0 })).toEqual({ min: 0, max: 1 })
  await expect(shared.call(A, 'send', send(0, 'foreign'), 'tenant')).rejects.toMatchObject(denied)
  await expect(shared.call(A, 'updateStaticTopic', { topic: 'Orders' }, 'tenant')).rejects.toMatchObject(denied)
  await expect(shared.call(A, 'listStaticTopics', {}, 'tenant')).rejects.toMatchObject(denied)
  const moves = [{ topic: 'Own', queueId: 0, brokerName: A }]
  await expect(shared.call(A, 'moveQueues', { moves }, 'tenant')).rejects.toMatchObject(denied)
  const tenant = shared.admin({ accessKey: 'tenant', secretKey: 'secret' })
  await expect(tenant.call(B, 'activateQueue', {})).rejects.toThrow(/activateQueue/)
  await tenant.createStaticTopic('Own2', { queueCount: 2 })
  for (const topic of ['%RETRY%readers', 'MQTT', B, 'RMQ_SYS_TRANS_HALF_TOPIC']) {
    await expect(shared.call(A, 'updateStaticTopic', { topic })).rejects.toThrow('cannot be static')
  }
  await shared.converged(A, B)
})

test.for([
  ['One', [A, A, A, A]],
  ['Both', [A, B, A, B]],
] as const)('the requests of mqadmin create the queues of %s where they belong', async ([topic, homes]) => {
  const connection = shared.connect()
  for (const totalQueues of [2, 4]) {
    for (const bname of [B, A]) {
      const own = homes.slice(0, totalQueues).flatMap((home, queueId) => (home === bname ? queueId : []))
      const hostedQueues = Object.fromEntries(own.map((queueId) => [queueId, [{ queueId, bname }]]))
      const queues = { readQueueNums: own.length, writeQueueNums: own.length }
      await connection.leader(await connection.brokerOf(bname), {
        code: RequestCode.UPDATE_AND_CREATE_STATIC_TOPIC,
        header: { topic, defaultTopic: 'TBW102', perm: 6, topicFilterType: 'SINGLE_TAG', ...queues },
        body: Buffer.from(JSON.stringify({ topic, bname, epoch: 1, totalQueues, hostedQueues })),
      })
      const { topics } = await shared.call(A, 'listStaticTopics', {})
      const created = topics.find((one) => one.topic === topic)?.queues ?? []
      expect(created).toEqual(homes.slice(0, created.length).map((brokerName) => ({ brokerName })))
      if (bname === A) expect(created).toHaveLength(totalQueues)
    }
  }
})

test('a move to a group that is down leaves the queue in use, says why, and can be cancelled', {
  timeout,
}, async () => {
  const groups = await SeparateGroups.start(A, B)
  await succeeds(groups, `topic create Orders --static --queues 2 --broker ${A}`)
  await groups.stop(B)
  for (const queue of [0, 1]) await succeeds(groups, `topic move Orders --queue ${queue} --to-broker ${B} --no-wait`)
  await until('the problem', async () =>
    (await groups.admin().queueMoves()).some(({ problem }) => problem?.includes(B)),
  )
  await groups.call(A, 'send', send(0, 'meanwhile'))
  await succeeds(groups, `topic move Orders --queue 1 --to-broker ${A}`)
  await groups.start(B)
  await until('the move', async () => String(await homesOf(groups)) === `${B},${A}`)
  expect(await groups.call(A, 'getQueueBounds', { topic: 'Orders', queueId: 0 })).toEqual({ min: 0, max: 1 })
})

test('queues are served and restarted while the metadata group is down', { timeout }, async () => {
  const groups = await SeparateGroups.start(A, B, C)
  await succeeds(groups, `topic create Orders --static --queues 1 --broker ${B}`)
  await succeeds(groups, `topic move Orders --queue 0 --to-broker ${C}`)
  await groups.converged(A, B, C)
  for (const name of [A, C]) await groups.stop(name)
  await groups.start(C)
  await until('a send through the old home', () => groups.call(B, 'send', send(0, 'x')).catch(() => undefined))
  expect((await groups.run(`topic move Orders --queue 0 --to-broker ${B}`)).error).toContain('metadata group')
})

test('the queues of a group that is removed by force continue elsewhere, and running consumers skip nothing new', {
  timeout,
}, async () => {
  const groups = await SeparateGroups.start(A, B)
  await succeeds(groups, `topic create Orders --static --queues 1 --broker ${B}`)
  const received = await consumer(groups)
  for (let at = 0; at < 5; at++) await groups.call(A, 'send', send(0, `old ${at}`))
  await until('the old messages', () => received.length === 5)
  await groups.stop(B)
  await succeeds(groups, `cluster remove ${B} --force --yes`)
  const producer = opened(new Producer({ namesrv: groups.namesrv, ...PATIENT_SENDS, ...root }))
  await producer.start()
  await producer.send({ topic: 'Orders', body: 'new', shardingKey: 'k' })
  await until('the new message', () => received.includes('new'), 60_000)
})

const isBase = (queueOffset: number): boolean => queueOffset > 0 && queueOffset % GAP_STEP === 0

test('a group that was down deletes its part of a topic that has been recreated', { timeout }, async () => {
  const groups = await SeparateGroups.start(A, B)
  await succeeds(groups, `topic create Orders --static --queues 1 --broker ${B}`)
  await groups.call(B, 'send', send(0, 'old'))
  await groups.stop(B)
  await groups.call(A, 'deleteTopic', { topic: 'Orders' })
  await groups.call(A, 'updateStaticTopic', { topic: 'Orders', queueCount: 1, brokerNames: [B] })
  await groups.start(B)
  // Nobody could tell where the deleted queue had ended, so its successor starts at a base.
  expect(await groups.call(A, 'send', send(0, 'new'))).toMatchObject({ queueOffset: expect.toSatisfy(isBase) })
})
